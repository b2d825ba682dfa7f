"""Cells for a start, and for nodes with many clients or partitions."""
from __future__ import annotations

import collections
import contextlib
import os
import socket
import struct
import time

import admin
import brokers
import machine
from brokers import Cluster
from clients import Clients, Figures, prefixed

from harness import raw

FEW, CLIENTS, PARTITIONS, BUSY = 100, 10_000, 100_000, 1_000
# One request may create so many partitions.
TOPIC_PARTITIONS = 10_000
# The load is the same with few and with many, so that only their number differs.
REQUESTS_PER_S, PARTITIONS_PER_REQUEST, IN_FLIGHT = 1_000, 10, 50
SOAK_S, SOAK_PARTS = 1800, 6
# Without these, a transactional id would stay for a week.
SOAK_SETTINGS = {"transactional.id.expiration.ms": 60_000, "transaction.remove.expired.transaction.cleanup.interval.ms": 10_000,
                 "producer.id.expiration.ms": 60_000}


def start(clients: Clients, cluster: Cluster) -> Figures:
    """The time from a start in an empty folder to the first acknowledged record, then the memory of the idle node."""
    node = cluster.nodes[0]
    node.prepare()
    begin = time.monotonic()
    raw.until_acknowledged(node.launch().port, "first", create=1, alive=node.alive)
    took = time.monotonic() - begin
    time.sleep(clients.seconds(3))
    return {"ms": took * 1e3, "idle_mib": cluster.memory_mib("VmRSS")}


def recovery(clients: Clients, cluster: Cluster) -> Figures:
    """Kills the node at the end of a load. All acknowledged records must still be there."""
    node = cluster.nodes[0]
    cluster.start()
    topic = cluster.topic(100)
    clients.load(cluster, topic, 3_000, 100)
    before = cluster.count(topic, 100) or 0
    node.kill()
    begin = time.monotonic()
    raw.until_acknowledged(node.launch().port, topic, tuple(range(100)), alive=node.alive)
    took = time.monotonic() - begin
    if (after := cluster.count(topic, 100) or 0) < before + 100:
        raise RuntimeError(f"{before + 100} records were acknowledged, but the topic has {after}")
    return {"seconds": took}


def logged_in(clients: Clients, cluster: Cluster) -> Figures:
    found, frames = {}, [produce_frame(cluster.topic(), range(1))]
    with contextlib.ExitStack() as stack:
        socks: list[socket.socket] = []
        for name, count in ("few", FEW), ("many", clients.count(CLIENTS)):
            while len(socks) < count:
                socks.append(stack.enter_context(raw.connect(cluster.nodes[0].port + brokers.LOGIN)))
                admin.log_in(socks[-1], brokers.USER, brokers.PASSWORD)
            found[name] = beside_load(clients, cluster, socks, frames)
    return prefixed(**found)


def partitions(clients: Clients, cluster: Cluster) -> Figures:
    cluster.start()
    with contextlib.ExitStack() as stack:
        socks = [stack.enter_context(cluster.nodes[0].connect()) for _ in range(IN_FLIGHT + 1)]

        def with_busy(topic: str, count: int) -> Figures:
            step = PARTITIONS_PER_REQUEST
            return beside_load(clients, cluster, socks, [produce_frame(topic, range(at, at + step)) for at in range(0, count, step)])

        few = with_busy(cluster.topic(FEW), FEW)
        before, count = cluster.memory_mib("VmRSS"), clients.count(PARTITIONS)
        topics = [cluster.topic(min(count - made, TOPIC_PARTITIONS)) for made in range(0, count, TOPIC_PARTITIONS)]
        clients.settle()
        pid = cluster.nodes[0].pid
        cpu_s = machine.cpu(pid)
        time.sleep(clients.seconds(3))
        idle = {"cpu_percent": (machine.cpu(pid) - cpu_s) / clients.seconds(3) * 100,
                "bytes": (cluster.memory_mib("VmRSS") - before) * machine.MIB / count}
        return prefixed(few=few, idle=idle, many=with_busy(topics[0], min(BUSY, count)))


def soak(clients: Clients, cluster: Cluster) -> Figures:
    """Topics, groups, transactional ids and connections come and go. Notes memory and open files after each sixth of the time."""
    cluster.start()
    found: Figures = {"rounds": 0}
    for part in range(1, SOAK_PARTS + 1):
        found["rounds"] += clients.python(cluster, "churn", f"soak-{part}", clients.seconds(SOAK_S / SOAK_PARTS))["rounds"]
        clients.settle()
        found[f"mib_{part}"] = cluster.memory_mib("VmRSS")
        found[f"files_{part}"] = sum(len(os.listdir(f"/proc/{node.pid}/fd")) for node in cluster.nodes)
    return found


def beside_load(clients: Clients, cluster: Cluster, socks: list[socket.socket], frames: list[bytes]) -> Figures:
    """The latency of one producer, while the connections take turns to send these requests."""
    with clients.ticker(cluster, cluster.topic()) as ticker:
        # The first record of a partition creates its files.
        send(socks, frames, clients.seconds(2))
        begin, window = time.monotonic(), cluster.window()
        send(socks, frames, clients.seconds(10))
        used = window.end()
        return {**ticker.latency(begin), "cpu_percent": used["cpu_s"] / used["seconds"] * 100, "mib": cluster.memory_mib("VmRSS")}


def send(socks: list[socket.socket], frames: list[bytes], seconds: float) -> None:
    begin = time.monotonic()
    waiting: collections.deque[socket.socket] = collections.deque()
    for number in range(int(seconds * REQUESTS_PER_S)):
        time.sleep(max(begin + number / REQUESTS_PER_S - time.monotonic(), 0))
        waiting.append(socks[number % len(socks)])
        waiting[-1].sendall(frames[number % len(frames)])
        if len(waiting) > IN_FLIGHT:
            take_answer(waiting.popleft())
    for sock in waiting:
        take_answer(sock)


def produce_frame(topic: str, indexes: range) -> bytes:
    records = raw.batch()
    parts = b"".join(struct.pack(">ii", index, len(records)) + records for index in indexes)
    return bytes(raw.frame(0, 3, struct.pack(">hhii", -1, -1, 30_000, 1) + raw.string(topic) + struct.pack(">i", len(indexes)) + parts))


def take_answer(sock: socket.socket) -> None:
    # Two offsets and the throttle time follow the error code of the last partition.
    admin.succeeded("Produce", raw.answer(sock)[-22:-20])
