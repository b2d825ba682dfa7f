"""Cells for the time that real producers wait when a leader fails, and for failovers without a failure."""
from __future__ import annotations

import contextlib
import signal
import time
from collections.abc import Callable

import admin
import network
from brokers import Cluster, wait
from clients import RECORD_BYTES, Clients, Figures, Ticker

from harness import raw

CLIENTS = ("librdkafka", "java", "kafkajs")
# librdkafka asks for metadata at once only if it has a connection to another node. A silent leader gives it no cause to ask.
KILL_CLIENTS = (*CLIENTS, "librdkafka_all")
# An answer of the failed leader has arrived after this time.
ANSWERED_S = 0.1
# A broker that has just started again needs this long to be watched and followed like the others.
SETTLED_S = 3
# A little more than the longest request timeout, that of librdkafka.
GAP_LIMIT_S = 70
SHORT_SESSION = {"broker.session.timeout.ms": 2000, "broker.heartbeat.interval.ms": 500}


def kill_quorum_leader(clients: Clients, cluster: Cluster) -> Figures:
    return fail(clients, cluster, KILL_CLIENTS, lambda leader: cluster.nodes[leader - 1].send_signal(signal.SIGKILL), leads_quorum=True)


def kill_other_leader(clients: Clients, cluster: Cluster) -> Figures:
    return fail(clients, cluster, KILL_CLIENTS, lambda leader: cluster.nodes[leader - 1].send_signal(signal.SIGKILL))


def freeze(clients: Clients, cluster: Cluster) -> Figures:
    cluster.start()
    return fail(clients, cluster, CLIENTS, lambda leader: cluster.nodes[leader - 1].send_signal(signal.SIGSTOP))


def cut(clients: Clients, cluster: Cluster) -> Figures:
    cluster.start()
    return fail(clients, cluster, CLIENTS, network.unplug)


def fail(clients: Clients, cluster: Cluster, names: tuple[str, ...], hit: Callable[[int], None], leads_quorum: bool = False) -> Figures:
    """Hits the leader of a partition, by its id. Returns each client's longest gap, and the time until there is another leader."""
    topic = cluster.topic(6)
    with cluster.nodes[0].connect() as sock:
        quorum = raw.quorum_leader(sock)
    partition = next(index for index, one in cluster.partitions(topic).items() if (one.leader == quorum) == leads_quorum)
    with contextlib.ExitStack() as stack:
        tickers = {client: stack.enter_context(clients.ticker(cluster, topic, partition, client)) for client in names}
        time.sleep(SETTLED_S)
        # A short session may have ended while the clients started.
        leader = cluster.partitions(topic)[partition].leader
        if leader < 0:
            raise RuntimeError("the partition had no leader before the failure")
        witness = stack.enter_context(cluster.nodes[leader % len(cluster.nodes)].connect())
        failed = time.monotonic()
        hit(leader)
        # On a busy machine a cut takes a while, and the old leader still acknowledges records meanwhile.
        silent = time.monotonic()
        is_led = wait(lambda: admin.partitions(witness, topic)[partition].leader not in (leader, -1), GAP_LIMIT_S)
        found: Figures = {"leader_s": time.monotonic() - failed, "leader_s_is_cut": not is_led}
        wait(lambda: all(is_back(ticker, silent) for ticker in tickers.values()), failed + GAP_LIMIT_S - time.monotonic())
        time.sleep(1.5)
        for client, ticker in tickers.items():
            times = [at for at, _ in ticker.acknowledged]
            gaps = [later - earlier for earlier, later in zip(times, [*times[1:], time.monotonic()]) if later > failed]
            found |= {f"{client}_s": max(gaps), f"{client}_s_is_cut": max(gaps) == gaps[-1]}
    return found


def is_back(ticker: Ticker, silent: float) -> bool:
    return ticker.has_record_since(0) and ticker.acknowledged[-1][0] > silent + ANSWERED_S


def steady(clients: Clients, cluster: Cluster) -> Figures:
    """Adds a full load, and counts the changes of leaders since the cluster started. No node has failed so far."""
    clients.produce(cluster, cluster.topic(6), 6, clients.count(1_500_000), RECORD_BYTES)
    return {"leader_changes": sum(one.leader_epoch for one in cluster.partitions(cluster.WATCHED).values())}
