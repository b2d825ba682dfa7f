"""Tests tiered storage as real processes, with SeaweedFS (`weed` on the PATH) as the store. Needs confluent-kafka.

usage: python3 conformance/tier.py BINARY [--gigabytes N [--disk-mb N] [--seed N]] [--clients XTASK]

With --gigabytes it sends that much through three nodes with small disks instead, kills nodes, and compares every record. The
disks are tmpfs in a mount namespace. With --clients it runs the checks of kafkajs and franz-go on tiered topics.
"""

from __future__ import annotations

import argparse
import contextlib
import functools
import hashlib
import itertools
import json
import operator
import os
import random
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from confluent_kafka import (
    OFFSET_END,
    Consumer,
    KafkaException,
    Message,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    ConfigSource,
    NewTopic,
)

REPOSITORY = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(REPOSITORY / "harness" / "python"))

from harness.commands import (
    QUIET,
    SMALL,
    attempt,
    cluster,
    metric,
    offsets,
    ottla,
    page,
    records,
)

from harness import (
    LIMIT_SECONDS,
    STORE_SECRET,
    Node,
    SeaweedNode,
    folder_and_store,
    free_addresses,
    until,
)

TIER = SMALL | {"ottla.tier.url": "s3://bucket/tier"}
TIERED = "-c remote.storage.enable=true -c local.retention.ms=1000"
DOWNLOADED = "ottla_tier_downloaded_bytes_total"
LARGE_BYTES = 250_000


class Event(NamedTuple):
    partition: int
    offset: int
    key: str
    digest: str
    timestamp: int

    @staticmethod
    def of(message: Message) -> Event:
        digest = hashlib.sha256(message.value()).hexdigest()
        return Event(message.partition(), message.offset(), message.key().decode(), digest, message.timestamp()[1])


def everything(folder: Path, store: SeaweedNode) -> None:
    # On a busy machine a follower would leave the ISR at times.
    patient = {"group.initial.rebalance.delay.ms": 0, "ottla.replica.delay.max.ms": 0}
    with cluster(folder / "three", TIER | patient) as (nodes, address):
        ottla(f"topic create events -p 2 -c segment.bytes=1048576 {TIERED} -b {address}")
        ottla(f"topic create jobs shown -p 1 {TIERED} -b {address}")
        ottla(f"topic create moved -p 1 -r 1 -c min.insync.replicas=1 {TIERED} -b {address}")
        for topic in ("jobs", "shown", "moved"):
            ottla(f"produce {topic} -b {address}", "a\nb\nc\n")
        events, times = write_transactions(address), write_times(address)
        until_only_in_tier(address, "events", [1 + max(event.offset for event in events if event.partition == index) for index in range(2)])
        for topic in ("jobs", "shown", "moved"):
            until_only_in_tier(address, topic, [3])
        until_only_in_tier(address, "times", [len(times)])
        assert starts(address, "events", "earliest", 2) == [0, 0]
        clients_read(address, events)
        search_by_time(address, times)
        assert ottla(f"queue work jobs --exit -b {address} -- cat") == "abc"
        assert metric(DOWNLOADED, *nodes) >= len(events) * 10_000
        print("reads: transactions, searches by time and a queue come from the tier")
        console_reads(nodes[0])
        backup_is_whole(folder, address)
        deleted_topic_goes(store, address)
        stopped = new_replica(nodes, address)
        wrong_keys(stopped, address)
        stopped_store(store, address)
        assert not any(STORE_SECRET in line for node in nodes for line in node.log)


def until_only_in_tier(address: str, topic: str, ends: list[int]) -> None:
    until(f"{topic} is only in the tier", lambda: all(map(operator.ge, starts(address, topic, "earliest-local", len(ends)), ends)))


