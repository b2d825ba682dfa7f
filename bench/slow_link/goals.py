#!/usr/bin/env python3
"""Pauses the follower that sets a producer's pace, in a cluster of the binary $OTTLA and in one of Apache Kafka.

Node 1 leads. Follower 2 gets 2 MB/s from it, and follower 3 gets 1 MB/s. The producer writes as fast as three replicas take it.
Prints how long follower 3 is out of sync, and plots the waits and the ISR over time. Needs confluent-kafka and Java.
"""

import argparse
import collections
import contextlib
import dataclasses
import math
import os
import pathlib
import signal
import sys
import tempfile
import threading
import time

import confluent_kafka as kafka
from confluent_kafka import admin

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "harness/python"))
from harness.kafka import KafkaNode, kafka_jars
from harness.links import SlowLinks
from harness.node import voter_settings

from harness import Node, free_addresses

BYTES_PER_SECOND = {2: 2e6, 3: 1e6}
RECORD = b"x" * 10_000
IN_FLIGHT = 6
BEFORE_SECONDS = 10
PAUSE_SECONDS = 3
AFTER_SECONDS = 37
COLOURS = {"Kafka": "#9aa0a8", "Ottla": "#1f77b4"}


@dataclasses.dataclass
class Run:
    """Times are seconds since the beginning of the pause."""

    # The time of each acknowledgement, and its wait in milliseconds.
    waits: list[tuple[float, float]]
    isr_sizes: list[tuple[float, int]]


def measure(name: str, folder: pathlib.Path) -> Run:
    addresses = free_addresses(6)
    leader = SlowLinks(BYTES_PER_SECOND).before(addresses[0])
    with contextlib.ExitStack() as ending:
        nodes = []
        for at in range(3):
            settings = voter_settings(at, addresses[:3], addresses[3:]) | {"min.insync.replicas": 2}
            settings["advertised.listeners"] = f"PLAINTEXT://{leader if at == 0 else addresses[at]}"
            home = folder / f"{name}-{at}"
            node = KafkaNode(home, settings, binary=kafka_jars("server", "4.4.0")) if name == "Kafka" else Node(home, settings | {"ottla.http.listen": "off"})
            nodes.append(ending.enter_context(node.launch()))
        client = {"bootstrap.servers": addresses[1], "log_level": 0}
        cluster = admin.AdminClient(client)
        deadline = time.monotonic() + 120
        while len(cluster.list_topics(timeout=120).brokers) < 3:
            if time.monotonic() > deadline:
                sys.exit(f"{name} has formed no cluster")
            time.sleep(0.5)
        cluster.create_topics([admin.NewTopic("t", 1, replica_assignment=[[1, 2, 3]])])["t"].result(60)
        return load(kafka.Producer(client | {"enable.idempotence": True, "linger.ms": 1}), cluster, nodes[2])


def load(producer: kafka.Producer, cluster: admin.AdminClient, slowest: Node) -> Run:
    run = Run([], [])
    pause_at = time.monotonic() + 2 * BEFORE_SECONDS
    end_at = pause_at + PAUSE_SECONDS + AFTER_SECONDS

    def acknowledged(error: kafka.KafkaError | None, message: kafka.Message) -> None:
        if error:
            sys.exit(f"a record was refused: {error}")
        run.waits.append((time.monotonic() - pause_at, 1000 * (message.latency() or 0.0)))

    def watch() -> None:
        while time.monotonic() < end_at:
            with contextlib.suppress(kafka.KafkaException, KeyError):
                isr = cluster.list_topics("t", timeout=1).topics["t"].partitions[0].isrs
                run.isr_sizes.append((time.monotonic() - pause_at, len(isr)))
            time.sleep(0.1)

    watcher = threading.Thread(target=watch)
    watcher.start()
    for delay, number in [(0, signal.SIGSTOP), (PAUSE_SECONDS, signal.SIGCONT)]:
        threading.Timer(2 * BEFORE_SECONDS + delay, os.kill, (slowest.pid, number)).start()
    sent = 0
    while time.monotonic() < end_at:
        while sent - len(run.waits) < IN_FLIGHT:
            producer.produce("t", RECORD, on_delivery=acknowledged)
            sent += 1
        producer.poll(0.01)
    watcher.join()
    return Run([one for one in run.waits if one[0] >= -BEFORE_SECONDS], [one for one in run.isr_sizes if one[0] >= -BEFORE_SECONDS])


def plot(runs: dict[str, Run]) -> str:
    def x(at: float) -> float:
        return round(70 + (at + BEFORE_SECONDS) * 13.4, 1)

    def wait_y(ms: float) -> float:
        return round(230 - 55 * math.log10(max(ms, 10) / 10), 1)

    parts = [
        '<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 760 350" font-family="sans-serif" font-size="13">',
        '<rect width="760" height="350" fill="#fff"/>',
        '<text x="12" y="22" font-size="15" font-weight="bold">Longest wait for an acknowledgement, and replicas in sync</text>',
        f'<rect x="{x(0)}" y="60" width="{x(PAUSE_SECONDS) - x(0):.1f}" height="260" fill="#fdf0e4"/><text x="{x(0)}" y="54">pause</text>',
    ]
    lines = [(wait_y(ms), label) for ms, label in [(10, "10 ms"), (100, "100 ms"), (1e3, "1 s"), (1e4, "10 s")]]
    for y, label in [*lines, (270, "3 in sync"), (310, "2 in sync")]:
        parts.append(f'<path d="M70 {y}H740" stroke="#ddd"/><text x="64" y="{y + 4}" text-anchor="end">{label}</text>')
    parts += [f'<text x="{x(at)}" y="340" text-anchor="middle">{at} s</text>' for at in range(-10, 41, 10)]
    for at, (name, run) in enumerate(runs.items()):
        longest: dict[float, float] = collections.defaultdict(float)
        for second, ms in run.waits:
            longest[round(second * 2) / 2] = max(longest[round(second * 2) / 2], ms)
        waits = [f"{x(second)},{wait_y(ms)}" for second, ms in sorted(longest.items())]
        sizes = [f"{x(second)},{390 - 40 * size + 3 * at}" for second, size in run.isr_sizes]
        parts += [f'<polyline points="{" ".join(points)}" fill="none" stroke="{COLOURS[name]}" stroke-width="2"/>' for points in (waits, sizes)]
        parts.append(f'<text x="{620 + 60 * at}" y="54" fill="{COLOURS[name]}" font-weight="bold">{name}</text>')
    return "\n".join([*parts, "</svg>\n"])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--plot", type=pathlib.Path, help="the SVG file to write")
    flags = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        runs = {name: measure(name, pathlib.Path(folder)) for name in COLOURS}
    for name, run in runs.items():
        out_of_sync = [second for second, size in run.isr_sizes if size < 3]
        state = f"out of sync from {out_of_sync[0]:.1f} to {out_of_sync[-1]:.1f} s" if out_of_sync else "always in sync"
        records = sum(second >= 0 for second, _ in run.waits)
        print(f"{name}: longest wait {max(ms for _, ms in run.waits):.0f} ms; {state}; {records} records from the pause on")
    if flags.plot:
        flags.plot.write_text(plot(runs))


if __name__ == "__main__":
    main()
