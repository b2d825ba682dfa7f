"""Cells for the cost of a byte and of a request."""
from __future__ import annotations

import machine
from brokers import Cluster
from clients import RECORD_BYTES, Clients, Figures, prefixed
from tools import output

BACKLOG_RECORDS = 2_000_000


def backlog(clients: Clients, cluster: Cluster) -> Figures:
    """Produces 2 GB and reads them at once: a write is judged with its first read. Then reads them from the disk."""
    topic, count = cluster.topic(), clients.count(BACKLOG_RECORDS)
    # This window also counts the work that the broker does between the two clients.
    window = cluster.window()
    produce = clients.produce(cluster, topic, 1, count, RECORD_BYTES)
    cached = clients.consume(cluster, topic, count)
    both = window.end()["cpu_s"] / (count * RECORD_BYTES / 1e9)
    clients.settle()
    machine.evict(cluster.nodes[0].files(topic))
    cold = clients.consume(cluster, topic, count)
    return {**prefixed(produce=produce, cached=cached, cold=cold), "both_cpu_s_per_gb": both, "peak_mib": cluster.memory_mib("VmHWM")}


def limit(clients: Clients, _: Cluster) -> Figures:
    """The bytes of `backlog`, through limit.c."""
    path, size = clients.folder / "limit", clients.count(BACKLOG_RECORDS) * RECORD_BYTES

    def measure(what: str) -> Figures:
        seconds, cpu_s = map(float, output(clients.tools.limit, what, path, size).split())
        return {"mb_per_s": size / 1e6 / seconds, "cpu_s_per_gb": cpu_s / size * 1e9}

    try:
        produce, cached = measure("produce"), measure("read")
        machine.evict([path])
        cold = measure("read")
        machine.evict([path])
        return prefixed(produce=produce, cached=cached, cold=cold, checked=measure("check"))
    finally:
        path.unlink(missing_ok=True)


def tls_fetch(clients: Clients, cluster: Cluster) -> Figures:
    topic = cluster.topic()
    count = clients.count(1_000_000)
    clients.produce(cluster, topic, 1, count, RECORD_BYTES)
    return clients.consume(cluster, topic, count, is_tls=True)


def transactions(clients: Clients, cluster: Cluster) -> Figures:
    """One producer commits 60 records in six partitions at a time."""
    topic = cluster.topic(6)
    # The first transaction creates the coordinator's topic.
    clients.python(cluster, "transactions", topic, 0.1)
    window = cluster.window()
    found = clients.python(cluster, "transactions", topic, clients.seconds(5))
    return {**found, "cpu_us": window.end()["cpu_s"] / found["count"] * 1e6}


def replicated(clients: Clients, cluster: Cluster) -> Figures:
    """One partition, so that each node is only a leader or only a follower."""
    topic = cluster.topic()
    found = clients.produce(cluster, topic, 1, clients.count(600_000), RECORD_BYTES)
    leader = found[f"cpu_s_{cluster.nodes.index(cluster.leader(topic))}_per_gb"]
    return {**found, "leader_cpu_s_per_gb": leader, "follower_cpu_s_per_gb": (found["cpu_s_per_gb"] - leader) / (len(cluster.nodes) - 1),
            "peak_mib": cluster.memory_mib("VmHWM")}


def requests(clients: Clients, cluster: Cluster) -> Figures:
    """One small record a request, with ten requests in flight."""
    topic = cluster.topic()
    window = cluster.window()
    measured = clients.lean(cluster, "produce", topic, "--batch-bytes", 100, "--record-bytes", 100, seconds=3)["measured"]
    return {"cpu_us": window.end()["cpu_s"] / measured["requests"] * 1e6, "per_s": measured["requests"] / measured["seconds"]}


def latency(clients: Clients, cluster: Cluster) -> Figures:
    """100 records a second from a client that does not linger."""
    done = clients.lean(cluster, "latency", cluster.topic(), "--rate", 100, seconds=10, warm_up=0.5)["acknowledged"]
    return {"p50_ms": done["p50_us"] / 1e3, "p99_ms": done["p99_us"] / 1e3}


def warm_up(clients: Clients, cluster: Cluster) -> Figures:
    """A first load of each shape. It creates the files of Ottla's write-ahead log, and makes Kafka's JVM compile its code."""
    found = requests(clients, cluster)
    topic = cluster.topic()
    clients.lean(cluster, "produce", topic, "--batch-bytes", 16_384, "--record-bytes", RECORD_BYTES, seconds=2)
    clients.lean(cluster, "fetch", topic, "--preload-mb", 0, "--partition-max-bytes", 65_536, seconds=1)
    return found