def starts(address: str, topic: str, place: str, partitions: int) -> list[int]:
    """Asks until all partitions answer."""
    answers: list[list[int]] = []
    until(f"{topic} has offsets", lambda: answers.append(offsets(address, topic, place)) or len(answers[-1]) == partitions)
    return answers[-1]


def write_transactions(address: str) -> list[Event]:
    """Every third transaction is aborted. The first of those spans segments."""
    dice, events = random.Random(1), []
    producer = Producer({"bootstrap.servers": address, "transactional.id": "events", "transaction.timeout.ms": 600_000, "log_level": 0})
    producer.init_transactions(LIMIT_SECONDS)
    for turn, count in enumerate([60, 240, 20, 20, 20, 60]):
        is_aborted = turn % 3 == 1
        producer.begin_transaction()
        for number in range(count):
            key = f"{'aborted' if is_aborted else 'kept'}-{turn}-{number}"
            producer.produce("events", dice.randbytes(5000).hex(), key, number % 2, lambda error, sent: events.append(error or Event.of(sent)))
        assert producer.flush(LIMIT_SECONDS) == 0
        (producer.abort_transaction if is_aborted else producer.commit_transaction)(LIMIT_SECONDS)
    assert all(isinstance(event, Event) for event in events), events
    return sorted(events)


@contextlib.contextmanager
def reader(address: str, isolation: str = "read_committed") -> Iterator[Consumer]:
    """An offset out of range is an error for it."""
    settings = {"group.id": "none", "enable.auto.commit": False, "auto.offset.reset": "error", "check.crcs": True, "fetch.queue.backoff.ms": 10}
    with contextlib.closing(Consumer({"bootstrap.servers": address, "isolation.level": isolation, "log_level": 0} | settings)) as consumer:
        yield consumer


def messages(consumer: Consumer, topic: str, partitions: int) -> Iterator[Message]:
    consumer.assign([TopicPartition(topic, index, 0) for index in range(partitions)])
    while True:
        message = consumer.poll(LIMIT_SECONDS)
        assert message is not None, f"no further record in {topic}"
        assert not message.error(), message.error()
        yield message


def clients_read(address: str, events: list[Event]) -> None:
    kept = [event for event in events if event.key.startswith("kept")]
    for isolation, expected in [("read_committed", kept), ("read_uncommitted", events)]:
        with reader(address, isolation) as consumer:
            assert sorted(map(Event.of, itertools.islice(messages(consumer, "events", 2), len(expected)))) == expected, isolation
    if not (REPOSITORY / "conformance/kafkajs/node_modules/kafkajs").exists():
        print("SKIPPED kafkajs on the tier: it is not installed")
        return
    line = ["node", REPOSITORY / "conformance/kafkajs/read.js", address, "events", str(len(kept))]
    printed = subprocess.check_output(line, text=True, timeout=2 * LIMIT_SECONDS)
    assert set(printed.splitlines()) == {" ".join(map(str, event[:4])) for event in kept}


def write_times(address: str) -> list[int]:
    """The times of three segments rise, but not in order."""
    dice, first = random.Random(1), int(time.time() * 1000) - 3_600_000
    times = [first + 10 * number + dice.randrange(200) for number in range(250)]
    ottla(f"topic create times -p 1 -c segment.bytes=1048576 {TIERED} -b {address}")
    ottla(f"produce times -i jsonl --keep-timestamp -b {address}", "".join(json.dumps({"timestamp": at, "value": "x" * 10_000}) + "\n" for at in times))
    return times


def search_by_time(address: str, times: list[int]) -> None:
    def is_answered(wanted: int) -> bool:
        # A store that pauses gives an error that clients retry.
        try:
            (found,) = consumer.offsets_for_times([TopicPartition("times", 0, wanted)], LIMIT_SECONDS)
        except KafkaException:
            return False
        assert found.error or found.offset == next((offset for offset, at in enumerate(times) if at >= wanted), OFFSET_END), (wanted, found)
        return not found.error

    with reader(address) as consumer:
        for wanted in [0, *times[::25], max(times), max(times) + 1]:
            until("a search is answered", functools.partial(is_answered, wanted))


