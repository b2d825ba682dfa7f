"""The rows of the table. Each overloads one resource."""

from __future__ import annotations

import contextlib
import dataclasses
import os
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

import bottlenecks
import floods
from probes import is_ready
from promises import Promises
from testbed import DISK_BYTES, FLOOD_TOPIC, READY_SECONDS, Testbed
from waiting import wait_until, within
from writer import Flow

from harness import LIMIT_SECONDS, free_addresses, raw

GZIP = {"compression.type": "gzip"}
QUOTA_PROCESSORS = 0.25
DISK_BYTES_PER_SECOND = 20_000_000
LINK_BYTES_PER_SECOND = 50_000_000
# Larger than the window of gzip, so that equal records are no easier to compress than different ones. A node also
# writes a batch of this size to its disk only once, so a record costs the same below and beyond the limit.
BULK_RECORD_BYTES = 200_000
BULK_PRODUCERS = 12
BULK_UNDER_WAY = 100
BELOW_PRODUCERS = 6
BELOW_SECONDS = 2
LARGE_FETCHES = 1200
SMALL_FETCHES = 800
STOPPED_CONSUMERS = 40
CONNECTIONS_MAX = 500
LOOKUP_SECONDS = 5
RETURN_SECONDS_MAX = 8 * LOOKUP_SECONDS


def processor(bed: Testbed) -> None:
    """One node compresses the whole flood. Another node is the active controller, and would fence it."""
    bed.prepare()
    bed.begin()
    bed.create_flood_topic([sorted(bed.node_ids, key=lambda node: node == bed.controller)], GZIP)
    bulk_load(bed, acks="1")


def quota(bed: Testbed) -> None:
    """All nodes compress, also that of the active controller."""
    cluster = bed.prepare()
    bed.begin()
    bed.create_flood_topic(cluster.spread(), GZIP)
    with contextlib.ExitStack() as limits:
        for node in bed.node_ids:
            limits.enter_context(bottlenecks.cpu_quota(cluster.nodes[node].pid, QUOTA_PROCESSORS))
        bulk_load(bed, acks="1")


def disk(bed: Testbed) -> None:
    """With `VOLUMES=FOLDER`, the nodes use the volumes that are mounted at FOLDER/0, 1 and 2, whose own limits replace the cgroup's."""
    root = os.environ.get("VOLUMES")
    volumes = [bed.ending.enter_context(tempfile.TemporaryDirectory(dir=Path(root, str(node - 1)))) for node in bed.node_ids] if root else []
    cluster = bed.prepare()
    for node in bed.node_ids:
        if volumes:
            cluster.configure(node, {"log.dirs": volumes[node - 1]})
        else:
            bottlenecks.mount_volume(bed.disk(node), DISK_BYTES)
    bed.begin()
    bed.create_flood_topic(cluster.spread())
    with contextlib.ExitStack() as limits:
        for node in () if volumes else bed.node_ids:
            limits.enter_context(bottlenecks.write_limit(cluster.nodes[node].pid, bed.disk(node), DISK_BYTES_PER_SECOND))
        # Three nodes may leave no idle processor time. The flood's rate would then be that of its starved producers.
        bulk_load(bed, acks="all", is_yielding=len(bed.node_ids) == 1)


def link(bed: Testbed) -> None:
    with bottlenecks.narrow_link(LINK_BYTES_PER_SECOND):
        cluster = bed.prepare()
        bed.begin()
        bed.create_flood_topic(cluster.spread())
        # With more under way, the link's own queue would decide the waits, and records that await their copies would distort the rate.
        bulk_load(bed, acks="all", under_way=5, socket_bytes=16_384)


def bulk_load(bed: Testbed, acks: str, under_way: int = BULK_UNDER_WAY, socket_bytes: int = 131_072, is_yielding: bool = False) -> None:
    """First a few producers await each record, which uses the resource without a growing queue. Then many send all that they can."""
    flow = Flow(FLOOD_TOPIC, bed.flood_partitions, BULK_RECORD_BYTES, 1e9, under_way, acks, batch_bytes=1_000_000, is_text=True)
    # The kernel delivers what a socket holds even after its producer has ended, so large buffers would prolong the flood.
    client = bed.cluster.client | {"socket.send.buffer.bytes": socket_bytes}

    def rate(first: float, last: float) -> float:
        return sum(first <= at <= last for at in bed.acknowledged.values()) * BULK_RECORD_BYTES / 1e6 / (last - first)

    def rate_below(name: str) -> float:
        with floods.running(partial(floods.producers, name, BELOW_PRODUCERS, awaited, client), bed.acknowledged):
            first = time.monotonic()
            time.sleep(BELOW_SECONDS)
        return rate(first, first + BELOW_SECONDS)

    awaited = dataclasses.replace(flow, under_way_max=1)
    with bed.watching():
        if bed.is_short:
            # An unoptimized node compresses slowly, and would need long for a deep queue.
            bed.flood(partial(floods.producers, "beyond", BULK_PRODUCERS, awaited, client))
            return
        rate_before = rate_below("before")
        flood = partial(floods.producers, "beyond", BULK_PRODUCERS, flow, client)
        bed.outcome.rate_beyond = rate(*bed.flood(partial(floods.yielding, flood) if is_yielding else flood))
    # A new node still prepares the files of its write-ahead log, so the first rate alone may be far below the limit.
    bed.outcome.rate_below = max(rate_before, rate_below("after"))


