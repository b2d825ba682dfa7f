"""The consumers: a group that reads all the time, and the audit that reads the logs afterwards."""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator, Mapping
from typing import Any

import confluent_kafka as kafka

from harness import LIMIT_SECONDS

MEMBERS = 2
END = b"end"


class Group:
    """Notes the keys that its members get, from its creation on."""

    def __init__(self, topics: list[str], client: Mapping[str, Any]) -> None:
        self.keys: set[bytes | None] = set()
        # How often a member has lost its partitions, and how many partitions each member has now.
        self.revocations = 0
        self.shares: dict[int, int] = {}
        # Few and large fetches leave the processors to the nodes.
        own = {"group.id": "readers", "auto.offset.reset": "earliest", "auto.commit.interval.ms": 1000, "fetch.min.bytes": 1_000_000}
        for _ in range(MEMBERS):
            member = kafka.Consumer({**client, **own, "session.timeout.ms": 10_000, "heartbeat.interval.ms": 1000})
            member.subscribe(topics, on_assign=self._note_assignment, on_revoke=self._note_revocation)
            threading.Thread(target=self._read, args=(member,), daemon=True).start()

    def _note_assignment(self, member: kafka.Consumer, partitions: list[kafka.TopicPartition]) -> None:
        self.shares[id(member)] = len(partitions)

    def _note_revocation(self, member: kafka.Consumer, _: list[kafka.TopicPartition]) -> None:
        self.shares.pop(id(member), None)
        self.revocations += 1

    def _read(self, member: kafka.Consumer) -> None:
        while True:
            self.keys.update(message.key() for message in member.consume(1000, 0.2) if not message.error())


def read_whole(topic: str, partitions: int, client: Mapping[str, Any]) -> Iterator[tuple[bytes, bytes]]:
    """The keys and values of all records.

    It first appends a mark to each partition with acks=all, and reads up to that. The end that a consumer is told may still be
    before the last records of acks=1, which would then seem lost.
    """
    producer = kafka.Producer({**client, "enable.idempotence": True})
    for partition in range(partitions):
        producer.produce(topic, b"", END, partition=partition)
    if producer.flush(LIMIT_SECONDS):
        raise TimeoutError(f"the topic {topic} takes no records")
    own = {"group.id": "audit", "enable.auto.commit": False, "check.crcs": True, "fetch.wait.max.ms": 50, "fetch.queue.backoff.ms": 10}
    consumer = kafka.Consumer({**client, **own})
    consumer.assign([kafka.TopicPartition(topic, partition, kafka.OFFSET_BEGINNING) for partition in range(partitions)])
    ended: set[int | None] = set()
    deadline = time.monotonic() + LIMIT_SECONDS
    while len(ended) < partitions:
        if time.monotonic() > deadline:
            raise TimeoutError(f"of the topic {topic}, only the partitions {ended} can be read to their end")
        for message in consumer.consume(1000, 0.05):
            if message.error():
                continue
            if message.key() == END:
                ended.add(message.partition())
            else:
                yield message.key() or b"", message.value() or b""
    consumer.close()
