"""The measured nodes, of Ottla and of Apache Kafka, alone or as a cluster."""
from __future__ import annotations

import contextlib
import itertools
import pathlib
import shutil
import socket
import time
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

import admin
import machine

import harness
from harness import raw

# The ports of a node, counted from its first.
CONTROLLER, TLS, LOGIN, HTTP, PORTS = 1, 2, 3, 4, 5
USER, PASSWORD = "ann", "measure"
# Kafka's defaults need three brokers.
ALONE = {"offsets.topic.replication.factor": 1, "transaction.state.log.replication.factor": 1, "transaction.state.log.min.isr": 1,
         "share.coordinator.state.topic.replication.factor": 1, "share.coordinator.state.topic.min.isr": 1}
# With the default of a minute, the files of one sample would be removed during another.
PROMPT_REMOVAL = {"log.segment.delete.delay.ms": 100}
TOPIC_NUMBERS = itertools.count(1)


def wait(is_reached: Callable[[], object], limit_s: float = float("inf")) -> bool:
    """False if the time is over first. Without a limit, that of the sample holds."""
    end = time.monotonic() + limit_s
    while not is_reached():
        if time.monotonic() > end:
            return False
        time.sleep(0.05)
    return True


class Place(NamedTuple):
    """A node's first port and its host, and the words that put a command there."""

    port: int
    host: str = "127.0.0.1"
    entry: Sequence[str] = ()

    def address(self, offset: int = 0) -> str:
        return f"{self.host}:{self.port + offset}"


class Broker(harness.Node):
    """One node on a fixed port, so that a measurement can connect during its start."""

    # Users do not run a node with this flag.
    ends_with_parent = False

    def __init__(self, folder: pathlib.Path, place: Place, binary: pathlib.Path, settings: Mapping[str, object]) -> None:
        super().__init__(folder, settings, binary=binary)
        self.place, self.port, self.addresses = place, place.port, {"PLAINTEXT": place.address()}

    def command(self) -> list[str]:
        return [*self.place.entry, *super().command()]

    def connect(self) -> socket.socket:
        try:
            sock: socket.socket = raw.connect(self.port, alive=self.alive, pause=0.02, host=self.place.host)
        except RuntimeError as error:
            raise RuntimeError(f"{error}; its log ends with: {''.join(self.log[-3:])}") from error
        return sock

    def send_signal(self, number: int) -> None:
        if self.process:
            self.process.send_signal(number)

    def folders(self, topic: str) -> list[pathlib.Path]:
        """The folders of a topic's partitions, also those that are being moved or removed."""
        return list(self.folder.glob(f"data*/{topic}-*"))

    def holds(self, topic: str) -> bool:
        return bool(self.folders(topic)) or self.is_freeing(topic)

    def is_freeing(self, topic: str) -> bool:
        """A node may keep a removed file open, and free it in steps."""
        links = []
        for descriptor in pathlib.Path(f"/proc/{self.pid}/fd").iterdir():
            with contextlib.suppress(FileNotFoundError):
                links.append(str(descriptor.readlink()))
        return any(f"/{topic}-" in link and link.endswith("(deleted)") for link in links)

    def files(self, topic: str) -> list[pathlib.Path]:
        return [path for folder in self.folders(topic) for path in folder.glob("*")]


class Kafka(Broker, harness.KafkaNode):
    pass


def voter(place: Place, places: list[Place]) -> dict[str, object]:
    """Settings of one node of a cluster. Both programs get the same ones."""
    brokers, controllers = ([one.address(offset) for one in places] for offset in (0, CONTROLLER))
    return {**harness.voter_settings(places.index(place), brokers, controllers), **(ALONE if len(places) == 1 else {}),
            "advertised.listeners": f"PLAINTEXT://{place.address()}",
            "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT"}


