"""Measures brokers on disks of their own: bytes written, and the throughput on a disk with the cap of a cloud volume.

The time of a load ends once everything is on the disk, so that the page cache cannot hide the disk. Bytes are those that the device
counts, with the journal of the file system. Each measured load follows a first one of the same kind, which creates the log's files.
"""
from __future__ import annotations

import contextlib
import subprocess
import threading
import time
from typing import Callable

import brokers
import clusters
import disks
from harness import raw
from run import Bench, Run

CELLS = ["disk_64k", "disk_100x1k", "capped_1", "capped_4"]
REPLICATED = "capped_replicated"
CAP_MB_PER_S = 125
# Room that a disk may take in the file system below: for each round, and for the logs of the broker itself.
ROUND_GB, OWN_GB = 4, 12
RECORD_BYTES = 1024


class Volumes:
    """The disks of one broker or cluster."""

    def __init__(self, disks: list[disks.Disk], nodes: list[brokers.Broker]) -> None:
        self.disks, self.nodes = disks, nodes

    def sync(self) -> None:
        threads = [threading.Thread(target=disk.sync) for disk in self.disks]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()

    def measure(self, load: Callable[[], int]) -> dict[str, float]:
        """Runs a load that returns its bytes of records. The figures of disks are means of all nodes."""
        self.sync()
        written, passed_on = self.written(), self.passed_on()
        begin = time.monotonic()
        size = load()
        loaded = time.monotonic()
        self.sync()
        end = time.monotonic()
        copies = size * len(self.disks)
        return {"mb_per_s": size / 1e6 / (end - begin), "gigabytes": size / 1e9, "last_sync_s": end - loaded,
                "disk_bytes_per_byte": (self.written() - written) / copies,
                "process_bytes_per_byte": (self.passed_on() - passed_on) / copies}

    def written(self) -> int:
        return sum(disk.written() for disk in self.disks)

    def passed_on(self) -> int:
        """Bytes that the processes gave to the page cache or the disk, as /proc/PID/io has them."""
        found = 0
        for node in self.nodes:
            with open(f"/proc/{node.pid}/io") as file:
                fields = dict(line.split(": ") for line in file)
            found += int(fields["write_bytes"]) - int(fields["cancelled_write_bytes"])
        return found


def lean(bench: Bench, broker: brokers.Broker, volumes: Volumes, partitions: int, megabytes: int, *words: str) -> dict[str, float]:
    """Produces this much, three times, and measures the last time. The write-ahead log has all its files by then."""
    topic = bench.topic("disk")
    first = bench.lean(broker, "produce", "--topic", topic, *words, seconds=0.5, warm_up=0)["measured"]
    batch_bytes_per_record = first["bytes"] / first["records"]

    def load() -> int:
        with broker.connect() as sock:
            before = sum(raw.end_offsets(sock, topic, partitions).values())
            bench.lean(broker, "fetch", "--topic", topic, *words, "--consumers", "0", "--preload-mb", str(int(megabytes * bench.scale)),
                       seconds=0.1, warm_up=0)
            return int((sum(raw.end_offsets(sock, topic, partitions).values()) - before) * batch_bytes_per_record)

    load()
    load()
    return volumes.measure(load)


def disk_64k(bench: Bench, broker: brokers.Broker, volumes: Volumes) -> dict[str, float]:
    return lean(bench, broker, volumes, 1, 1_000, "--batch-bytes", "65536", "--record-bytes", "1000")


def disk_100x1k(bench: Bench, broker: brokers.Broker, volumes: Volumes) -> dict[str, float]:
    return lean(bench, broker, volumes, 100, 400, "--batch-bytes", "1100", "--record-bytes", "1000", "--partitions-per-request", "100")


def capped_1(bench: Bench, broker: brokers.Broker, volumes: Volumes) -> dict[str, float]:
    return capped(bench, broker, volumes, 1)


def capped_4(bench: Bench, broker: brokers.Broker, volumes: Volumes) -> dict[str, float]:
    return capped(bench, broker, volumes, 4)


def capped(bench: Bench, broker: brokers.Broker, volumes: Volumes, partitions: int) -> dict[str, float]:
    topic = bench.topic("capped")
    with broker.connect() as sock:
        raw.until_acknowledged(broker.port, topic, tuple(range(partitions)), create=partitions, alive=broker.alive)

        def count() -> int:
            return sum(raw.end_offsets(sock, topic, partitions).values())

        return under_cap(bench, volumes, broker.address, topic, 2_000_000, count)


def capped_replicated(bench: Bench, cluster: brokers.Cluster, volumes: Volumes) -> dict[str, float]:
    topic, partitions = bench.topic("capped"), 6
    cluster.topic(topic, partitions)

    def count() -> int:
        return cluster.count(topic, partitions) or 0

    return under_cap(bench, volumes, cluster.addresses, topic, 1_000_000, count)


def under_cap(bench: Bench, volumes: Volumes, bootstrap: str, topic: str, records: int, count: Callable[[], int]) -> dict[str, float]:
    """Sends a sixth of the records, then measures the rest."""
    def send(number: int) -> int:
        before = count()
        done = subprocess.run([str(bench.librdkafka), "-b", bootstrap, "-c", str(number), "-X", "log_level=3", "-P", "-t", topic,
                               "-s", str(RECORD_BYTES), "-a", "-1"], capture_output=True, text=True, timeout=300)
        there = count() - before
        # A retry may have written a record twice.
        if done.returncode or there < number:
            raise RuntimeError(f"{number} records were sent, {there} are there: {(done.stdout + done.stderr)[-300:]}")
        return there * RECORD_BYTES

    for disk in volumes.disks:
        disk.cap(CAP_MB_PER_S)
    try:
        send(int(records * bench.scale) // 6)
        return volumes.measure(lambda: send(int(records * bench.scale)))
    finally:
        for disk in volumes.disks:
            disk.cap(0)


def run(run: Run) -> None:
    """Runs the cells of one node, then that of three. Only one program runs at a time, and each cell gets empty disks."""
    for cell in (cell for cell in [*CELLS, REPLICATED] if cell in run.flags.cells):
        measure = three_nodes if cell == REPLICATED else one_node
        for variant in run.flags.variants:
            try:
                measure(run, variant, cell)
            except Exception as error:  # the other programs can still be measured
                run.fail(cell, variant, error)


def one_node(run: Run, variant: str, cell: str) -> None:
    with disks.Disk(run.folder / f"disk-{variant}", OWN_GB + ROUND_GB * run.flags.rounds) as disk:
        broker = run.broker(variant, disk.folder / "broker", 0)
        try:
            broker.start()
            volumes = Volumes([disk], [broker])
            for number in range(run.flags.rounds):
                run.take(cell, variant, number, lambda: globals()[cell](run.bench, broker, volumes))
        finally:
            broker.remove()


def three_nodes(run: Run, variant: str, cell: str) -> None:
    with contextlib.ExitStack() as stack:
        places = [run.folder / f"disk-{variant}{id}" for id in range(1, clusters.NODES + 1)]
        made = [stack.enter_context(disks.Disk(place, OWN_GB + ROUND_GB * run.flags.rounds)) for place in places]
        cluster = clusters.make(run, variant, 0, [disk.folder / "node" for disk in made])
        try:
            cluster.start()
            clusters.warm_up(run.bench, cluster, 6 if variant == "K" else 2)
            volumes = Volumes(made, cluster.nodes)
            for number in range(run.flags.rounds):
                run.take(cell, variant, number, lambda: capped_replicated(run.bench, cluster, volumes))
        finally:
            cluster.remove()
