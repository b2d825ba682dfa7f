"""One run: its brokers, its samples, and the file to which they are saved after each cell."""
import datetime
import json
import os
import pathlib
import platform
import shutil
import subprocess
import sys
import time

import brokers
import cells
import clusters
import goals
import librdkafka
import machine
import security
import volumes

ROOT = pathlib.Path(__file__).resolve().parents[2]
LOAD = ["librdkafka_1k", "librdkafka_100", "lean_64k", "lean_100x1k", "lean_one", "backlog", "consume_lagging", "consume_1",
        "consume_6", "latency_100", "end_to_end_200", "end_to_end_10k", "java_16", "java_left_out"]
# These come after the peak of memory is read: the map of the log cleaner has a size of its own.
AFTER_LOAD = ["rebalance", "compaction"]
ALONE = ["first_record", "recovery", "partitions"]
CELLS = LOAD + AFTER_LOAD + ALONE + volumes.CELLS + [volumes.REPLICATED] + clusters.CELLS + security.CELLS
# Cells that run rdkafka_performance.
LIBRDKAFKA = {"librdkafka_1k", "librdkafka_100", "backlog", "consume_lagging", "consume_1", "consume_6", "replicated_1k",
              "capped_1", "capped_4", volumes.REPLICATED}
# Figures that are printed after each cell.
TOLD = ["cpu_s_per_gb", "mb_per_s", "us_per_request", "disk_bytes_per_byte", "gap_s", "p50_ms", "p99_ms", "acknowledged_ms",
        "acknowledged_s", "start_s", "bytes_per_partition", "records_per_s", "records_per_cpu_s", "calm_p99_ms", "rebalance_ms",
        "produce_mb_per_s", "read_mb_per_s", "foreign_share"]


class Run:
    """State of one run: brokers, samples, and the file that they are saved to after each cell."""

    def __init__(self, flags):
        self.flags, self.begin = flags, time.monotonic()
        self.folder = pathlib.Path(flags.data or ROOT / "target/measure").resolve() / f"run-{os.getpid()}"
        self.libs = brokers.kafka_libs(flags.kafka, ROOT / "target") if "K" in flags.variants else None
        performance = (flags.librdkafka or librdkafka.build(ROOT)) if LIBRDKAFKA & set(flags.cells) else None
        self.bench = cells.Bench(flags.generator, performance, 0.3 if flags.quick else 1.0)
        self.data = {"date": datetime.datetime.now(datetime.timezone.utc).strftime("%Y-%m-%d %H:%M UTC"), "machine": machine.describe(),
                     "kafka_version": brokers.KAFKA_VERSION, "filesystem": filesystem(self.folder.parent), "versions": versions(flags),
                     "what": flags.what, "rounds": flags.rounds, "command": command(), "cells": flags.cells, "notes": [], "samples": []}

    def broker(self, variant, folder, offset):
        folder, port = self.folder / folder, self.flags.port + offset
        if variant == "K":
            return brokers.Kafka(variant, folder, port, self.libs)
        return brokers.Ottla(variant, folder, port, self.flags.ottla, {"W": "wal", "N": "none"}[variant])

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

    def all(self):
        """Measures every wanted cell and removes all files."""
        try:
            machine.prefault(self.folder.parent, 1 if self.flags.quick else self.flags.prefault_gb)
            self.load_cells()
            volumes.run(self)
            clusters.run(self)
            self.alone_cells()
            security.run(self)
        finally:
            shutil.rmtree(self.folder, ignore_errors=True)
            self.save()

    def save(self):
        self.flags.out.parent.mkdir(parents=True, exist_ok=True)
        self.flags.out.write_text(json.dumps(self.data, indent=1) + "\n")

    def load_cells(self):
        if not set(LOAD + AFTER_LOAD) & set(self.flags.cells):
            return
        running = {variant: self.broker(variant, f"load-{variant}", 2 * index) for index, variant in enumerate(self.flags.variants)}
        try:
            for broker in running.values():
                broker.start()
            self.warm_up(running)
            self.take_in_turns(LOAD, running)
            for variant, broker in running.items():
                held = broker.held()
                self.data["samples"].append({"cell": "load", "variant": variant, "round": 0, "values": {
                    "peak_mib": held["peak"] / 1048576, "rss_mib": held["rss"] / 1048576, "files": held["files"], "threads": held["threads"]}})
            self.take_in_turns(AFTER_LOAD, running)
        finally:
            for broker in running.values():
                broker.remove()

    def take_in_turns(self, names: list[str], running: dict[str, brokers.Broker]) -> None:
        for cell in (cell for cell in names if cell in self.flags.cells):
            for number in range(self.flags.rounds):
                order = self.flags.variants if number % 2 == 0 else self.flags.variants[::-1]
                for variant in order:
                    broker = running[variant]
                    if not broker.alive():
                        self.note(f"{goals.NAMES[variant]} had ended and was restarted before {cell}")
                        broker.launch().connect().close()
                    self.take(cell, variant, number, lambda: getattr(cells, cell)(self.bench, broker))

    def warm_up(self, running):
        """Runs a first load, which creates the log's files. Kafka gets three times as much, so that the JVM compiles its hot code."""
        for variant, broker in running.items():
            seconds = (24 if variant == "K" else 8) * self.bench.scale
            for words in (["--batch-bytes", "65536"], ["--batch-bytes", "1100", "--record-bytes", "1000", "--partitions-per-request", "20"],
                          ["--batch-bytes", "100"]):
                topic = self.bench.topic("warm")
                self.bench.lean(broker, "produce", "--topic", topic, *words, seconds=seconds / 3, warm_up=0)
                cells.drop(broker, topic)
            topic = self.bench.topic("warm")
            self.bench.lean(broker, "fetch", "--topic", topic, "--preload-mb", "200", seconds=seconds / 3, warm_up=0)
            cells.drop(broker, topic)

    def alone_cells(self):
        """Runs cells that need a new broker on an empty folder, one at a time."""
        for cell in (cell for cell in ALONE if cell in self.flags.cells):
            for number in range(self.flags.rounds if cell == "first_record" else 1):
                for variant in self.flags.variants:
                    broker = self.broker(variant, f"{cell}-{variant}-{number}", 0)
                    try:
                        self.take(cell, variant, number, lambda: self.alone(cell, variant, broker))
                    finally:
                        broker.kill()
                        broker.remove()

    def alone(self, cell, variant, broker):
        if cell == "first_record":
            found = cells.first_record(broker)
            return {**found, "idle_rss_mib": found["idle_rss"] / 1048576}
        if cell == "recovery":
            return cells.recovery(self.bench, broker, 1 if self.flags.quick else self.flags.recovery_gb)
        # Kafka keeps files open for every partition, and a process has a limit of open files.
        count = self.flags.partitions if variant != "K" else min(self.flags.partitions, self.flags.kafka_partitions)
        return cells.partitions(broker, max(count // 10, 1) if self.flags.quick else count)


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