def console_reads(node: Node) -> None:
    """The first fetch from the tier may be empty, which does not mean that the topic is."""
    files: list[str] = []
    until("the console answers", lambda: files.append(page(str(node.settings["ottla.http.listen"]), "/console/topics/shown/download?format=jsonl")) or files)
    assert sorted(json.loads(line)["value"] for line in files[0].splitlines()) == ["a", "b", "c"], files


def backup_is_whole(folder: Path, address: str) -> None:
    ottla(f"backup create s3://bucket/backup -b {address}")
    ottla(f"backup restore s3://bucket/backup --data {folder}/restored/data")
    with Node(folder / "restored", QUIET).start() as node:
        restored = records(node.address, "events")
        # Nobody has read this topic, so the backup has met an empty cache.
        assert ottla(f"consume moved -e -f %s -b {node.address}") == "abc"
    assert len(restored) == 160 and restored == records(address, "events")
    print("backup: a node without a tier has all records")


def describe(address: str, topic: str) -> dict:
    return json.loads(ottla(f"topic describe {topic} -o jsonl -b {address}"))


def deleted_topic_goes(store: SeaweedNode, address: str) -> None:
    def objects() -> dict[bool, set[str]]:
        """By whether they belong to the deleted topic."""
        names = {name for name in store.objects("tier") if name.endswith(".tier")}
        return {side: {name for name in names if (f"/{topic_id}/" in name) == side} for side in (True, False)}

    topic_id = describe(address, "events")["id"]
    before = objects()
    assert before[True] and before[False]
    ottla(f"topic delete events -b {address}")
    until("the objects of the deleted topic are gone", lambda: not objects()[True])
    assert objects()[False] >= before[False]
    print(f"deletion: the topic's {len(before[True])} objects go, and the others stay")


def new_replica(nodes: list[Node], address: str) -> Node:
    """Stops the first replica of `moved`, and returns it."""
    # With this retention the new replica would keep whatever it copied.
    ottla(f"topic alter moved -c local.retention.ms=3600000 -b {address}")
    (first,) = describe(address, "moved")["partitions"][0]["replicas"]
    old = nodes[first - 1]
    own = str(old.settings["listeners"]).removeprefix("PLAINTEXT://").split(",")[0]
    until("the leader knows the retention", lambda: "3600000" in ottla(f"kafka-configs --bootstrap-server {own} --describe --topic moved"))
    ottla(f"produce moved -b {address}", "d\n")
    (plan := old.folder / "plan.json").write_text(json.dumps({"partitions": [{"topic": "moved", "partition": 0, "replicas": [first, first % 3 + 1]}]}))
    ottla(f"kafka-reassign-partitions --bootstrap-server {address} --execute --reassignment-json-file {plan}")
    until("the new replica is in sync", lambda: len(describe(address, "moved")["partitions"][0]["isr"]) == 2)
    old.stop()
    until("the new replica leads", lambda: offsets(address, "moved", "latest") == [4])
    assert starts(address, "moved", "earliest-local", 1) == [3]
    assert ottla(f"consume moved -e -f %s -b {address}") == "abcd"
    print("new replica: it copies only the local record, and serves all")
    return old


def until_health_names(address: str, *words: str) -> None:
    def is_named() -> bool:
        done = attempt(f"cluster health -b {address}")
        return done.returncode == 1 and all(word in done.stdout for word in words)

    until(f"health names {words}", is_named)


def wrong_keys(node: Node, address: str) -> None:
    node.variables = {"AWS_SECRET_ACCESS_KEY": "wrong-secret"}
    node.start()
    ottla(f"produce jobs -b {address}", "d\n")
    until_health_names(address, "SignatureDoesNotMatch")
    print("wrong keys: health names them, and produce goes on")


