"""Measures transactions, compaction and the rebalance of a large group."""
from __future__ import annotations

import contextlib
import json
import pathlib
import socket
import struct
import subprocess
import time
from collections.abc import Callable

import brokers
import java_latency
import machine
from harness import kafka_jars, raw
from run import Bench

PROGRAM = pathlib.Path(__file__).resolve().with_name("JavaLoads.java")
# As in JavaLoads.java.
PARTITIONS = 6
KEYS = 5_000_000
MEMBERS = 1_000
LIMIT_S = 300
# Kinds of resources in IncrementalAlterConfigs.
TOPIC, BROKER = 2, 4


def java(*words: str) -> list[str]:
    libs = kafka_jars("clients", java_latency.CLIENT)
    return ["java", "-Xmx512m", "-cp", f"{libs}/*", str(PROGRAM), *words]


def transactions(bench: Bench, cluster: brokers.Cluster, load: str) -> dict[str, float]:
    """Runs a load of JavaLoads.java. Its first part does not count: the JVMs compile their code."""
    topic = bench.topic(load)
    cluster.topic(topic, PARTITIONS)
    with subprocess.Popen(java(load, cluster.addresses, topic), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as client:
        def after(seconds: float) -> dict[str, float]:
            assert client.stdin and client.stdout
            time.sleep(seconds)
            print(file=client.stdin, flush=True)
            return dict(json.loads(client.stdout.readline()))

        after(bench.seconds(45))
        window = machine.Window(*cluster.pids)
        found = after(bench.seconds(10))
        used = window.end()
    cluster.drop(topic)
    rates = {f"{what}_per_{unit}": found[what] / used[spent]
             for what in ("transactions", "records") for unit, spent in (("s", "seconds"), ("cpu_s", "broker_cpu_s"))}
    return {**rates, "p99_ms": found["p99_ms"]}


def compaction(bench: Bench, broker: brokers.Broker) -> dict[str, float]:
    """Compacts one segment with two values of each key, while another topic gets single records."""
    topic, other, keys = bench.topic("keys"), bench.topic("beside"), int(KEYS * bench.scale)
    segment = broker.folder / "data" / f"{topic}-0" / f"{0:020}.log"
    with broker.connect() as sock:
        configure(sock, BROKER, "", "log.cleaner.backoff.ms", "100")
        raw.create_topic(sock, topic, 1, [("retention.ms", "-1")])
        raw.create_topic(sock, other, 1)
        subprocess.run(java("keys", broker.address, topic, str(keys)), check=True, timeout=LIMIT_S)
        if raw.end_offset(sock, topic, 0) != 2 * keys + 1:
            raise RuntimeError("not all keys were written")
        subprocess.run(["sync", "-f", str(segment)], check=True)
        # The broker's work after the load must not count as calm time.
        settled = time.monotonic() + 20
        p99_until(sock, other, lambda: time.monotonic() > settled)
        calm_end = time.monotonic() + 10
        window = machine.Window(broker.pid)
        calm_ms = p99_until(sock, other, lambda: time.monotonic() > calm_end)
        calm, size = window.end(), segment.stat().st_size

        def is_compacted() -> bool:
            with contextlib.suppress(FileNotFoundError):
                return bool(segment.stat().st_size < size * 0.6)
            return False

        window = machine.Window(broker.pid)
        configure(sock, TOPIC, topic, "cleanup.policy", "compact")
        busy_ms = p99_until(sock, other, is_compacted)
        used = window.end()
        raw.delete_topic(sock, topic)
        raw.delete_topic(sock, other)
    cpu_s = used["broker_cpu_s"] - calm["broker_cpu_s"] * used["seconds"] / calm["seconds"]
    return {"mb_per_s": size / 1e6 / used["seconds"], "cpu_s_per_gb": cpu_s / (size / 1e9), "calm_p99_ms": calm_ms, "p99_ms": busy_ms,
            "p99_factor": busy_ms / calm_ms, "foreign_share": used["foreign_share"]}


def p99_until(sock: socket.socket, topic: str, is_over: Callable[[], bool]) -> float:
    """Produces 200 records a second. Returns the p99 in milliseconds, counted from the moment a record was due."""
    begin = time.monotonic()
    took: list[float] = []
    while not is_over():
        due = begin + len(took) / 200
        time.sleep(max(due - time.monotonic(), 0))
        if raw.produce(sock, topic) or due > begin + LIMIT_S:
            raise RuntimeError("a record was rejected, or the log was not compacted in time")
        took.append(time.monotonic() - due)
    return sorted(took)[len(took) * 99 // 100] * 1e3


def configure(sock: socket.socket, kind: int, name: str, key: str, value: str) -> None:
    body = struct.pack(">ib", 1, kind) + raw.string(name) + struct.pack(">i", 1) + raw.string(key) + b"\0" + raw.string(value) + b"\0"
    succeeded(f"setting {key}", raw.call(sock, 44, 0, body), at=8)


def rebalance(bench: Bench, broker: brokers.Broker) -> dict[str, float]:
    """Rebalances a classic group several times, and measures the last time."""
    group = raw.string(bench.topic("crowd"))
    with contextlib.ExitStack() as stack:
        socks = [stack.enter_context(broker.connect()) for _ in range(MEMBERS)]
        end = time.monotonic() + LIMIT_S
        # The coordinator is ready once it answers a stranger's heartbeat with UNKNOWN_MEMBER_ID.
        while raw.call(socks[0], 12, 0, group + struct.pack(">i", 1) + raw.string("x")) != struct.pack(">h", 25) and time.monotonic() < end:
            raw.call(socks[0], 10, 0, group)
            time.sleep(0.1)
        # The first answer has only the id of the member. From its second rebalance on, the group waits for all that have one.
        members = [strings(raw.call(sock, 11, 4, join(group, raw.string(""), bytes(4)))[10:], 3)[2] for sock in socks]
        rejoin(socks[:1], group, members[:1], b"first")
        for number in range(5):
            seconds = rejoin(socks, group, members, bytes([number]) * 40)
    return {"rebalance_ms": seconds * 1e3}


def rejoin(socks: list[socket.socket], group: bytes, members: list[bytes], subscription: bytes) -> float:
    """Returns the seconds from the last JoinGroup to the last answer to SyncGroup."""
    payload = struct.pack(">i", len(subscription)) + subscription
    for sock, member in zip(socks, members):
        sock.sendall(raw.frame(11, 4, join(group, member, payload)))
    begin = time.monotonic()
    joined = [succeeded("JoinGroup", raw.answer(sock), at=4) for sock in socks]
    generation, leader = joined[0][:4], strings(joined[0][4:], 2)[1]
    for sock, member in zip(socks, members):
        assignments = [other + payload for other in members] if member == leader else []
        sock.sendall(raw.frame(14, 1, group + generation + member + struct.pack(">i", len(assignments)) + b"".join(assignments)))
    if any(succeeded("SyncGroup", raw.answer(sock), at=4) != payload for sock in socks):
        raise RuntimeError("a member got a wrong assignment")
    return time.monotonic() - begin


def join(group: bytes, member: bytes, payload: bytes) -> bytes:
    protocols = raw.string("measure") + struct.pack(">i", 1) + raw.string("any")
    return b"".join((group, struct.pack(">ii", 30_000, 60_000), member, protocols, payload))


def succeeded(what: str, answer: bytes, at: int) -> bytes:
    """The part of an answer after its error code."""
    code, = struct.unpack_from(">h", answer, at)
    if code:
        raise RuntimeError(f"{what}: error {code}")
    return answer[at + 2:]


def strings(data: bytes, count: int) -> list[bytes]:
    """The first strings of `data`, each with its length."""
    found = []
    for _ in range(count):
        size = 2 + struct.unpack_from(">h", data)[0]
        found.append(data[:size])
        data = data[size:]
    return found
