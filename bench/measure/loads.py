"""Cells for the usual shapes of a produce load. Each reports its rate, the CPU of the brokers and of the machine, and the bytes on the disk."""
from __future__ import annotations

import json
import os
import time
from collections.abc import Callable

import machine
from brokers import Cluster
from clients import RECORD_BYTES, Clients, Figures, prefixed
from tools import HERE, output

RECORDS = 1_000_000
MANY_PARTITIONS = 64
IDLE_PARTITIONS = 600
# Without this setting librdkafka fills one partition after the other, and its batches are large.
SPREAD = ("-X", "sticky.partitioning.linger.ms=0")
SMALL_BATCHES = (*SPREAD, "-X", "enable.idempotence=true", "-X", "batch.size=16384")
# A batch of this size goes straight to its segment.
STORED_BYTES = 130 << 10
# A data directory has one of each of these threads, so more processors do not speed up their work.
SERIAL_THREADS = ("ottla-wal", "ottla-flusher")


def costs(clients: Clients, cluster: Cluster, count: int, load: Callable[[], float]) -> Figures:
    """Runs a load of `count` records, which returns its MB/s.

    The machine's figures end with a sync. Kafka leaves most of its writes to the kernel's threads, which would otherwise do them
    after the sample. The machine's CPU is without that of the clients.
    """
    pids = [node.pid for node in cluster.nodes]
    serial_before = machine.thread_cpu(pids, SERIAL_THREADS)
    written_before = machine.device_written(clients.folder)
    window = cluster.window()
    mb_per_s = load()
    brokers_cpu_s = window.end()["cpu_s"]
    sync_began = time.monotonic()
    os.sync()
    sync_s = time.monotonic() - sync_began
    used = window.end()
    gigabytes = count * RECORD_BYTES / 1e9
    return {"mb_per_s": mb_per_s,
            "synced_mb_per_s": gigabytes * 1e3 / (gigabytes * 1e3 / mb_per_s + sync_s),
            "cpu_s_per_gb": brokers_cpu_s / gigabytes,
            "machine_cpu_s_per_gb": (used["machine_cpu_s"] - used["client_cpu_s"]) / gigabytes,
            "serial_cpu_s_per_gb": (machine.thread_cpu(pids, SERIAL_THREADS) - serial_before) / gigabytes,
            "written_per_byte": (machine.device_written(clients.folder) - written_before) / 1e9 / gigabytes / len(pids)}


def produce(clients: Clients, cluster: Cluster, partitions: int, settings: tuple[str, ...] = (), records: int = RECORDS,
            is_tls: bool = False) -> Figures:
    topic = cluster.topic(partitions)
    count = clients.count(records)
    return costs(clients, cluster, count,
                 lambda: clients.produce(cluster, topic, partitions, count, RECORD_BYTES, *settings, is_tls=is_tls)["mb_per_s"])


def compressed(clients: Clients, cluster: Cluster, codec: str) -> Figures:
    """A GB is one of records before their compression."""
    topic = cluster.topic(6)
    count = clients.count(RECORDS)
    found = costs(clients, cluster, count, lambda: clients.python(cluster, "compressed", topic, codec, count)["mb_per_s"])
    require_records(cluster, topic, 6, count)
    return found


def awaited(clients: Clients, cluster: Cluster) -> Figures:
    """kafkajs sends one record, awaits its acknowledgement, and sends the next."""
    topic = cluster.topic()
    count = clients.count(10_000 if len(cluster.nodes) == 1 else 5_000)

    def load() -> float:
        text = output("env", f"NODE_PATH={clients.tools.node_modules}", "node", HERE / "awaited.js", cluster.addresses, topic, count)
        measured = json.loads(text)
        clients.kafkajs_pause_us = measured["busy_us"]
        return float(count * RECORD_BYTES / 1e6 / measured["seconds"])

    found = costs(clients, cluster, count, load)
    require_records(cluster, topic, 1, count)
    # For one record, a second for a GB is as many nanoseconds as the record has bytes.
    return {"per_s": found["mb_per_s"] * 1e6 / RECORD_BYTES, "cpu_us": found["cpu_s_per_gb"] * RECORD_BYTES / 1e3,
            "machine_cpu_us": found["machine_cpu_s_per_gb"] * RECORD_BYTES / 1e3}


def awaited_beside_idle(clients: Clients, cluster: Cluster) -> Figures:
    """The followers also fetch partitions that get no records, as in most real clusters."""
    cluster.topic(clients.count(IDLE_PARTITIONS))
    clients.settle()
    return awaited(clients, cluster)


def capped(clients: Clients, cluster: Cluster) -> Figures:
    """Large and small batches, for a run whose `--data` lies on a volume with a limit on its throughput."""
    large = produce(clients, cluster, 6)
    clients.settle()
    return prefixed(large=large, small=produce(clients, cluster, MANY_PARTITIONS, SMALL_BATCHES))


def slow_sync(clients: Clients, cluster: Cluster) -> Figures:
    """The time of one request with large batches, on a node whose syncs each take 2 ms longer. The node must link the C library dynamically."""
    cluster.nodes[0].variables["LD_PRELOAD"] = str(clients.tools.slow_sync)
    cluster.start()

    def request_ms(partitions: int, batch_bytes: int) -> float:
        topic = cluster.topic(partitions, {"max.message.bytes": str(2 * batch_bytes)})
        measured = clients.lean(cluster, "produce", topic, "--partitions-per-request", partitions, "--batch-bytes", batch_bytes, "--record-bytes",
                                RECORD_BYTES, "--connections", 1, "--in-flight", 1, seconds=2, warm_up=0.5)["measured"]
        return float(measured["seconds"] / measured["requests"] * 1e3)

    one_ms = request_ms(1, STORED_BYTES)
    if one_ms < 4:
        raise RuntimeError(f"two delayed syncs took {one_ms:.1f} ms, so the node has not loaded slow_sync.so")
    return {"one_ms": one_ms, "many_ms": request_ms(32, STORED_BYTES), "same_bytes_ms": request_ms(1, 32 * STORED_BYTES)}


def require_records(cluster: Cluster, topic: str, partitions: int, count: int) -> None:
    found = cluster.count(topic, partitions) or 0
    if found < count:
        raise RuntimeError(f"{count} records were sent, but the topic has {found}")
