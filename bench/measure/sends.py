"""Cells for single small sends: their limit, their time with the lean client, and their way to a consumer's handler."""
from __future__ import annotations

import json
import os
import subprocess

from brokers import Cluster
from clients import RECORD_BYTES, Clients, Figures
from tools import HERE, output

LIMIT_SENDS = 3_000
PIPELINE_RATE, PIPELINE_S = 300, 6


def limit(clients: Clients, _: Cluster, nodes: int, pauses: bool) -> Figures:
    """Runs limit_send.c. The CPU beside kafkajs needs its pause, and the time beside the lean client needs none."""
    pause_us = clients.kafkajs_pause_us if pauses else 0
    send_us, cpu_us = map(float, output(clients.tools.limit_send, clients.folder, nodes, clients.count(LIMIT_SENDS), pause_us).split())
    return {"send_us": send_us, "cpu_us": cpu_us, "pause_us": pause_us}


def lean(clients: Clients, cluster: Cluster) -> Figures:
    """One record a request and one request in flight. The lean client adds almost nothing to the time of a send."""
    measured = clients.lean(cluster, "produce", cluster.topic(), "--batch-bytes", RECORD_BYTES, "--record-bytes", RECORD_BYTES,
                            "--connections", 1, "--in-flight", 1, seconds=2, warm_up=0.5)["measured"]
    return {"send_us": measured["seconds"] / measured["requests"] * 1e6}


def pipeline(clients: Clients, cluster: Cluster) -> Figures:
    """kafkajs sends 300 records a second to a consumer that commits as usual. The CPU for a record includes its fetch and its commit."""
    count = int(PIPELINE_RATE * clients.seconds(PIPELINE_S))
    words = ["node", str(HERE / "pipeline.js"), cluster.addresses, cluster.topic(), str(PIPELINE_RATE), str(count)]
    with subprocess.Popen(words, env={**os.environ, "NODE_PATH": str(clients.tools.node_modules)}, stdin=subprocess.DEVNULL,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        try:
            read_line(process, "begin")
            window = cluster.window()
            found: Figures = json.loads(read_line(process, "{"))
            return {**found, "cpu_us": window.end()["cpu_s"] / count * 1e6}
        finally:
            process.kill()


def read_line(process: subprocess.Popen[str], start: str) -> str:
    """Skips the warnings of Node.js. They are part of the error if the program ends first."""
    skipped = ""
    for line in process.stdout or ():
        if line.startswith(start):
            return line
        skipped += line
    raise RuntimeError(f"kafkajs failed: {skipped.strip()[-300:]}")
