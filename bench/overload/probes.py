"""Samples the memory of nodes, and polls their /readyz."""

from __future__ import annotations

import contextlib
import http.client
import re
import threading
from collections.abc import Collection, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from outcome import Outcome

from harness import KafkaNode, Node

PAUSE_SECONDS = 0.2


@contextlib.contextmanager
def probing(nodes: Collection[Node], ready_seconds: float, outcome: Outcome) -> Iterator[None]:
    is_over = threading.Event()

    def peak_mib() -> float:
        peak = 0.0
        while not is_over.wait(PAUSE_SECONDS):
            peak = max(peak, *map(memory_mib, nodes))
        return peak

    def count_unready(node: Node) -> int:
        count = 0
        while not is_over.wait(PAUSE_SECONDS):
            count += not is_ready(node, ready_seconds)
        return count

    with ThreadPoolExecutor(len(nodes) + 1) as threads:
        memory = threads.submit(peak_mib)
        unready = threads.map(count_unready, nodes)
        try:
            yield
        finally:
            is_over.set()
        outcome.memory_mib = memory.result()
        if not any(isinstance(node, KafkaNode) for node in nodes):
            outcome.unready = sum(unready)


def memory_mib(node: Node) -> float:
    found = re.search(r"RssAnon:\s+(\d+)", Path(f"/proc/{node.pid}/status").read_text())
    if not found:
        raise RuntimeError(f"a node has ended: {''.join(node.log[-3:]).strip()}")
    return int(found[1]) / 1024


def is_ready(node: Node, seconds: float) -> bool:
    """Asks on a new connection, as a kubelet does. Kafka has no such route, and counts as ready."""
    if isinstance(node, KafkaNode):
        return True
    try:
        with contextlib.closing(http.client.HTTPConnection(str(node.settings["ottla.http.listen"]), timeout=seconds)) as connection:
            connection.request("GET", "/readyz")
            status = connection.getresponse().status
    except (OSError, http.client.HTTPException) as error:
        print(f"/readyz of node {node.settings['node.id']}: {error!r}", flush=True)
        return False
    return status == http.HTTPStatus.OK
