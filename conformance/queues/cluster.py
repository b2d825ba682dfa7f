"""Nodes of Ottla and of Apache Kafka that form one cluster."""

import pathlib
import shutil
import sys
import tempfile
from collections.abc import Sequence
from typing import Self

from confluent_kafka.admin import AdminClient
from queues import until

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "harness/python"))
from harness import (
    CLUSTER_ID,
    KafkaNode,
    Node,
    free_addresses,
    kafka_jars,
    voter_settings,
)

KAFKA_VERSION = "4.4.0"


class Cluster:
    """Each node is a broker and a voter, and runs `Ottla` or `Kafka`. Leaving the `with` block kills them."""

    def __init__(self, software: Sequence[str]) -> None:
        self.folder, count = pathlib.Path(tempfile.mkdtemp(prefix="ottla-queues-")), len(software)
        free = free_addresses(2 * count)
        self.bootstrap = ",".join(free[:count])
        self.admin = AdminClient({"bootstrap.servers": self.bootstrap, "log_level": 0})
        shared: dict[str, object] = {
            "broker.heartbeat.interval.ms": 1000,
            "default.replication.factor": count,
            "min.insync.replicas": min(count, 2),
            "share.coordinator.state.topic.min.isr": min(count, 2),
        }
        for topic in ("offsets.topic", "share.coordinator.state.topic"):
            shared |= {f"{topic}.num.partitions": 3, f"{topic}.replication.factor": count}
        self.settings = [voter_settings(at, free[:count], free[count:]) | shared for at in range(count)]
        self.nodes = [self.node(at, name) for at, name in enumerate(software)]

    def node(self, at: int, software: str) -> Node:
        folder, settings = self.folder / str(at + 1), self.settings[at]
        if software == "Kafka":
            return KafkaNode(folder, settings, binary=kafka_jars("server", KAFKA_VERSION))
        return Node(folder, settings, variables={"CLUSTER_ID": CLUSTER_ID})

    def settle(self) -> None:
        """Starts the nodes that do not run, and waits until all replicas are in sync."""
        for node in self.nodes:
            if not node.alive():
                node.launch()

        def is_whole() -> bool:
            for node in self.nodes:
                assert node.alive(), "a node ended: " + "".join(node.log[-3:])
            cluster = self.admin.list_topics(timeout=5)
            partitions = [one for topic in cluster.topics.values() for one in topic.partitions.values()]
            return len(cluster.brokers) == len(self.nodes) and all(len(one.isrs) == len(one.replicas) for one in partitions)

        until("all replicas are in sync", is_whole)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        for node in self.nodes:
            node.kill()
        if failure:
            print(f"the logs and the data are in {self.folder}", file=sys.stderr)
        else:
            shutil.rmtree(self.folder)
