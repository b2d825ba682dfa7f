"""Three nodes with all features turned on, their backup and their mirror, and the comparison of all sides at a rest."""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import urllib.request
from collections.abc import Callable
from pathlib import Path

from confluent_kafka.admin import AdminClient
from game import PASSWORD, Game
from harness.bucket import CountingBucket
from harness.commands import SMALL, attempt, cluster, ottla
from harness.lake import LakeProcess
from harness.seaweed import DIRECT
from load import SCHEMA_ID, Applications
from reader import (
    QUEUE,
    Partitions,
    TopicState,
    client,
    read_keys,
    read_schema,
    read_topics,
    record_difference,
    table,
    work,
)
from sign_on import Person
from tables import LAKE_TOPICS, LAKE_URL, table_difference
from webhooks import Webhooks

from harness import LIMIT_SECONDS, Node, free_addresses, ottla_binary, until

# Short enough that restore points expire in the shortest run.
RETENTION_SECONDS = 30
DELETING = "-c cleanup.policy=delete"
TOPICS = {
    "orders": f"-p 3 {DELETING}",
    # The nodes' default compacts this one.
    "table": "-p 2 -c max.compaction.lag.ms=2000",
    "transfers": f"-p 2 -r 2 -c min.insync.replicas=1 {DELETING}",
    "logs": f"-p 1 {DELETING} -c remote.storage.enable=true -c local.retention.ms=1000 -c segment.bytes=1048576",
    "payments": f"-p 1 {DELETING} -c confluent.value.schema.validation=true",
    "refunds": f"-p 1 {DELETING}",
    "jobs": f"-p 1 {DELETING}",
    # The nodes create this one.
    "scores": "",
}
# Each node applies this at each start.
DECLARED = """
topics:
  scores: {partitions: 3, config: {cleanup.policy: delete}}
users:
  game: {}
acls:
  - {user: game, allow: [read, write], topic: scores}
  - {user: game, allow: read, group: leaderboard}
  - {members: ops, allow: read, topic: orders}
quotas:
  - {client-id: '<default>', limits: {consumer_byte_rate: 2MB}}
"""
JOBS = [b"job %d" % number for number in range(10)]
OPEN_JOBS = [JOBS[3], JOBS[6], JOBS[-1]]
QUICK = SMALL | {"log.cleaner.backoff.ms": 500, "log.retention.check.interval.ms": 500, "group.initial.rebalance.delay.ms": 0}
QUICK |= {"group.share.heartbeat.interval.ms": 500, "group.share.min.heartbeat.interval.ms": 500}
# The nodes, the commands and librdkafka use the listener PLAINTEXT. kafkajs uses the listener SASL_SSL.
SECURITY = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
    "ottla.http.anonymous.enable": "true",
    "sasl.enabled.mechanisms": "SCRAM-SHA-512,OAUTHBEARER",
    "ssl.keystore.type": "PEM",
}


class Mirror(Node):
    def __init__(self, folder: Path, words: str) -> None:
        super().__init__(folder)
        self.words = words

    def command(self) -> list[str]:
        return [ottla_binary(), "mirror", *self.words.split()]


