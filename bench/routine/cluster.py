"""The nodes of one side behind limited links, and the state of their partitions."""

from __future__ import annotations

import contextlib
import itertools
import subprocess
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from confluent_kafka.admin import AdminClient, NewTopic, PartitionMetadata
from figures import Side
from harness.links import SlowLinks
from waiting import wait_until

from harness import LIMIT_SECONDS, KafkaNode, Node, free_addresses, voter_settings

VOTERS = 3
NODES_MAX = 4
# Short pauses between retries, so that the waits are those of the cluster and not those of librdkafka.
CLIENT = {"log_level": 0, "reconnect.backoff.ms": 50, "reconnect.backoff.max.ms": 250, "retry.backoff.max.ms": 250}
# Without a quorum, Kafka's last node waits five minutes for a controlled shutdown. It is killed after this time instead.
KAFKA_LAST_STOP_SECONDS = 3


class Cluster:
    """The first nodes are brokers and voters, and the others are brokers. A node runs from its `start` on."""

    def __init__(
        self, side: Side, folder: Path, settings: Mapping[str, object], links: SlowLinks | None, ending: contextlib.ExitStack, voters: int = VOTERS
    ) -> None:
        self.is_kafka = side.jars is not None
        self.nodes: dict[int, Node] = {}
        self.running: set[int] = set()
        brokers = free_addresses(NODES_MAX)
        controllers = free_addresses(voters)
        advertised = [links.before(broker) if links else broker for broker in brokers]
        self.addresses = dict(enumerate(advertised, 1))
        self.controller_addresses = dict(enumerate(controllers, 1))
        for at in range(NODES_MAX):
            own = voter_settings(min(at, voters - 1), brokers, controllers) | {"advertised.listeners": f"PLAINTEXT://{advertised[at]}"}
            if at >= voters:
                own |= {"node.id": at + 1, "process.roles": "broker", "listeners": f"PLAINTEXT://{brokers[at]}"}
            home = folder / str(at + 1)
            node = KafkaNode(home, own, binary=side.jars) if self.is_kafka else Node(home, own, binary=side.binary)
            self.nodes[at + 1] = ending.enter_context(node)
            self.configure(at + 1, settings)
        self.bootstrap = ",".join(advertised[:voters])
        self.client = CLIENT | {"bootstrap.servers": self.bootstrap}
        self.admin = AdminClient(self.client)

    def configure(self, node: int, settings: Mapping[str, object]) -> None:
        """Changes settings for the node's next start. Kafka then formats the directories that are new."""
        self.nodes[node].settings |= {key: value for key, value in settings.items() if not (self.is_kafka and key.startswith("ottla."))}
        (self.nodes[node].folder / "server.properties").unlink(missing_ok=True)

    def launch(self, *nodes: int) -> None:
        with ThreadPoolExecutor() as threads:
            list(threads.map(lambda node: self.nodes[node].prepare(), nodes))
        # A node ends with the thread that has started it.
        for node in nodes:
            self.nodes[node].launch()
        self.running.update(nodes)

    def start(self, *nodes: int) -> None:
        self.launch(*nodes)
        wait_until(f"the brokers are {sorted(self.running)}", lambda: self.brokers() == self.running)

    def stop(self, node: int) -> None:
        """A clean shutdown."""
        self.running.remove(node)
        process = self.nodes[node].process
        assert process, "only a node that was started can stop"
        process.terminate()
        if self.is_kafka and not self.running:
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(KAFKA_LAST_STOP_SECONDS)
            self.nodes[node].kill()
        elif process.wait(LIMIT_SECONDS) != 0 and not self.is_kafka:
            raise RuntimeError(f"node {node} ended its clean shutdown with the exit code {process.returncode}")

    def kill(self, node: int) -> None:
        self.running.remove(node)
        self.nodes[node].kill()

    def create(self, topic: str, replicas: list[list[int]], settings: Mapping[str, object] | None = None) -> None:
        config = {key: str(value) for key, value in (settings or {}).items()}
        new = NewTopic(topic, len(replicas), replica_assignment=replicas, config=config)
        self.admin.create_topics([new], request_timeout=LIMIT_SECONDS, operation_timeout=LIMIT_SECONDS)[topic].result()
        wait_until(f"the topic {topic} exists", lambda: (topic, 0) in self.partitions())

    def spread(self) -> list[list[int]]:
        """Three replicas for each partition, with equal shares for the running nodes. Three nodes keep equal shares if one is down."""
        nodes = sorted(self.running)
        if len(nodes) == 3:
            return [list(order) for order in itertools.permutations(nodes)]
        return [(nodes[at:] + nodes[:at])[:3] for at in range(len(nodes))]

    def brokers(self) -> set[int]:
        self.check_processes()
        return set(self.admin.list_topics(timeout=2).brokers)

    def partitions(self) -> dict[tuple[str, int], PartitionMetadata]:
        self.check_processes()
        topics = self.admin.list_topics(timeout=2).topics
        return {(name, index): partition for name, topic in topics.items() for index, partition in topic.partitions.items()}

    def is_in_sync(self) -> bool:
        partitions = self.partitions().values()
        return bool(partitions) and all(one.leader in self.running and set(one.isrs) == set(one.replicas) for one in partitions)

    def wait_until_out(self, node: int) -> None:
        """Without this wait, the metadata from before a stop could pass for the node's return."""
        wait_until(f"node {node} has left each ISR", lambda: all(node not in one.isrs for one in self.partitions().values()))

    def check_processes(self) -> None:
        for node in self.running:
            if not self.nodes[node].alive():
                raise RuntimeError(f"node {node} has ended: {''.join(self.nodes[node].log[-3:]).strip()}")