def waiting_requests(bed: Testbed) -> None:
    """Fetches wait for empty topics. Long names make a fetch of all topics larger than 4 KiB, from which on a node counts a request."""
    cluster = bed.prepare()
    bed.begin()
    topics = [f"empty-{number}-".ljust(200, "x") for number in range(20)]
    for topic in topics:
        cluster.create(topic, [[bed.controller]])
    port = bed.port(bed.controller)
    with raw.connect(port) as connection:
        wait_until("the empty topics have their leader", lambda: all(raw.end_offsets(connection, topic, 1) for topic in topics))
    # The fetches must outlast the flood and the wait for a stall.
    wait_ms = 60_000 if bed.is_short else 30_000
    small = raw.fetch_frame(topics[:1], 1, 0, wait_ms)
    large = raw.fetch_frame(topics, 1, 0, wait_ms)
    assert len(small) < 4096 < len(large)
    with bed.watching():
        bed.flood(partial(floods.waiting_fetches, port, [small] * (0 if bed.is_short else SMALL_FETCHES) + [large] * LARGE_FETCHES))


def unread_answers(bed: Testbed) -> None:
    """The answers have twice the budget. Small batches in many partitions are those that a node serves from its write buffers."""
    cluster = bed.prepare()
    bed.begin()
    partitions = 45
    bed.create_flood_topic([[bed.controller]] * partitions, {"min.insync.replicas": 1})
    flow = Flow(FLOOD_TOPIC, partitions, 15_000, per_second=5000, under_way_max=200, count=STOPPED_CONSUMERS * partitions * 20, batch_bytes=16_384)
    with bed.watching():
        bed.flood(partial(floods.stopped_consumers, bed.port(bed.controller), STOPPED_CONSUMERS, flow, cluster.client))


def connections(bed: Testbed) -> None:
    bed.prepare({"max.connections": CONNECTIONS_MAX})
    bed.begin()
    with bed.watching():
        bed.flood(partial(floods.reconnecting_clients, bed.port(bed.controller), 2 * CONNECTIONS_MAX))


def slow_dns(bed: Testbed) -> None:
    """The nodes know each other by name, and clients know them by address. The active controller restarts while lookups are slow."""
    names = bottlenecks.NameServer(bed.folder)
    cluster = bed.prepare({
        # The default, because the session of the other rows is shorter than one lookup.
        "broker.session.timeout.ms": 9000,
        "inter.broker.listener.name": "INTERNAL",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT",
    })
    voters = ",".join(f"{node}@{by_name(node, address)}" for node, address in cluster.controller_addresses.items())
    for node, internal in zip(bed.node_ids, free_addresses(len(bed.node_ids)), strict=True):
        for_clients = f"PLAINTEXT://{cluster.addresses[node]}"
        for_nodes = f"INTERNAL://{internal},CONTROLLER://{cluster.controller_addresses[node]}"
        cluster.configure(node, {
            "controller.quorum.voters": voters,
            "listeners": f"{for_clients},{for_nodes}",
            "advertised.listeners": f"{for_clients},{by_name(node, for_nodes)}",
        })
    bed.begin()
    with bed.watching(restarted=bed.controller):
        began = time.monotonic()
        names.delay_seconds = LOOKUP_SECONDS
        cluster.stop(bed.controller)
        cluster.launch(bed.controller)
        limit_seconds = LIMIT_SECONDS if bed.is_short else RETURN_SECONDS_MAX
        is_back = within(limit_seconds, lambda: is_ready(cluster.nodes[bed.controller], READY_SECONDS) and cluster.is_in_sync(), 0.5)
        bed.note_overload(began)
        if not is_back:
            bed.outcome.stalled = 1
        names.delay_seconds = 0
    if not names.delayed_queries:
        raise RuntimeError("no node has asked the slow name server")


def by_name(node: int, addresses: str) -> str:
    return addresses.replace("127.0.0.1", f"node-{node}.test")


@dataclasses.dataclass(frozen=True)
class Row:
    steps: Callable[[Testbed], None]
    promises: Promises
    is_in_short: bool = True


ROWS = {
    "processor": Row(processor, Promises(keeps_rate=True)),
    "quota": Row(quota, Promises(keeps_rate=True), is_in_short=False),
    # A leader with a slow disk may transfer its leaderships (ADR 57).
    "disk": Row(disk, Promises(keeps_rate=True, keeps_leaders=False), is_in_short=False),
    "link": Row(link, Promises(keeps_rate=True), is_in_short=False),
    "waiting-requests": Row(waiting_requests, Promises()),
    # An unoptimized node needs half a minute to take the records.
    "unread-answers": Row(unread_answers, Promises(), is_in_short=False),
    "connections": Row(connections, Promises()),
    "slow-dns": Row(slow_dns, Promises(keeps_leaders=False, keeps_controller=False, waits_like_kafka=False)),
}
