"""Cells with the workloads and the client settings of the OpenMessaging Benchmark, through Loads.java."""
from __future__ import annotations

from brokers import Cluster
from clients import Clients, Figures

# Records a second, by the number of nodes. Three nodes share the processors that one has for itself.
RATES = {1: 50_000, 3: 10_000}
# The backlog holds the records of so many seconds.
BACKLOG_S = {1: 20, 3: 50}
SECONDS = 5


def fixed(clients: Clients, cluster: Cluster, partitions: int) -> Figures:
    rate = clients.count(RATES[len(cluster.nodes)])
    return clients.java(cluster, "fixed", cluster.topic(partitions), partitions, rate, clients.seconds(SECONDS))


def highest(clients: Clients, cluster: Cluster) -> Figures:
    return clients.java(cluster, "highest", cluster.topic(16), 16, 0, clients.seconds(SECONDS))


def drain(clients: Clients, cluster: Cluster) -> Figures:
    nodes = len(cluster.nodes)
    return clients.java(cluster, "drain", cluster.topic(16), 16, clients.count(RATES[nodes]), BACKLOG_S[nodes])
