"""One run: its brokers, its samples, and the file to which they are saved after each cell."""
import datetime
import json
import os
import pathlib
import platform
import subprocess
import sys
import time

import brokers
import harness
import librdkafka
import machine

ROOT = pathlib.Path(__file__).resolve().parents[2]
# Figures that are printed after each cell.
TOLD = ["cpu_s_per_gb", "mb_per_s", "us_per_request", "disk_bytes_per_byte", "librdkafka_gap_s", "p50_ms", "p99_ms", "acknowledged_ms",
        "acknowledged_s", "start_s", "bytes_per_partition", "records_per_s", "records_per_cpu_s", "calm_p99_ms", "rebalance_ms",
        "produce_mb_per_s", "read_mb_per_s", "foreign_share"]


class Bench:
    """Tools and durations of a run."""

    def __init__(self, generator, librdkafka, scale=1.0):
        self.generator, self.librdkafka, self.scale = generator, librdkafka, scale
        self.topics = 0

    def topic(self, kind):
        self.topics += 1
        return f"{kind}-{self.topics}"

    def seconds(self, full):
        return max(1.0, full * self.scale)

    def lean(self, broker, *words, seconds, warm_up=1.5):
        """Runs the lean generator once against a running broker."""
        done = subprocess.run([self.generator, *words, "--bootstrap", broker.address, "--pid", str(broker.pid), "--seconds",
                               str(seconds), "--warm-up", str(warm_up), "-o", "json"],
                              capture_output=True, text=True, timeout=600)
        if done.returncode:
            raise RuntimeError(done.stderr.strip() or f"the generator ended with {done.returncode}")
        return json.loads(done.stdout)


class Run:
    """State of one run: brokers, samples, and the file that they are saved to after each cell."""

    def __init__(self, flags, needs_librdkafka):
        self.flags, self.begin = flags, time.monotonic()
        self.folder = pathlib.Path(flags.data or ROOT / "target/measure").resolve() / f"run-{os.getpid()}"
        self.libs = kafka_libs(flags.kafka) if "K" in flags.variants else None
        performance = (flags.librdkafka or librdkafka.build(ROOT)) if needs_librdkafka else None
        self.bench = Bench(flags.generator, performance, 0.3 if flags.quick else 1.0)
        self.data = {"date": datetime.datetime.now(datetime.timezone.utc).strftime("%Y-%m-%d %H:%M UTC"), "machine": machine.describe(),
                     "kafka_version": brokers.KAFKA_VERSION, "filesystem": filesystem(self.folder.parent), "versions": versions(flags),
                     "what": flags.what, "rounds": flags.rounds, "command": command(), "cells": flags.cells, "notes": [], "samples": []}

    def broker(self, variant, folder, offset):
        return self.node(variant, self.folder / folder, self.flags.port + offset, {})

    def node(self, variant, folder, port, settings):
        if variant == "K":
            return brokers.Kafka(folder, port, self.libs, settings)
        cluster = {"ottla.cluster.id": harness.CLUSTER_ID} if settings else {}
        return brokers.Broker(folder, port, self.flags.ottla, {**settings, **cluster, "ottla.flush": {"W": "wal", "N": "none"}[variant]})

    def note(self, text):
        self.data["notes"].append(text)

    def take(self, cell, variant, number, work):
        """Waits until the machine is idle, runs `work` and keeps its result. If it fails, the run continues and reports that."""
        left = self.flags.minutes * 60 - (time.monotonic() - self.begin)
        sample = {"cell": cell, "variant": variant, "round": number}
        if left < 0:
            sample["failed"] = "not started: the time of the run is over"
        else:
            sample["busy_before"] = round(machine.wait_for_idle(), 3)
            begin = time.monotonic()
            try:
                sample["values"] = work()
            except Exception as error:  # one failure must not end the whole run
                sample["failed"] = f"{type(error).__name__}: {error}"[:400]
            sample["took_s"] = round(time.monotonic() - begin, 1)
        self.data["samples"].append(sample)
        self.save()
        values = sample.get("values") or {}
        told = sample.get("failed") or "  ".join(f"{key} {values[key]:.4g}" for key in TOLD if isinstance(values.get(key), (int, float)))
        minutes = (time.monotonic() - self.begin) / 60
        print(f"[{minutes:5.1f} min] {cell:<23} {variant} round {number}  {told}", file=sys.stderr, flush=True)
        return values

    def fail(self, cell, variant, error):
        """Keeps the reason for which a cell was not measured."""
        self.data["samples"].append({"cell": cell, "variant": variant, "round": 0, "failed": f"{type(error).__name__}: {error}"[:400]})
        self.save()
        print(f"{cell} {variant} failed: {error}", file=sys.stderr, flush=True)

    def save(self):
        self.flags.out.parent.mkdir(parents=True, exist_ok=True)
        self.flags.out.write_text(json.dumps(self.data, indent=1) + "\n")


def kafka_libs(given):
    if not given:
        return harness.kafka_jars("server", brokers.KAFKA_VERSION)
    given = pathlib.Path(given).resolve()
    return given / "libs" if (given / "libs").is_dir() else given


def filesystem(folder):
    folder.mkdir(parents=True, exist_ok=True)
    done = subprocess.run(["stat", "-f", "-c", "%T", str(folder)], capture_output=True, text=True)
    return done.stdout.strip() or "file system unknown"


def versions(flags):
    java = subprocess.run(["java", "-version"], capture_output=True, text=True).stderr.splitlines() if "K" in flags.variants else []
    revision = subprocess.run(["git", "-C", str(ROOT), "rev-parse", "--short", "HEAD"], capture_output=True, text=True).stdout.strip()
    return (f"Ottla at {revision or 'no revision'}; librdkafka {librdkafka.VERSION}; {java[0] if java else 'no Java'}; "
            f"Python {platform.python_version()}")


def command():
    hidden = str(pathlib.Path.home())
    words = [pathlib.Path(word).name if word.startswith("/") or hidden in word else word for word in sys.argv[1:]]
    return "python3 bench/measure " + " ".join(words)
