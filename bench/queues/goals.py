#!/usr/bin/env python3
"""Measures the share groups of the binary $OTTLA beside those of Apache Kafka 4.4.0, in about four minutes.

Both run with their defaults, so Ottla syncs each record and each acknowledgement to the disk, and Kafka does not. Costs are the
processor time of the brokers. Times include Java's clients, which share the machine with them.
"""

import argparse
import contextlib
import os
import pathlib
import resource
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Iterator

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parents[1] / "harness/python"))
import idle

from harness import (
    KafkaNode,
    Node,
    free_addresses,
    kafka_jars,
    raw,
    until,
    voter_settings,
)

KAFKA_VERSION = "4.4.0"
# The key of each measure, its name, and its goal.
ROWS = [
    ("accepts 1", "records accepted per CPU-second, 16 workers, one node", "4 times Kafka's"),
    ("accepts 3", "the same on three nodes", "4 times Kafka's"),
    ("latency", "produce to worker at 1,000 a second, p99 in ms", "not above Kafka's"),
    ("first", "a new group's first record, median in ms", "100"),
    ("idle", "idle workers, % of a core", "under 1"),
    ("lateness", "a delayed record among waiting ones, ms late at p99", "50"),
]


class Brokers:
    def __init__(self, nodes: list[Node], addresses: list[str], loads: "subprocess.Popen[str]") -> None:
        self.nodes, self.addresses, self.loads = nodes, addresses, loads
        self.port = int(addresses[0].split(":")[1])

    def measure(self, name: str, size: float = 0) -> float:
        assert self.loads.stdin and self.loads.stdout
        print(name, ",".join(self.addresses), int(size), *(node.pid for node in self.nodes), file=self.loads.stdin, flush=True)
        return float(self.loads.stdout.readline() or sys.exit(f"the measure {name} failed"))

    def cpu_seconds(self) -> float:
        fields = pathlib.Path(f"/proc/{self.nodes[0].pid}/stat").read_text().rsplit(")", 1)[1].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


@contextlib.contextmanager
def started(software: str, count: int, loads: "subprocess.Popen[str]") -> Iterator[Brokers]:
    free = free_addresses(2 * count)
    shared = {"default.replication.factor": count, "share.coordinator.state.topic.min.isr": min(count, 2)}
    shared |= {f"{topic}.replication.factor": count for topic in ("offsets.topic", "share.coordinator.state.topic")}
    with contextlib.ExitStack() as stack:
        folder, nodes = stack.enter_context(tempfile.TemporaryDirectory()), []
        for at in range(count):
            place, settings = f"{folder}/{at}", voter_settings(at, free[:count], free[count:]) | shared
            node = Node(place, settings) if software == "Ottla" else KafkaNode(place, settings, binary=kafka_jars("server", KAFKA_VERSION))
            nodes.append(stack.enter_context(node.launch()))
        brokers = Brokers(nodes, free[:count], loads)
        with raw.connect(brokers.port, alive=nodes[0].alive, pause=0.05) as admin:
            until("all brokers have joined", lambda: raw.create_topic(admin, "ready", 1, replicas=count) in (0, 36))
        # The first group also creates the internal topics.
        brokers.measure("first")
        yield brokers


def measure(software: str, options: argparse.Namespace, loads: "subprocess.Popen[str]") -> Iterator[tuple[str, float]]:
    scale = options.scale
    with started(software, 1, loads) as brokers:
        yield "accepts 1", brokers.measure("accepts", 3_000_000 * scale)
        yield "latency", brokers.measure("latency", 12_000 * scale)
        # Kafka's time is its heartbeat interval, so one try says enough.
        yield "first", statistics.median(brokers.measure("first") for _ in range(5 if software == "Ottla" else 1))
        if software == "Ottla":
            yield "lateness", brokers.measure("lateness", 100_000 * scale)
        yield "idle", 100 * idle.share_of_core(brokers.port, int(1000 * scale), max(2, 10 * scale), brokers.cpu_seconds)
    if options.nodes == 3:
        with started(software, 3, loads) as brokers:
            yield "accepts 3", brokers.measure("accepts", 3_000_000 * scale)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--scale", type=float, default=1, help="part of the full size: 3,000,000 records, 1,000 idle workers, 100,000 waiting records")
    parser.add_argument("--only", choices=["Ottla", "Kafka"])
    parser.add_argument("--nodes", type=int, choices=[1, 3], default=3, help="1 leaves out the cluster")
    options = parser.parse_args()
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    results: dict[tuple[str, str], float] = {}
    command = ["java", "-Xmx1G", "-cp", f"{kafka_jars('clients', KAFKA_VERSION)}/*", str(HERE / "QueueLoads.java")]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as loads:
        for software in [options.only] if options.only else ["Kafka", "Ottla"]:
            for key, value in measure(software, options, loads):
                print(f"{software} {key}: {value:,.1f}", file=sys.stderr)
                results[software, key] = value
    print("| measure | Ottla | Kafka | goal |\n|--|--|--|--|")
    for key, name, goal in ROWS:
        cells = [results.get((software, key)) for software in ("Ottla", "Kafka")]
        print(f"| {name}", *("-" if cell is None else f"{cell:,.{0 if cell >= 100 else 1}f}" for cell in cells), f"{goal} |", sep=" | ")
    print("\n`cargo xtask instructions` checks the cost of produce and of ordinary fetches.")


main()
