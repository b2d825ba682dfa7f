"""The measured brokers and clusters, of Ottla and of Apache Kafka."""
import shutil
import time

import harness
import machine
from harness import raw

KAFKA_VERSION = "4.4.0"
NODES = 3
REPLICAS = [("min.insync.replicas", "2")]
# Kafka's defaults need three brokers.
ALONE = {"offsets.topic.replication.factor": 1, "transaction.state.log.replication.factor": 1, "transaction.state.log.min.isr": 1,
         "share.coordinator.state.topic.replication.factor": 1, "share.coordinator.state.topic.min.isr": 1}


class Broker(harness.Node):
    """One broker on a fixed port, so that a measurement can connect during its start."""

    # Users do not run a node with this flag.
    ends_with_parent = False

    def __init__(self, folder, port, binary, settings):
        super().__init__(folder, {"listeners": f"PLAINTEXT://127.0.0.1:{port}", **settings}, binary=binary)
        self.port, self.addresses = port, {"PLAINTEXT": f"127.0.0.1:{port}"}

    def start(self):
        self.launch().connect().close()
        return self

    def connect(self, limit=300.0):
        try:
            sock = raw.connect(self.port, limit, self.alive, pause=0.005)
        except RuntimeError as error:
            raise RuntimeError(f"{error}; its log ends with: {''.join(self.log[-3:])}") from error
        raw.call(sock, 18, 0, b"")
        return sock

    def remove(self):
        self.kill()
        shutil.rmtree(self.folder, ignore_errors=True)

    def held(self):
        return machine.status(self.pid)


class Kafka(Broker, harness.KafkaNode):
    def __init__(self, folder, port, libs, settings):
        super().__init__(folder, port, libs, settings or {**voter(port, [port]), **ALONE})


def voter(port, ports):
    """Settings of one node of a cluster. Both programs get the same ones."""
    brokers, controllers = ([f"127.0.0.1:{one + offset}" for one in ports] for offset in (0, 1))
    return {**harness.voter_settings(ports.index(port), brokers, controllers), "advertised.listeners": f"PLAINTEXT://127.0.0.1:{port}",
            "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT"}


class Cluster:
    """Three nodes that can be measured like one broker."""

    def __init__(self, nodes):
        self.nodes = nodes

    def start(self):
        for node in self.nodes:
            node.launch()
        for node in self.nodes:
            node.connect().close()
        self.wait_until_ready()
        return self

    def wait_until_ready(self, limit=120):
        """Waits until a topic with three replicas can be created."""
        begin = time.monotonic()
        while True:
            with self.nodes[0].connect() as sock:
                code = raw.create_topic(sock, "ready", 1, REPLICAS, replicas=NODES)
            if code in (0, 36):
                return
            if time.monotonic() - begin > limit:
                raise RuntimeError(f"cannot create a topic with {NODES} replicas: error {code}")
            time.sleep(0.2)

    @property
    def pids(self):
        return [node.pid for node in self.nodes]

    @property
    def addresses(self):
        return ",".join(node.address for node in self.nodes)

    def topic(self, name, partitions):
        """Creates a topic and waits until all leaders accept records. Returns the leader of the first partition."""
        with self.nodes[0].connect() as sock:
            code = raw.create_topic(sock, name, partitions, REPLICAS, replicas=NODES)
            if code:
                raise RuntimeError(f"cannot create topic {name}: error {code}")
        begin = time.monotonic()
        while True:
            led = {}
            for node in self.nodes:
                with node.connect() as sock:
                    led |= {index: node for index in range(partitions) if raw.produce(sock, name, (index,)) == 0}
            if len(led) == partitions:
                return led[0]
            if time.monotonic() - begin > 60:
                raise RuntimeError(f"topic {name}: only the leaders of {sorted(led)} accept records")
            time.sleep(0.1)

    def count(self, name, partitions):
        """The number of records in a topic, with each partition counted at its leader."""
        found = {}
        for node in self.nodes:
            with node.connect() as sock:
                for index in range(partitions):
                    offset = raw.end_offset(sock, name, index)
                    found |= {} if offset is None else {index: offset}
        return sum(found.values()) if len(found) == partitions else None

    def drop(self, name):
        with self.nodes[0].connect() as sock:
            raw.delete_topic(sock, name)

    def remove(self):
        for node in self.nodes:
            node.remove()
