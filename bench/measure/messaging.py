"""A cell with a workload and the client settings of the OpenMessaging Benchmark, through Loads.java."""
from __future__ import annotations

from brokers import Cluster
from clients import Clients, Figures

RATE, PARTITIONS, SECONDS = 50_000, 16, 5


def fixed(clients: Clients, cluster: Cluster) -> Figures:
    return clients.java(cluster, "fixed", cluster.topic(PARTITIONS), PARTITIONS, clients.count(RATE), clients.seconds(SECONDS))
