"""Carries out the steps of a run within its time, and saves the samples after each."""
from __future__ import annotations

import argparse
import contextlib
import datetime
import os
import pathlib
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Iterator
from typing import Any

import background
import brokers
import capacity
import disk
import failover
import machine
import network
import plan
import rules
import scale
import together
import tools
from brokers import Cluster
from clients import Clients
from plan import Step
from results import as_text

import harness

# A sample may take this many times as long as it should, and some seconds more.
PATIENCE, PATIENCE_S = 5, 120
# The time limit of the samples that run at the same time.
WAITING_S = 600
# Left for the removal of the nodes and their files.
END_S = 15
# A round is taken again at most so many times. The disk gets so long to become calm before a sample.
REPEATS_MAX, CALM_S = 2, 15
# The round of a step with longer samples is never taken again.
REPEATED_S_MAX = 60
# The variants with nodes of their own, in the order of their ports.
PROGRAMS = "OKNPQL"
# The first of these figures that a sample has tells the CPU for its work.
COSTS = ("both_cpu_s_per_gb", "cpu_s_per_gb", "cpu_us")


class OutOfTime(Exception):
    pass


@contextlib.contextmanager
def time_limit(seconds: float) -> Iterator[None]:
    """Interrupts whatever waits, and does so again if the cleanup waits too."""

    def interrupt(*_: object) -> None:
        raise OutOfTime(f"not done after {seconds:.0f} s")

    signal.signal(signal.SIGALRM, interrupt)
    signal.setitimer(signal.ITIMER_REAL, max(seconds, 0.1), 3)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)


