"""Reads a cluster with librdkafka alone. It shares no code with Ottla, and believes none of its reports."""

from __future__ import annotations

import dataclasses
import json
import time
import urllib.error
from collections.abc import Callable, Iterable

from confluent_kafka import (
    OFFSET_BEGINNING,
    AcknowledgeType,
    Consumer,
    KafkaError,
    KafkaException,
    ShareConsumer,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient, ConfigResource
from harness.commands import page
from harness.seaweed import DIRECT

from harness import LIMIT_SECONDS

# Time, key, value and headers.
Record = tuple[int, bytes | None, bytes | None, tuple[tuple[str, bytes], ...]]
Partitions = dict[int, list[Record]]
SETTINGS = ("cleanup.policy", "retention.bytes", "delete.retention.ms", "max.message.bytes", "remote.storage.enable")
MOVING = (KafkaError.NOT_COORDINATOR, KafkaError.COORDINATOR_NOT_AVAILABLE, KafkaError.COORDINATOR_LOAD_IN_PROGRESS)
GROUP = "billing"
QUEUE = "workers"


@dataclasses.dataclass
class TopicState:
    records: Partitions
    partitions: int
    replicas: int
    settings: dict[str, str]
    # The record that the group reads next in each partition in which it has an offset. None at the end.
    next_records: dict[int, Record | None]


def client(address: str) -> dict[str, object]:
    return {"bootstrap.servers": address, "log_level": 0}


def read_topics(address: str, names: Iterable[str]) -> dict[str, TopicState]:
    """The state of those topics that exist."""
    admin = AdminClient(client(address))
    known = admin.list_topics(timeout=LIMIT_SECONDS).topics
    topics = {name: known[name] for name in names if name in known}
    places = [TopicPartition(name, index, OFFSET_BEGINNING) for name, topic in topics.items() for index in topic.partitions]
    found, committed = read_partitions(address, places)
    states = {}
    for name, topic in topics.items():
        (described,) = admin.describe_configs([ConfigResource("topic", name)]).values()
        settings = {key: entry.value for key, entry in described.result(LIMIT_SECONDS).items() if key in SETTINGS}
        logs = {index: found[name, index] for index in topic.partitions}
        offsets = {index: committed[name, index] for index in logs if committed[name, index] >= 0}
        states[name] = TopicState(
            records={index: list(log.values()) for index, log in logs.items()},
            partitions=len(logs),
            replicas=min(len(one.replicas) for one in topic.partitions.values()),
            settings=settings,
            next_records={index: next((one for at, one in logs[index].items() if at >= offset), None) for index, offset in offsets.items()},
        )
    return states


def read_partitions(address: str, places: list[TopicPartition]) -> tuple[dict[tuple[str, int], dict[int, Record]], dict[tuple[str, int], int]]:
    """The committed records of each partition by their offsets, and the offsets of the group."""
    options = {"group.id": GROUP, "enable.auto.commit": False, "enable.partition.eof": True, "fetch.wait.max.ms": 10}
    consumer = Consumer(client(address) | options)
    found: dict[tuple[str, int], dict[int, Record]] = {(one.topic, one.partition): {} for one in places}
    unread = set(found)
    consumer.assign(places)
    deadline = time.monotonic() + LIMIT_SECONDS
    while unread:
        assert time.monotonic() < deadline, f"cannot read {unread} at {address}"
        for message in consumer.consume(10_000, 0.1):
            place = (message.topic(), message.partition())
            if not message.error():
                found[place][message.offset()] = (message.timestamp()[1], message.key(), message.value(), tuple(message.headers() or ()))
            elif message.error().code() == KafkaError._PARTITION_EOF:
                unread.discard(place)
            elif message.error().fatal():
                raise KafkaException(message.error())
    committed: dict[tuple[str, int], int] = {}
    while places and not committed:
        try:
            committed = {(one.topic, one.partition): one.offset for one in consumer.committed(places, LIMIT_SECONDS)}
        except KafkaException as error:
            # The coordinator may be moving back to a broker that has just started.
            if error.args[0].code() not in MOVING or time.monotonic() > deadline:
                raise
            consumer.poll(0.1)
    consumer.close()
    return found, committed


def read_schema(http: str, schema_id: int) -> str | None:
    try:
        return str(json.loads(page(http, f"/schemas/ids/{schema_id}"))["schema"])
    except urllib.error.HTTPError as error:
        if error.code != 404:
            raise
        return None


def read_keys(http: str, topic: str) -> dict[tuple[int, bytes | None], bytes | None]:
    """The values that a node lists, by partition and key. Its view has followed the topic since the first rest."""
    values: dict[tuple[int, bytes | None], bytes | None] = {}
    url = f"http://{http}/topics/{topic}/keys?format=string&limit=5"
    while url:
        with DIRECT.open(url, timeout=LIMIT_SECONDS) as answer:
            page = json.load(answer)
        values |= {(record["partition"], record["key"].encode()): record["value"].encode() for record in page["records"]}
        url = page["next"]
    return values


def work(address: str, topic: str, last: bytes, finishes: Callable[[bytes], bool]) -> list[bytes]:
    """Takes the jobs of a queue up to `last`, and accepts those that `finishes`. Returns all that it has got."""
    worker = ShareConsumer(client(address) | {"group.id": QUEUE, "share.acknowledgement.mode": "explicit"})
    worker.subscribe([topic])
    jobs: list[bytes] = []
    deadline = time.monotonic() + LIMIT_SECONDS / 4
    while last not in jobs and time.monotonic() < deadline:
        for job in worker.poll(0.1):
            jobs.append(job.value())
            worker.acknowledge(job, AcknowledgeType.ACCEPT if finishes(job.value()) else AcknowledgeType.RELEASE)
    worker.commit_sync()
    worker.close()
    return jobs


def table(records: Partitions) -> dict[tuple[int, bytes | None], Record]:
    """The last record of each key that is not deleted."""
    last = {(index, record[1]): record for index, log in records.items() for record in log}
    return {key: record for key, record in last.items() if record[2] is not None}


def record_difference(original: Partitions, copy: Partitions, *, is_compacted: bool, older: Partitions | None = None) -> str | None:
    """The copy may begin with some of the `older` records, which the original has removed."""
    if is_compacted:
        differing = {key for key, _ in table(original).items() ^ table(copy).items()}
        return f"{len(differing)} keys differ, such as {min(differing)}" if differing else None
    for index in sorted(original.keys() | copy.keys()):
        wanted = original.get(index, [])
        found = copy.get(index, [])
        removed = (older or {}).get(index, [])
        surplus = max(len(found) - len(wanted), 0)
        if surplus > len(removed) or found != removed[len(removed) - surplus :] + wanted:
            return f"partition {index} has {len(found)} records that are not the {len(wanted)} of the original"
    return None
