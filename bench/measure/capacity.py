"""Cells for the most that one node can do of each kind of request, on one processor and on two. `ottla-bench capacity` is the client."""
from __future__ import annotations

import json
import os
import tomllib
from typing import Any

import brokers
from brokers import Cluster
from clients import Clients, Figures
from tools import ROOT, output

Load = dict[str, Any]
LOADS: list[Load] = tomllib.loads((ROOT / "bench/ottla-bench/loads.toml").read_text())["loads"]
# The names of the two tables, and the number of processors that a broker has in each.
PROCESSORS = {"one_processor": 1, "two_processors": 2}
# Otherwise the cycles of a group would wait for the delay. The coordinators of both brokers get the same number of partitions.
SETTINGS = {"group.initial.rebalance.delay.ms": 0, "offsets.topic.num.partitions": 50, "transaction.state.log.num.partitions": 50}
# A warm-up is longer than a sample, because the JVM's compiler shares the processors with the load.
SAMPLE_S, WARM_UP_S = 2, 4
# What a kind of work counts, if it does not count requests.
UNITS = {**dict.fromkeys(["produce", "idempotent_produce", "replay", "fan_out"], "record"), "transaction": "transaction",
         **dict.fromkeys(["join_and_leave", "create_and_delete", "connect"], "cycle")}
# The size of a batch without records, and the usual size of a record without its value.
BATCH_HEADER_BYTES, RECORD_OVERHEAD_BYTES = 61, 19
AWAITED_SENDS = 10_000


def cell(table: str, load: Load) -> str:
    return f"{table}: {load['name']}"


def unit(load: Load) -> str:
    return UNITS.get(load["work"], "request")


def pinned(table: str) -> list[str]:
    """The words that put a broker on its processors."""
    return ["taskset", "--cpu-list", ",".join(map(str, two_processors()[:PROCESSORS[table]]))]


def two_processors() -> list[int]:
    """A broker with one processor has the first. The client always has the second."""
    return sorted(os.sched_getaffinity(0))[:2]


def client_processor() -> int:
    if len(two_processors()) < 2:
        raise RuntimeError("this load needs two processors")
    return two_processors()[1]


def broker(clients: Clients, cluster: Cluster, load: Load, seconds: float = SAMPLE_S) -> Figures:
    node = cluster.nodes[0]
    found = json.loads(output("taskset", "--cpu-list", client_processor(), clients.generator, "capacity", load["name"],
                              "--bootstrap", node.address, "--pid", node.pid, "--topic", cluster.topic_name(),
                              "--tls", node.place.address(brokers.TLS), "--ca", clients.certificates / "ca.pem",
                              "--seconds", clients.seconds(seconds), "--scale", clients.scale, "-o", "json"))
    # The probe after this sample would take the writing of Kafka's records for a stall of the disk.
    os.sync()
    return {**found, "cpu_ns": found["cpu_us"] * 1e3}


def limit(clients: Clients, _: Cluster, table: str, load: Load) -> Figures:
    """A plain program with the connections and the sizes of the load, on the processors of the brokers."""
    if load["limit"] == "awaited":
        text = output(*pinned(table), clients.tools.limit_send, clients.folder, 1, clients.count(AWAITED_SENDS), 0, client_processor())
        send_us, cpu_us = map(float, text.split())
        return per_unit(1e6 / send_us, cpu_us, 1)
    records = load.get("records", 1)
    batch_bytes = BATCH_HEADER_BYTES + records * (RECORD_OVERHEAD_BYTES + load["record_bytes"])

    def bulk(mode: str, batches: int, last_word: int) -> Figures:
        text = output(*pinned(table), clients.tools.limit_bulk, mode, clients.folder, clients.seconds(SAMPLE_S), client_processor(),
                      load["connections"], batches * batch_bytes, last_word)
        per_s, _, cpu_us = map(float, text.split())
        return per_unit(per_s, cpu_us, batches * records)

    if load["limit"] == "replayed":
        return bulk("replay", load["fetch_bytes"] // batch_bytes, load["batches"] * batch_bytes)
    # A broker may write through the page cache or past it, so the quicker way is the limit.
    ways: dict[str, Figures] = {}
    for mode in "cached", "direct":
        clients.settle()
        ways[mode] = bulk(mode, load.get("partitions_per_request", 1), load["in_flight"])
    return {**max(ways.values(), key=lambda way: way["per_s"]), **{f"{mode}_per_s": way["per_s"] for mode, way in ways.items()}}


def per_unit(requests_per_s: float, request_cpu_us: float, units: int) -> Figures:
    return {"per_s": requests_per_s * units, "cpu_us": request_cpu_us / units, "cpu_ns": request_cpu_us * 1e3 / units}
