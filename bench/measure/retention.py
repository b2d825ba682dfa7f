"""The cell for a broker's usual state: it deletes as much as it writes, and a light producer waits for its acknowledgements."""
from __future__ import annotations

import collections
import concurrent.futures
import os
import pathlib
import time

import background
import disk
import loads
from brokers import Cluster
from clients import RECORD_BYTES, Clients, Figures

LOAD_S = 300
BYTES_PER_S = 100_000_000
# Kafka's default size of a segment. The topic keeps two of them.
SEGMENT_BYTES, SEGMENTS_KEPT = 1 << 30, 2
# librdkafka sends a batch after this time.
BATCH_S = 0.005


def broker(clients: Clients, cluster: Cluster) -> Figures:
    segment_bytes = clients.count(SEGMENT_BYTES)
    topic = background.in_first_directory(cluster, {"segment.bytes": str(segment_bytes), "retention.bytes": str(SEGMENTS_KEPT * segment_bytes)})
    node = cluster.nodes[0]
    rate = BYTES_PER_S // RECORD_BYTES
    count = int(clients.seconds(LOAD_S) * rate)
    heavy: Figures = {}
    light = background.beside(clients, cluster, node, lambda: heavy.update(clients.python(cluster, "steady", topic, rate, count)), lambda: True)
    loads.require_records(cluster, topic, 1, count)
    if background.size(node, topic) > count * RECORD_BYTES - segment_bytes:
        raise RuntimeError("retention has deleted no segment")
    return {"light_p50_ms": light["p50_ms"], "light_p99_ms": light["p99_ms"], "mb_per_s": heavy["mb_per_s"]}


def plain(clients: Clients, _: Cluster) -> Figures:
    """The same writes, syncs and deletions without a broker."""
    found: Figures = {}
    with disk.light_writes(clients.folder) as file:
        light = disk.latency(file, lambda: found.update(write_and_delete(clients, file)))
    for segment in clients.folder.glob("segment-*"):
        segment.unlink()
    return {**found, "light_p50_ms": light["p50_ms"], "light_p99_ms": light["p99_ms"]}


def write_and_delete(clients: Clients, log: int) -> Figures:
    """Each step writes the bytes that are due, syncs them, and adds a reference to the log. Another thread deletes old segments."""
    batch = os.urandom(int(BYTES_PER_S * BATCH_S))
    batches = int(clients.seconds(LOAD_S) / BATCH_S)
    segments: collections.deque[pathlib.Path] = collections.deque()
    began = time.monotonic()
    written = 0
    with concurrent.futures.ThreadPoolExecutor(1) as deleter:
        while written < batches:
            segments.append(clients.folder / f"segment-{written}")
            with segments[-1].open("wb", buffering=0) as segment:
                while written < batches and segment.tell() < clients.count(SEGMENT_BYTES):
                    time.sleep(max(began + written * BATCH_S - time.monotonic(), 0))
                    due = min(max(int((time.monotonic() - began) / BATCH_S) - written, 1), batches - written)
                    segment.writelines([batch] * due)
                    os.fdatasync(segment.fileno())
                    disk.write_page(log, written)
                    written += due
            if len(segments) > SEGMENTS_KEPT:
                deleter.submit(segments.popleft().unlink)
    return {"mb_per_s": batches * len(batch) / 1e6 / (time.monotonic() - began)}