def stopped_store(store: SeaweedNode, address: str) -> None:
    store.kill()
    ottla(f"topic alter moved -c local.retention.ms=1000 -b {address}")
    ottla(f"produce moved -b {address}", "e\n")
    until_health_names(address, "cannot connect")
    ottla(f"produce moved -b {address}", "f\n")
    assert ottla(f"consume moved -e --from 4 -f %s -b {address}") == "ef"
    print("stopped store: health names it, and produce and local reads go on")


@contextlib.contextmanager
def small_disk(folder: Path, mb: int) -> Iterator[None]:
    folder.mkdir(parents=True)
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={mb * 1_000_000}", "tmpfs", folder], check=True)
    try:
        yield
    finally:
        subprocess.run(["umount", folder], check=True)


class Killer:
    """Each step kills a node, or starts the dead one again."""

    def __init__(self, nodes: list[Node], dice: random.Random) -> None:
        self.nodes, self.dice, self.kills = nodes, dice, 0
        self.dead: Node | None = None

    def step(self) -> None:
        assert all(node.alive() for node in self.nodes if node is not self.dead), "a node has ended by itself"
        if self.dead:
            self.dead.start()
            self.dead = None
        else:
            self.dead = self.dice.choice(self.nodes)
            self.dead.kill()
            self.kills += 1


