"""Cells for the time that a producer waits while one follower of its partition has a hiccup."""
from __future__ import annotations

import contextlib
import signal
import subprocess
import time
from collections.abc import Callable, Iterator

import machine
import network
from brokers import Broker, Cluster
from clients import RECORD_BYTES, Clients, Figures

from harness import raw

# The fault lasts longer than a broker's session, so that it ends for a producer of Kafka too.
BEFORE_S, FAULT_S, AFTER_S = 2, 12, 6
# The plot has the longest wait of the records that were sent in each such time.
SLOT_S = 0.1
SLOW_WRITE_MS = 200
LOAD_S = 600
# Each program's words for a change of the ISR that its leader has asked for.
LEAVES = ("left the in-sync replicas", "Shrinking ISR")

Fault = Callable[[Broker, int], contextlib.AbstractContextManager[None]]


@contextlib.contextmanager
def frozen(node: Broker, _: int) -> Iterator[None]:
    node.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        node.send_signal(signal.SIGCONT)


@contextlib.contextmanager
def cut_off(_: Broker, node_id: int) -> Iterator[None]:
    network.unplug(node_id)
    try:
        yield
    finally:
        network.plug(node_id)


@contextlib.contextmanager
def slow_disk(node: Broker, _: int) -> Iterator[None]:
    """Delays each write of Ottla's write-ahead log, and each sync. Kafka waits for neither."""
    calls = "pwrite64,fdatasync"
    words = ["strace", "-f", "-qq", "-o", "/dev/null", "-e", f"trace={calls}", "-e", f"inject={calls}:delay_enter={SLOW_WRITE_MS * 1000}"]
    with subprocess.Popen([*words, "-p", str(node.pid)], stdin=subprocess.DEVNULL) as tracer:
        try:
            yield
            if tracer.poll() is not None:
                raise RuntimeError("strace could not slow the node down")
        finally:
            tracer.terminate()


def hiccup(clients: Clients, cluster: Cluster, fault: Fault, leads_quorum: bool = False) -> Figures:
    cluster.start()
    topic = cluster.topic(len(cluster.nodes))
    with cluster.nodes[0].connect() as sock:
        quorum = raw.quorum_leader(sock)
    partition, state = next((index, one) for index, one in cluster.partitions(topic).items() if one.leader != quorum)
    hit = quorum if leads_quorum else next(one for one in range(1, len(cluster.nodes) + 1) if one not in (quorum, state.leader))
    with clients.ticker(cluster, topic, partition) as ticker:
        time.sleep(BEFORE_S + 1)
        begin = time.monotonic()
        with fault(cluster.nodes[hit - 1], hit):
            time.sleep(FAULT_S)
        time.sleep(AFTER_S)
        found: Figures = {"longest_s": ticker.latency(begin - 1)["max_ms"] / 1e3}
        for at, took in ticker.acknowledged:
            if 0 <= (slot := int((at - took - begin + BEFORE_S) // SLOT_S)) < (BEFORE_S + FAULT_S + AFTER_S) / SLOT_S:
                found[f"series_{slot}"] = max(found.get(f"series_{slot}", 0), took * 1e3)
    return found


def unbroken(clients: Clients, cluster: Cluster) -> Figures:
    """Counts the lines in which leaders report a smaller ISR, under full load without a fault."""
    def count() -> int:
        return sum(words in line for node in cluster.nodes for line in node.log for words in LEAVES)

    before, end = count(), time.monotonic() + clients.seconds(LOAD_S)
    # Retention keeps the disk from filling.
    topic = cluster.topic(6, {"retention.bytes": str(256 * machine.MIB), "segment.bytes": str(128 * machine.MIB)})
    while time.monotonic() < end:
        clients.produce(cluster, topic, 6, clients.count(1_000_000), RECORD_BYTES)
    return {"isr_changes": count() - before}