def secured(port: int, certificates: pathlib.Path) -> dict[str, object]:
    """Settings that add a listener with TLS and one with logins."""
    clients = f"PLAINTEXT://127.0.0.1:{port},SSL://127.0.0.1:{port + TLS},LOGIN://127.0.0.1:{port + LOGIN}"
    users = f'org.apache.kafka.common.security.plain.PlainLoginModule required user_{USER}="{PASSWORD}";'
    return {"listeners": f"{clients},CONTROLLER://127.0.0.1:{port + CONTROLLER}", "advertised.listeners": clients,
            "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,LOGIN:SASL_PLAINTEXT",
            "sasl.enabled.mechanisms": "PLAIN", "listener.name.login.plain.sasl.jaas.config": users,
            "ssl.keystore.type": "PEM", "ssl.keystore.location": certificates / "server.pem"}


class Cluster:
    """One node or three. A topic has a replica on each, and lasts until the end of its sample."""

    # This topic lasts as long as the cluster.
    WATCHED, WATCHED_PARTITIONS = "watched", 6

    def __init__(self, nodes: list[Broker]) -> None:
        self.nodes = nodes
        self.topics: list[str] = []
        self.topic_settings: dict[str, str] = {}

    @property
    def addresses(self) -> str:
        return ",".join(node.address for node in self.nodes)

    def window(self) -> machine.Window:
        return machine.Window([node.pid for node in self.nodes])

    def memory_mib(self, key: str) -> float:
        return sum(machine.numbers(f"/proc/{node.pid}/status")[key] for node in self.nodes) / machine.MIB

    def start(self) -> None:
        """Also brings back nodes that a sample has killed, and waits until they are in sync."""
        stopped = [node for node in self.nodes if not node.alive()]
        # A node of Kafka gives up if the others take a minute to join it.
        for node in stopped:
            node.prepare()
        for node in stopped:
            node.launch()
        with self.nodes[0].connect() as sock:
            wait(lambda: self.partitions(self.WATCHED) or
                 raw.create_topic(sock, self.WATCHED, self.WATCHED_PARTITIONS, replicas=len(self.nodes)) == 0)
        for node in self.nodes:
            self.wait_until_in_sync(node)

    def wait_until_in_sync(self, node: Broker) -> None:
        with node.connect() as sock:
            wait(lambda: {one.in_sync for one in admin.partitions(sock, self.WATCHED).values()} == {len(self.nodes)})

    def partitions(self, topic: str) -> dict[int, admin.Partition]:
        with self.nodes[0].connect() as sock:
            return admin.partitions(sock, topic)

    def leader(self, topic: str) -> Broker:
        return self.nodes[self.partitions(topic)[0].leader - 1 if len(self.nodes) > 1 else 0]

    def topic_name(self) -> str:
        """A new name, for a topic that ends with the sample."""
        self.topics.append(f"t{next(TOPIC_NUMBERS)}")
        return self.topics[-1]

    def topic(self, partitions: int = 1, settings: Mapping[str, str] | None = None, replicas: int | None = None) -> str:
        """Creates an empty topic, and waits until its leaders serve it."""
        name, replicas = self.topic_name(), replicas or len(self.nodes)
        every = {**({"min.insync.replicas": "2"} if replicas > 1 else {}), **self.topic_settings, **(settings or {})}
        with self.nodes[0].connect() as sock:
            if code := raw.create_topic(sock, name, partitions, list(every.items()), replicas=replicas):
                raise RuntimeError(f"CreateTopics: error {code}")
        wait(lambda: self.count(name, partitions) is not None)
        return name

    def count(self, topic: str, partitions: int) -> int | None:
        """The number of records in a topic; `None` while a partition has no leader."""
        ends: dict[int, int] = {}
        for node in self.nodes:
            with node.connect() as sock:
                ends |= raw.end_offsets(sock, topic, partitions)
        return sum(ends.values()) if len(ends) == partitions else None

    def drop_topics(self) -> None:
        """Deletes the topics of the last sample, and waits until the nodes have freed their files."""
        topics, self.topics = self.topics, []
        for topic in topics:
            with self.nodes[0].connect() as sock:
                raw.delete_topic(sock, topic)
        wait(lambda: not any(node.holds(topic) for node in self.nodes for topic in topics))

    def remove(self) -> None:
        for node in self.nodes:
            node.kill()
        for node in self.nodes:
            with contextlib.suppress(FileNotFoundError):
                shutil.rmtree(node.folder)
