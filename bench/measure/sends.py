"""Cells for single small sends: their limit, their time with the lean client, and their way to a consumer's handler."""
from __future__ import annotations

from brokers import Cluster
from clients import RECORD_BYTES, Clients, Figures
from tools import output

# kafkajs computes about so long between an acknowledgement and its next request.
KAFKAJS_PAUSE_US = 200
LIMIT_SENDS = 5_000


def limit(clients: Clients, _: Cluster, nodes: int, pause_us: int) -> Figures:
    """Runs limit_send.c. The CPU beside kafkajs needs its pause, and the time beside the lean client needs none."""
    send_us, cpu_us = map(float, output(clients.tools.limit_send, clients.folder, nodes, clients.count(LIMIT_SENDS), pause_us).split())
    return {"send_us": send_us, "cpu_us": cpu_us}


def lean(clients: Clients, cluster: Cluster) -> Figures:
    """One record a request and one request in flight. The lean client adds almost nothing to the time of a send."""
    measured = clients.lean(cluster, "produce", cluster.topic(), "--batch-bytes", RECORD_BYTES, "--record-bytes", RECORD_BYTES,
                            "--connections", 1, "--in-flight", 1, seconds=2, warm_up=0.5)["measured"]
    return {"send_us": measured["seconds"] / measured["requests"] * 1e6}
