"""Cells for the latency of acknowledgements at 100 records a second, while the node does heavy work for another topic."""
from __future__ import annotations

import contextlib
import pathlib
import time
from collections.abc import Callable

import admin
from brokers import Broker, Cluster, wait
from clients import Clients, Figures

from harness import raw

WORK_LIMIT_S = 40
# The disk may still be busy with work that has ended.
AFTERMATH_S = 2
# With the defaults, the cleaner would begin up to 15 s late, and retention would run once in five minutes.
SETTINGS = {"log.cleaner.backoff.ms": 100, "log.retention.check.interval.ms": 5000}


def beside(clients: Clients, cluster: Cluster, busy: Broker, start: Callable[[], object], is_done: Callable[[], object]) -> Figures:
    """Measures a partition that the busy node leads, in the directory where the work begins."""
    topic = cluster.topic(len(cluster.nodes)) if len(cluster.nodes) > 1 else in_first_directory(cluster)
    partition = next(index for index, one in cluster.partitions(topic).items() if cluster.nodes[one.leader - 1] is busy)
    clients.settle()
    with clients.ticker(cluster, topic, partition, linger_ms=0) as ticker:
        time.sleep(clients.seconds(1))
        begin = time.monotonic()
        start()
        has_ended = wait(is_done, WORK_LIMIT_S)
        work_s = time.monotonic() - begin
        time.sleep(clients.seconds(AFTERMATH_S))
        return {**ticker.latency(begin), "work_s": work_s, "work_s_is_cut": not has_ended}


def compaction(clients: Clients, cluster: Cluster) -> Figures:
    # With the default ratio, a cleaner that takes the first segment alone would leave the second.
    settings = {"retention.ms": "-1", "min.cleanable.dirty.ratio": "0.01"}
    topic, node, keys = in_first_directory(cluster, settings), cluster.nodes[0], clients.count(1_500_000)
    clients.java(cluster, "keys", topic, 1, keys)
    if cluster.count(topic, 1) != 2 * keys + 1:
        raise RuntimeError("not all keys were written")
    clients.settle()
    before = size(node, topic)
    with node.connect() as sock:
        found = beside(clients, cluster, node, lambda: admin.configure(sock, topic, "cleanup.policy", "compact"),
                       lambda: size(node, topic) < 0.55 * before and not node.is_freeing(topic))
    return {**found, "gigabytes": before / 1e9}


def deletion(clients: Clients, cluster: Cluster) -> Figures:
    topic, node = in_first_directory(cluster), cluster.nodes[0]
    clients.load(cluster, topic, 3_000)
    with node.connect() as sock:
        return beside(clients, cluster, node, lambda: raw.delete_topic(sock, topic), lambda: not node.holds(topic))


def catch_up(clients: Clients, cluster: Cluster) -> Figures:
    """A partition with one replica gets a second one."""
    topic = cluster.topic(replicas=1)
    clients.load(cluster, topic, 1_500)
    node, leader = cluster.leader(topic), cluster.partitions(topic)[0].leader
    with node.connect() as sock:
        return beside(clients, cluster, node, lambda: admin.reassign(sock, topic, [leader, leader % len(cluster.nodes) + 1]),
                      lambda: admin.partitions(sock, topic)[0].in_sync == 2)


def directories(folder: pathlib.Path) -> list[pathlib.Path]:
    return [folder / "data", folder / "data2"]


def in_first_directory(cluster: Cluster, settings: dict[str, str] | None = None) -> str:
    """Creates a topic there. A node chooses the directory of a new partition by itself."""
    topic, node = cluster.topic(1, settings), cluster.nodes[0]
    first = directories(node.folder)[0]
    with node.connect() as sock:
        admin.move(sock, topic, first)
        # An empty partition of Ottla has no folder yet, so only the node knows when the move has ended.
        wait(lambda: admin.directories_of(sock, topic) == [first])
    return topic


def size(node: Broker, topic: str) -> float:
    """The bytes in the segments of a topic, with those that are being written or removed."""
    with contextlib.suppress(FileNotFoundError):
        return sum(path.stat().st_size for path in node.files(topic) if ".log" in path.name) or float("inf")
    return float("inf")