class Run:
    def __init__(self, flags: argparse.Namespace) -> None:
        self.flags, self.begin = flags, time.monotonic()
        built = tools.Tools(flags.tools, flags.kafka)
        machine.allow_open_files()
        for binary in filter(None, (flags.ottla, flags.earlier)):
            drop_from_cache(binary)
        self.data: dict[str, Any] = {"about": about(flags), "samples": []}
        for folder in flags.data, flags.out.parent:
            folder.mkdir(parents=True, exist_ok=True)
        self.folder = pathlib.Path(tempfile.mkdtemp(prefix="run-", dir=flags.data))
        self.clients = Clients(built, flags.generator, self.folder, flags.scale)
        # By program.
        self.clusters: dict[str, Cluster] = {}

    @property
    def left_s(self) -> float:
        return float(self.flags.minutes * 60 - END_S - (time.monotonic() - self.begin))

    def measure(self, steps: list[Step]) -> None:
        try:
            tools.output(self.flags.ottla, "cert", "dev", "--host", "127.0.0.1", self.clients.certificates)
            waiting = [step for step in steps if step.nodes in plan.WAITING and not self.flags.alone]
            for at, step in enumerate(steps):
                if at and step.nodes != steps[at - 1].nodes:
                    self.remove_nodes()
                if step in waiting:
                    continue
                reserved = sum(later.total_s for later in steps[at:] if later.rank < step.rank)
                # A needed step is tried in whatever time is left.
                if self.left_s < (reserved + step.total_s if step.rank > plan.NEEDED else 10):
                    self.keep(step, step.variants, {"failed": "left out: the run is short of time"})
                elif step.counts:
                    self.take_round(step, step.variants[::-1] if plan.earlier_rounds(steps, at) % 2 else step.variants)
                else:
                    self.warm_up(step)
            self.clients.stop_java()
            limit_s = min(WAITING_S, self.left_s + END_S)
            for group in plan.at_once(waiting):
                with contextlib.closing(together.samples(group, self.flags.port, self.flags.out, limit_s)) as samples:
                    for found in samples:
                        self.keep(*found)
        finally:
            self.clients.stop_java()
            self.remove_nodes()
            shutil.rmtree(self.folder, ignore_errors=True)

    def warm_up(self, step: Step) -> None:
        """Ottla gets one round, and so does Kafka in a quick run. The raw data keeps the CPU of Kafka's rounds."""
        for variant in step.variants:
            costs: list[float] = []
            while rules.needs_warm_up(costs):
                sample = self.sample(step, variant)
                self.keep(step, variant, sample)
                if "failed" in sample or variant != "K" or self.flags.scale < 1:
                    break
                costs.append(next(sample["values"][key] for key in COSTS if key in sample["values"]))
            if costs:
                self.data["samples"].append({"cell": step.cell, "variant": variant, "warm_up": costs})

    def take_round(self, step: Step, variants: str) -> None:
        """If the disk stalls beside one variant, all are measured again: neither broker chooses its luck."""
        may_repeat = step.seconds <= REPEATED_S_MAX
        for left in reversed(range(REPEATS_MAX + 1 if may_repeat else 1)):
            samples = {variant: self.sample(step, variant) for variant in variants}
            if not left or not any(rules.has_stalled(step.cell, one) for one in samples.values()):
                break
            self.data["about"]["repeated_rounds"] += 1
        for variant, sample in samples.items():
            self.keep(step, variant, sample)

    def sample(self, step: Step, variant: str) -> dict[str, Any]:
        """One failure must not end the run. The next sample gets new nodes if these cannot be brought back."""
        program, begin = plan.program(variant), time.monotonic()
        if program not in self.clusters:
            self.clusters[program] = self.new_cluster(step.nodes, program)
        cluster, is_shared = self.clusters[program], step.nodes not in (plan.NEW, plan.SOAK, *plan.WAITING) and program != "L"
        cluster.topic_settings = {"flush.messages": "1"} if variant == "F" else {}
        found: dict[str, Any] = {}
        try:
            with time_limit(self.left_s if self.flags.alone else min(PATIENCE * step.seconds + PATIENCE_S, self.left_s)):
                if is_shared:
                    cluster.start()
                found["busy_before"] = round(self.clients.settle(), 2)
                brokers.wait(lambda: disk.probe_ms(self.folder) <= rules.STALL_MS, CALM_S * self.flags.scale)
                found["before_s"] = round(time.monotonic() - begin, 1)
                found["values"] = {key: float(f"{value:.5g}") for key, value in step.measure(self.clients, cluster).items()}
                # These cells count seconds or files, which no stall decides, and their nodes keep the disk busy.
                if step.nodes not in (plan.SOAK, *plan.WAITING):
                    found["probe_ms"] = round(disk.probe_ms(self.folder), 1)
        except Exception as error:  # noqa: BLE001
            found["failed"] = f"{type(error).__name__}: {error}".replace(str(self.folder), "")[:400]
            self.clients.stop_java()
            self.keep_logs(cluster, f"{step.cell}-{variant}")
        ended = time.monotonic()
        if not (is_shared and self.restore(cluster)):
            self.clusters.pop(program).remove()
        return {**found, "after_s": round(time.monotonic() - ended, 1), "took_s": round(time.monotonic() - begin, 1)}

    def restore(self, cluster: Cluster) -> bool:
        try:
            with time_limit(min(PATIENCE_S, self.left_s)):
                cluster.start()
                cluster.drop_topics()
        except Exception as error:  # noqa: BLE001
            print(f"the nodes are replaced: {error}", file=sys.stderr)
            return False
        return True

    def new_cluster(self, kind: str, program: str) -> Cluster:
        count = 0 if program == "L" else 3 if kind in (plan.THREE, plan.SOAK, *plan.WAITING) else 1
        places = [brokers.Place(self.flags.port + brokers.PORTS * (at + 3 * PROGRAMS.index(program))) for at in range(count)]
        if kind == plan.NAMESPACES:
            network.build(count)
            places = [brokers.Place(place.port, network.host(node), network.entry(node)) for node, place in enumerate(places, 1)]
        if kind in capacity.PROCESSORS:
            places = [place._replace(entry=capacity.pinned(kind)) for place in places]
        nodes: list[brokers.Broker] = []
        for place in places:
            port = place.port
            folder, settings = self.folder / f"{program}-{port}", brokers.voter(place, places)
            if kind != plan.NEW:
                settings |= brokers.PROMPT_REMOVAL
            if kind in (plan.ONE, *capacity.PROCESSORS):
                settings |= brokers.secured(port, self.clients.certificates)
            if kind in capacity.PROCESSORS:
                settings |= capacity.SETTINGS
            if kind == plan.TWO_DIRECTORIES:
                settings |= {**background.SETTINGS, "log.dirs": ",".join(map(str, background.directories(folder)))}
            if kind == plan.THREE:
                settings |= {"log.retention.check.interval.ms": 5000}
            if kind == plan.SOAK:
                settings |= scale.SOAK_SETTINGS
            if kind == plan.SHORT_SESSION:
                settings |= failover.SHORT_SESSION
            if program == "K":
                nodes.append(brokers.Kafka(folder, place, self.clients.tools.jars, settings))
            else:
                settings |= {"ottla.cluster.id": harness.CLUSTER_ID, "ottla.http.listen": f"127.0.0.1:{port + brokers.HTTP}"}
                if program in "NQ":
                    settings |= {"ottla.flush": "none"}
                nodes.append(brokers.Broker(folder, place, self.flags.earlier if program in "PQ" else self.flags.ottla, settings))
        return Cluster(nodes)

    def remove_nodes(self) -> None:
        while self.clusters:
            self.clusters.popitem()[1].remove()

    def keep_logs(self, cluster: Cluster, name: str) -> None:
        for at, node in enumerate(cluster.nodes, 1):
            with contextlib.suppress(OSError):
                shutil.copy(node.folder / "node.log", self.flags.out.with_name(f"failed-{name}-{at}.log"))

    def keep(self, step: Step, variant: str, sample: dict[str, Any]) -> None:
        if step.counts:
            self.data["samples"].append({"cell": step.cell, "variant": variant, **sample})
            part = self.flags.out.with_suffix(".part")
            part.write_text(as_text(self.data))
            part.replace(self.flags.out)
        shown = (f"{key} {value:.4g}" for key, value in sample.get("values", {}).items() if value and (is_told(key) if step.counts else key in COSTS))
        print(f"[{(time.monotonic() - self.begin) / 60:4.1f} min] {step.cell:<12} {variant} {sample.get('took_s', 0):5.1f} s  "
              f"{'' if step.counts else 'warm-up  '}{sample.get('failed') or '  '.join(shown)}", file=sys.stderr, flush=True)


def drop_from_cache(binary: pathlib.Path) -> None:
    """A file that was just written lies in large pages of the cache, which adds 7 MiB to the memory of each process that maps it."""
    with open(binary, "rb") as file:
        os.fsync(file.fileno())
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def is_told(key: str) -> bool:
    return not any(word in key for word in ("client_cpu", "wall_", "disk_", "cpu_s_0", "cpu_s_1", "cpu_s_2", "cpu_ns", "records", "series_"))


def about(flags: argparse.Namespace) -> dict[str, Any]:
    commit = "unknown"
    with contextlib.suppress(RuntimeError, OSError):
        commit = tools.output("git", "-C", tools.ROOT, "rev-parse", "--short", "HEAD").strip()
    return {"date": datetime.datetime.now(datetime.UTC).strftime("%Y-%m-%d"), "commit": commit, "machine": machine.describe(),
            "scale": flags.scale, "repeated_rounds": 0,
            "versions": f"Apache Kafka and its Java client {tools.KAFKA} on {tools.output('java', '--version').splitlines()[0]}, "
                        f"librdkafka of confluent-kafka {tools.LIBRDKAFKA}, kafkajs {tools.KAFKAJS}"}