def small_disks(folder: Path, gigabytes: float, disk_mb: int, dice: random.Random) -> None:
    count, noise, partitions = int(gigabytes * 1e9 / LARGE_BYTES), dice.randbytes(2 * LARGE_BYTES), 6

    def value(number: int) -> bytes:
        return b"%016d" % number + noise[number % LARGE_BYTES :][: LARGE_BYTES - 16]

    with contextlib.ExitStack() as ending:
        for disk in (disks := [folder / f"small/{node}/data" for node in (1, 2, 3)]):
            ending.enter_context(small_disk(disk, disk_mb))
        nodes, address = ending.enter_context(cluster(folder / "small", TIER))
        sizes = f"-c segment.bytes={(segment := disk_mb * 1_000_000 // 32)} -c local.retention.bytes={segment}"
        ottla(f"topic create large -p {partitions} -c remote.storage.enable=true {sizes} -b {address}")
        killer, began, fullest, failures = Killer(nodes, dice), time.monotonic(), 0, []
        patient = {"enable.idempotence": True, "message.timeout.ms": 0, "queue.buffering.max.kbytes": 16_000, "log_level": 0}
        producer = Producer({"bootstrap.servers": address, "on_delivery": lambda error, _: error and failures.append(error)} | patient)
        for number in range(count):
            if number % (count // 16) == count // 32:
                killer.step()
            deadline = time.monotonic() + 2 * LIMIT_SECONDS
            while len(producer) >= 48:
                assert time.monotonic() < deadline, f"record {number} waits:\n{attempt(f'cluster health -b {address}').stdout}"
                producer.poll(1)
            producer.produce("large", value(number), partition=number % partitions)
            fullest = max(fullest, *(shutil.disk_usage(disk).used for disk in disks))
        assert producer.flush(2 * LIMIT_SECONDS) == 0 and not failures, failures
        written, due = time.monotonic(), list(range(partitions))
        with reader(address) as consumer:
            for turn, message in enumerate(itertools.islice(messages(consumer, "large", partitions), count)):
                number = due[message.partition()]
                assert (message.offset(), message.value() == value(number)) == (number // partitions, True), f"record {number} differs"
                due[message.partition()] += partitions
                if turn % (count // 4) == count // 8:
                    killer.step()
        read = time.monotonic()
        if killer.dead:
            killer.step()
        until("the cluster is healthy", lambda: attempt(f"cluster health -b {address}").returncode == 0)
        assert offsets(address, "large", "latest") == [number // partitions for number in due]
    print(f"small disks: all {count} records of {gigabytes} GB are equal after {killer.kills} kills; ", end="")
    print(f"written in {written - began:.0f} s, read in {read - written:.0f} s; the fullest disk had {fullest / 1e6:.0f} of {disk_mb} MB")


def tier_new_topics(admin: AdminClient, seen: set[str], tiered: set[str]) -> None:
    """Leaves out topics with settings of their own: the checks replace those whole, which may not turn the tier off."""
    turn_on = ConfigEntry("remote.storage.enable", "true", incremental_operation=AlterConfigOpType.SET)
    for name in sorted(admin.list_topics(timeout=LIMIT_SECONDS).topics.keys() - seen):
        seen.add(name)
        # A check may have deleted its topic already.
        with contextlib.suppress(KafkaException):
            (described,) = admin.describe_configs([ConfigResource("topic", name)]).values()
            if not name.startswith("__") and all(entry.source != ConfigSource.DYNAMIC_TOPIC_CONFIG.value for entry in described.result().values()):
                (altered,) = admin.incremental_alter_configs([ConfigResource("topic", name, incremental_configs=[turn_on])]).values()
                altered.result()
                tiered.add(name)


def hasten_flush(admin: AdminClient) -> None:
    """Only segments are uploaded, and few records take 10 s to reach one. After the deletion of a topic they take 1 s."""
    admin.create_topics([NewTopic("flush", 1, 1)])["flush"].result()
    admin.delete_topics(["flush"])["flush"].result()


def clients(folder: Path, xtask: str) -> None:
    """A group waits three seconds for its first members, and its records leave the disk meanwhile."""
    # Some checks write old timestamps.
    settings = TIER | {"log.local.retention.ms": 1000, "log.retention.ms": -1, "group.initial.rebalance.delay.ms": 3000}
    for words, own in [("conformance kafkajs", {}), ("conformance franz-go", {}), ("suites franz-go", {"node.id": 0, "num.partitions": 4})]:
        with Node(folder / words.replace(" ", "-"), settings | own | {"ottla.http.listen": free_addresses(1)[0]}).start() as node:
            admin, seen, tiered = AdminClient({"bootstrap.servers": node.address, "log_level": 0}), set[str](), set[str]()
            with subprocess.Popen([xtask, *words.split(), "--against", node.address], cwd=REPOSITORY) as checks:
                for turn in itertools.takewhile(lambda _, checks=checks: checks.poll() is None, itertools.count()):
                    tier_new_topics(admin, seen, tiered)
                    if turn % 10 == 0:
                        hasten_flush(admin)
                    time.sleep(0.05)
            downloaded, failures = metric(DOWNLOADED, node), metric("ottla_tier_failures_total", node)
            print(f"{words}: {len(tiered)} of {len(seen)} topics were tiered, and {downloaded:.0f} bytes came from the tier", flush=True)
            assert checks.returncode == 0 and downloaded > 0 and failures == 0, (checks.returncode, downloaded, failures)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("--gigabytes", type=float)
    parser.add_argument("--disk-mb", type=int, default=500)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--clients", metavar="XTASK", type=os.path.abspath, help="the program that `cargo xtask` builds")
    parser.add_argument("--in-namespace", action="store_true", help=argparse.SUPPRESS)
    flags = parser.parse_args()
    if flags.gigabytes and not flags.in_namespace:
        as_root = ["--map-root-user"] if os.geteuid() else []
        os.execvp("unshare", ["unshare", "--mount", *as_root, sys.executable, *sys.argv, "--in-namespace"])
    os.environ["OTTLA"] = flags.binary
    with folder_and_store() as (folder, store):
        if flags.gigabytes:
            store.wait_for_write()
            small_disks(folder, flags.gigabytes, flags.disk_mb, random.Random(flags.seed))
        elif flags.clients:
            store.wait_for_write()
            clients(folder, flags.clients)
        else:
            everything(folder, store)


if __name__ == "__main__":
    main()
