"""Measures how long a real producer waits when the leader of its partition is killed.

Each client runs with its defaults and sends 100 records a second to one partition. It prints a line for each acknowledgement.
"""
from __future__ import annotations

import functools
import subprocess
import sys
import threading
import time

import brokers
import exactly_once
from harness import raw
from run import ROOT, Bench

PARTITIONS = 6
# An answer of the killed leader has arrived after this time.
ANSWERED_S = 0.05
LIMIT_S = 60.0
# A broker that has just started again needs this long to be watched and followed like the others.
SETTLED_S = 3.0

LIBRDKAFKA = """
import sys, time, confluent_kafka
producer = confluent_kafka.Producer({"bootstrap.servers": sys.argv[1], "log_level": 0})
while True:
    producer.produce(sys.argv[2], bytes(100), partition=int(sys.argv[3]), on_delivery=lambda error, _: error or print(flush=True))
    due = time.monotonic() + 0.01
    while time.monotonic() < due:
        producer.poll(max(due - time.monotonic(), 0.001))
"""
KAFKAJS = """
const [brokers, topic, partition] = process.argv.slice(1)
const producer = new (require('kafkajs').Kafka)({ brokers: brokers.split(','), logLevel: 0 }).producer()
const send = () => producer.send({ topic, messages: [{ partition: Number(partition), value: Buffer.alloc(100) }] })
producer.connect().then(() => setInterval(() => send().then(() => console.log(), () => {}), 10))
"""


@functools.cache
def python_client() -> str:
    """Installs librdkafka's client for Python, in the version that the conformance checks use."""
    home = ROOT / "target/measure/python"
    pins = ROOT / "conformance/python/requirements.txt"
    subprocess.run([sys.executable, "-m", "venv", str(home)], check=True)
    subprocess.run([str(home / "bin/pip"), "install", "--quiet", "--constraint", str(pins), "confluent-kafka"], check=True)
    return str(home / "bin/python")


@functools.cache
def node_modules() -> str:
    folder = ROOT / "conformance/kafkajs"
    subprocess.run(["npm", "ci", "--silent", "--prefix", str(folder)], check=True)
    return str(folder / "node_modules")


class Producer:
    """A client in a process of its own, and the times of its acknowledgements."""

    def __init__(self, client: str, words: list[str]) -> None:
        if client == "java":
            command = exactly_once.java("tick")
        elif client == "kafkajs":
            command = ["env", f"NODE_PATH={node_modules()}", "node", "-e", KAFKAJS]
        else:
            command = [python_client(), "-c", LIBRDKAFKA]
        self.process = subprocess.Popen(command + words, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        self.acknowledged: list[float] = []
        threading.Thread(target=self.listen, daemon=True).start()

    def listen(self) -> None:
        for _ in self.process.stdout or ():
            self.acknowledged.append(time.monotonic())

    def wait_for_record(self, after: float) -> None:
        """Waits until a record is acknowledged after this time."""
        while not self.acknowledged or self.acknowledged[-1] <= after:
            if time.monotonic() - after > LIMIT_S:
                raise RuntimeError(f"no record was acknowledged for {LIMIT_S:.0f} s")
            time.sleep(0.02)

    def longest_gap(self, since: float) -> float:
        times = [at for at in self.acknowledged if at > since]
        return max(later - earlier for earlier, later in zip(times, times[1:]))


def kill(bench: Bench, cluster: brokers.Cluster, leads_quorum: bool) -> dict[str, float]:
    """Kills the leader of a partition that also leads the quorum, or one that does not. Returns each client's longest gap."""
    topic = bench.topic("killed")
    cluster.topic(topic, PARTITIONS)
    wait_until_in_sync(cluster, topic)
    with cluster.nodes[0].connect() as sock:
        quorum, led = raw.quorum_leader(sock), raw.leaders(sock, topic)
    partition, leader = next((index, leader) for index, (leader, _) in led.items() if (leader == quorum) == leads_quorum)
    victim = cluster.nodes[leader - 1]
    producers = {client: Producer(client, [cluster.addresses, topic, str(partition)]) for client in ("librdkafka", "java", "kafkajs")}
    try:
        for producer in producers.values():
            producer.wait_for_record(time.monotonic())
        time.sleep(SETTLED_S)
        failed = time.monotonic()
        victim.kill()
        for producer in producers.values():
            producer.wait_for_record(failed + ANSWERED_S)
        time.sleep(2)
    finally:
        for producer in producers.values():
            producer.process.kill()
            producer.process.wait()
        victim.kill()
        victim.launch().connect().close()
    wait_until_in_sync(cluster, topic)
    cluster.drop(topic)
    return {f"{client}_gap_s": producer.longest_gap(failed - 0.5) for client, producer in producers.items()}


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
