"""Measures how long a producer waits when the leader of its partition is killed.

The producer sends one record after the other with acks=all. After an error it looks for the leader again, at once and every five
milliseconds, so that the cluster is measured and not the pauses of a client.
"""
from __future__ import annotations

import socket
import threading
import time

import brokers
from harness import raw
from run import Bench

PARTITIONS = 6
PAUSE_S = 0.005
# An answer of the killed leader has arrived after this time.
ANSWERED_S = 0.05
LIMIT_S = 60.0


class Producer(threading.Thread):
    """Sends until `ended` is set, and keeps the time of each acknowledgement."""

    def __init__(self, ports: list[int], topic: str, partition: int) -> None:
        super().__init__(daemon=True)
        self.ports, self.topic, self.partition = ports, topic, partition
        self.acknowledged: list[float] = []
        self.ended = threading.Event()

    def run(self) -> None:
        leader = None
        while not self.ended.is_set():
            try:
                leader = leader or self.connect_to_leader()
                if raw.produce(leader, self.topic, (self.partition,)):
                    raise ConnectionError("this node does not lead the partition")
                self.acknowledged.append(time.monotonic())
            except OSError:
                if leader:
                    leader.close()
                leader = None
                time.sleep(PAUSE_S)

    def connect_to_leader(self) -> socket.socket:
        for port in self.ports:
            try:
                with connect(port) as node:
                    leader, _ = raw.leaders(node, self.topic).get(self.partition, (-1, 0))
            except OSError:
                continue
            if leader > 0:
                return connect(self.ports[leader - 1])
        raise ConnectionError("no node knows a leader")

    def wait_for_record(self, after: float) -> None:
        """Waits until a record is acknowledged after this time."""
        while not self.acknowledged or self.acknowledged[-1] <= after:
            if time.monotonic() - after > LIMIT_S:
                raise RuntimeError(f"no record was acknowledged for {LIMIT_S:.0f} s")
            time.sleep(PAUSE_S)


def connect(port: int) -> socket.socket:
    sock = socket.create_connection(("127.0.0.1", port), timeout=LIMIT_S)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return sock


def kill(bench: Bench, cluster: brokers.Cluster, leads_quorum: bool) -> dict[str, float]:
    """Kills the leader of a partition that also leads the quorum, or one that does not. Returns the producer's longest gap."""
    topic = bench.topic("killed")
    cluster.topic(topic, PARTITIONS)
    wait_until_in_sync(cluster, topic)
    with cluster.nodes[0].connect() as sock:
        quorum, led = raw.quorum_leader(sock), raw.leaders(sock, topic)
    partition, victim = next((index, leader) for index, (leader, _) in led.items() if (leader == quorum) == leads_quorum)
    producer = Producer([node.port for node in cluster.nodes], topic, partition)
    producer.start()
    try:
        producer.wait_for_record(time.monotonic())
        time.sleep(1)
        killed = time.monotonic()
        cluster.nodes[victim - 1].kill()
        producer.wait_for_record(killed + ANSWERED_S)
        time.sleep(2)
    finally:
        producer.ended.set()
        cluster.nodes[victim - 1].kill()
        cluster.nodes[victim - 1].launch().connect().close()
    producer.join(LIMIT_S)
    wait_until_in_sync(cluster, topic)
    cluster.drop(topic)
    times = producer.acknowledged
    return {"gap_s": max(later - earlier for earlier, later in zip(times, times[1:])), "records": len(times)}


def wait_until_in_sync(cluster: brokers.Cluster, topic: str) -> None:
    begin = time.monotonic()
    while True:
        with cluster.nodes[0].connect() as sock:
            found = raw.leaders(sock, topic)
        if len(found) == PARTITIONS and all(in_sync == len(cluster.nodes) for _, in_sync in found.values()):
            return
        if time.monotonic() - begin > LIMIT_S:
            raise RuntimeError(f"the replicas of {topic} are not in sync after {LIMIT_S:.0f} s")
        time.sleep(0.1)