class Life:
    def __init__(self, folder: Path, seed: int, ending: contextlib.ExitStack) -> None:
        self.folder = folder
        self.bucket = CountingBucket()
        os.environ.update(self.bucket.keys)
        self.url = "s3://bucket/backup"
        self.faults: list[str] = []
        self.act = "the start"
        # The records that the source has deleted.
        self.removed: dict[str, Partitions] = {}
        features: dict[str, object] = {"ottla.tier.url": "s3://bucket/tier", "ottla.backup.url": self.url, "ottla.backup.interval.ms": 1000}
        features |= {"ottla.backup.retention.ms": RETENTION_SECONDS * 1000, "ottla.balance": "on", "log.cleanup.policy": "compact"}
        self.target = ending.enter_context(self.single("target").start())
        ottla(f"cert dev {folder}/tls")
        features |= SECURITY | {"ssl.keystore.location": folder / "tls/server.pem"}
        (folder / "kafka.yaml").write_text(DECLARED)
        features["ottla.apply.file"] = folder / "kafka.yaml"
        self.person = Person(folder)
        self.secured_addresses: list[str] = []
        self.nodes, self.address = ending.enter_context(cluster(folder / "source", QUICK | features, self.adapt))
        self.sides = f"--from {self.address} --to {self.target.address}"
        self.mirror = ending.enter_context(Mirror(folder / "mirror", f"{self.sides} .* --group .*"))
        self.admin = AdminClient(client(self.address))
        self.applications = Applications(self.address, seed)
        self.set_up()
        self.next_point()
        # Earlier restore points may be older than the topics.
        self.first_whole_point = max(self.points())
        self.person.log_in(http(self.nodes[0]), ",".join(self.secured_addresses), folder / "tls/ca.pem")
        self.game = ending.enter_context(Game(folder / "game", ",".join(self.secured_addresses), folder / "tls/ca.pem"))
        self.applications.game = self.game
        self.mirror.launch()
        self.lake_words = f"{' '.join(LAKE_TOPICS)} table payments --to {LAKE_URL} -b {self.address}"
        self.succeeds(f"lake {self.lake_words} --exit")
        self.lake = ending.enter_context(LakeProcess(folder / "lake", f"{self.lake_words} --every 2s").launch())
        self.webhooks = ending.enter_context(Webhooks(folder / "push", self.address).launch())

    def adapt(self, node: Node) -> None:
        """Gives a node of the source a listener with logins, a rack, and as many data directories as its id says."""
        node_id = int(str(node.settings["node.id"]))
        self.secured_addresses += free_addresses(1)
        node.settings["listeners"] = f"{node.settings['listeners']},SASL_SSL://{self.secured_addresses[-1]}"
        node.settings |= self.person.settings(http(node))
        node.variables["PASSWORD_GAME"] = PASSWORD
        node.settings["broker.rack"] = f"zone-{node_id}"
        node.settings["log.dirs"] = ",".join(f"{node.folder}/data/{number}" for number in range(node_id))

    def single(self, name: str) -> Node:
        """A cluster of one node that has Kafka's defaults, and a tier."""
        own = {"ottla.tier.url": self.folder / name / "tier", "ottla.http.listen": free_addresses(1)[0]}
        return Node(self.folder / name, QUICK | own)

    def set_up(self) -> None:
        schema = json.dumps({"schema": '"long"'}).encode()
        request = urllib.request.Request(f"http://{http(self.nodes[0])}/subjects/payments-value/versions", schema, {"Content-Type": "application/json"})
        until("the schema is registered", lambda: json.load(DIRECT.open(request, timeout=LIMIT_SECONDS))["id"] == SCHEMA_ID)
        for name, flags in TOPICS.items():
            if flags:
                self.command(f"topic create {name} {flags}")
        self.command(f"config set share.auto.offset.reset=earliest --group {QUEUE}")
        for _ in range(25):
            self.applications.send("logs", None, self.applications.dice.randbytes(100_000))
        for job in JOBS:
            self.applications.send("jobs", None, job)
        assert work(self.address, "jobs", JOBS[-1], lambda job: job not in OPEN_JOBS) == JOBS

    def command(self, words: str, text: str = "") -> str:
        return ottla(f"{words} -b {self.address}", text)

    def expect(self, is_right: object, fault: str) -> None:
        if not is_right:
            self.faults.append(f"{self.act}: {fault}")
            print(f"FAULT after {self.faults[-1]}", flush=True)

    def expect_soon(self, who: str, difference: Callable[[], str]) -> None:
        with contextlib.suppress(TimeoutError):
            until(f"{who} agrees with the ledger", lambda: not difference())
        found = difference()
        self.expect(not found, f"{who}: {found}")

    def succeeds(self, words: str) -> bool:
        done = attempt(words)
        self.expect(done.returncode == 0, f"`ottla {words}` exits with {done.returncode}: {done.stdout[-600:]}{done.stderr[-600:]}")
        return done.returncode == 0

    def points(self) -> list[int]:
        return [int(Path(name).name) for name in self.bucket.objects("backup/points/")]

    def next_point(self) -> None:
        """Waits for a point that was begun after this call."""
        last = max(self.points(), default=0)
        until("two more points", lambda: max(self.points(), default=0) >= last + 2)

    def is_healthy(self) -> bool:
        return attempt(f"cluster health -b {self.address}").returncode == 0

    def until_healthy(self) -> None:
        try:
            until("health is green", self.is_healthy)
        except TimeoutError as error:
            health = attempt(f"cluster health -b {self.address}")
            raise TimeoutError(f"after {self.act}, {error}:\n{health.stdout}{health.stderr}") from None

    def until_in_sync(self) -> None:
        def is_in_sync() -> bool:
            topics = self.admin.list_topics(timeout=LIMIT_SECONDS).topics.values()
            return all(len(one.isrs) == len(one.replicas) for topic in topics for one in topic.partitions.values())

        until("all replicas are in sync", is_in_sync)

    def rest(self) -> None:
        """Compares the ledger with the cluster, and the cluster with both kinds of restore and with the mirror's target."""
        self.until_healthy()
        source = read_topics(self.address, TOPICS)
        for failure in self.applications.failures:
            self.expect(False, failure)
        self.applications.failures.clear()
        for name in TOPICS:
            difference = record_difference(self.applications.ledger[name], source[name].records, is_compacted=name == "table")
            self.expect(not difference, f"{name} is not as the ledger says: {difference}")
        expected = {place: record[2] for place, record in table(source["table"].records).items()}
        for node in self.nodes:
            self.expect(read_keys(http(node), "table") == expected, f"the keys at {http(node)} are not those of the topic")
        ledger = self.applications.ledger
        self.expect_soon("the consumer of kafkajs", lambda: self.game.difference(ledger["scores"]))
        self.expect_soon("the receiver of the webhooks", lambda: self.webhooks.difference(ledger["transfers"]))
        for name in LAKE_TOPICS:
            self.expect_soon("the lake", lambda name=name: table_difference(name, ledger[name], self.removed.get(name, {})))
        self.succeeds(f"lake {self.lake_words} --exit")
        difference = self.person.difference([http(node) for node in self.nodes], sum(map(len, source["orders"].records.values())))
        self.expect(not difference, f"the member of a group: {difference}")
        (self.folder / "export.yaml").write_text(self.command("apply --export"))
        for name in ("kafka", "export"):
            self.succeeds(f"apply {self.folder}/{name}.yaml --dry-run --exit-code -b {self.address}")
        with self.single("cluster") as node:
            if self.succeeds(f"backup restore {self.url} --data {node.folder}/data"):
                self.compare("the restored cluster", source, node.start())
                self.compare_queue("the restored cluster", node)
        with self.single("topics").start() as node:
            for name in ["_schemas", *TOPICS]:
                self.succeeds(f"backup restore {self.url} --topic {name} -b {node.address}")
            self.compare("the restored topics", source, node)
            self.compare_queue("the restored topics", node)
        for name in ("cluster", "topics"):
            shutil.rmtree(self.folder / name, ignore_errors=True)
        self.mirror.stop()
        self.succeeds(f"mirror {self.sides} .* --group .* --exit")
        self.compare("the mirror's target", source, self.target, self.removed)
        self.succeeds(f"mirror verify {self.sides} .* --group .*")
        self.mirror.launch()

    def compare(self, side: str, source: dict[str, TopicState], node: Node, older: dict[str, Partitions] | None = None) -> None:
        copies = read_topics(node.address, TOPICS)
        self.expect(copies.keys() == source.keys(), f"{side}: the topics are {sorted(copies)}")
        for name, copy in copies.items():
            original = source[name]
            difference = record_difference(original.records, copy.records, is_compacted=name == "table", older=(older or {}).get(name))
            self.expect(not difference, f"{side}: {name}: {difference}")
            self.expect(copy.partitions == original.partitions, f"{side}: {name} has {copy.partitions} partitions")
            self.expect(copy.settings == original.settings, f"{side}: {name} has {dict(copy.settings.items() - original.settings.items())}")
            # In a target with older records, a group that is behind the source's log start has more to read.
            places = {index: record for index, record in original.next_records.items() if copy.next_records.get(index) != record}
            behind = [index for index in places if copy.next_records.get(index) in (older or {}).get(name, {}).get(index, [])]
            self.expect(places.keys() <= set(behind), f"{side}: the group of {name} goes on at other records in the partitions {sorted(places)}")
        schemas = []
        until("the registry answers", lambda: schemas.append(read_schema(http(node), SCHEMA_ID)) is None)
        self.expect(schemas[-1] == '"long"', f"{side}: schema {SCHEMA_ID} is {schemas[-1]}")

    def compare_queue(self, side: str, node: Node) -> None:
        """This finishes the jobs."""
        jobs = work(node.address, "jobs", JOBS[-1], lambda _: True)
        self.expect(jobs == OPEN_JOBS, f"{side}: the queue runs {jobs} instead of {OPEN_JOBS}")


def http(node: Node) -> str:
    return str(node.settings["ottla.http.listen"])
