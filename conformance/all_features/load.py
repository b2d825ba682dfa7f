"""Applications on librdkafka and kafkajs that write and read all the time, and keep a ledger of what was acknowledged."""

from __future__ import annotations

import collections
import contextlib
import functools
import random
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer
from game import Game
from reader import GROUP, Partitions, Record, client

from harness import LIMIT_SECONDS

# The id of the schema that the records of `payments` and `refunds` name.
SCHEMA_ID = 1


class Applications:
    """They work only within `running`, so the ledger stands still at other times."""

    def __init__(self, address: str, seed: int) -> None:
        self.address = address
        self.dice = random.Random(seed)
        self.ledger: dict[str, Partitions] = collections.defaultdict(lambda: collections.defaultdict(list))
        self.failures: list[str] = []
        self.count = 0
        # It starts once its user and its topic exist.
        self.game: Game | None = None
        # A load is short, so the metadata must be fresh at its start.
        options = client(address) | {"enable.idempotence": True, "topic.metadata.refresh.interval.ms": 2000}
        self.producers = [Producer(options | {"compression.type": codec}) for codec in ("none", "zstd", "lz4")]
        self.teller = Producer(options | {"transactional.id": "teller"})
        self.teller.init_transactions(LIMIT_SECONDS)

    def send(self, topic: str, key: bytes | None, value: bytes | None) -> None:
        """Waits for the acknowledgement. Each record may have another codec."""
        producer = self.dice.choice(self.producers)
        self.produce(producer, self.ledger, topic, key, value)
        assert producer.flush(LIMIT_SECONDS) == 0

    def produce(self, producer: Producer, ledger: dict[str, Partitions], topic: str, key: bytes | None, value: bytes | None) -> None:
        self.count += 1
        record: Record = (int(time.time() * 1000), key, value, (("number", b"%d" % self.count),))
        note = functools.partial(self.note, ledger, record)
        producer.produce(topic, value, key, timestamp=record[0], headers=list(record[3]), on_delivery=note)

    def note(self, ledger: dict[str, Partitions], record: Record, error: KafkaError | None, message: Message) -> None:
        if not error:
            ledger[message.topic()][message.partition()].append(record)
        elif ledger is self.ledger:
            self.failures.append(f"a record for {message.topic()} has failed: {error}")

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        is_over = threading.Event()
        with ThreadPoolExecutor(2) as threads:
            tasks = [threads.submit(task, is_over) for task in (self.write, self.bill)]
            try:
                yield
            finally:
                is_over.set()
            for task in tasks:
                task.result()

    def write(self, is_over: threading.Event) -> None:
        while True:
            key = b"%d" % self.dice.randrange(20)
            self.send("orders", key, key * 100)
            self.send("table", key, self.dice.choice([None, b"old", b"new"]))
            self.send("logs", None, self.dice.randbytes(2_000))
            self.send(self.dice.choice(["payments", "refunds"]), None, b"\0" + SCHEMA_ID.to_bytes(4) + b"\2")
            self.transfer(commits=self.dice.random() < 0.7)
            self.score(key.decode())
            if is_over.wait(0.1):
                return

    def score(self, player: str) -> None:
        assert self.game
        self.count += 1
        partition, record = self.game.send(player, self.count)
        self.ledger["scores"][partition].append(record)

    def transfer(self, *, commits: bool) -> None:
        pending: dict[str, Partitions] = {"transfers": collections.defaultdict(list)}
        try:
            self.teller.begin_transaction()
            for amount in (b"+1", b"-1"):
                self.produce(self.teller, pending, "transfers", b"%d" % self.dice.randrange(20), amount)
            assert self.teller.flush(LIMIT_SECONDS) == 0
            if commits:
                self.teller.commit_transaction(LIMIT_SECONDS)
                for index, records in pending["transfers"].items():
                    self.ledger["transfers"][index] += records
                return
        except KafkaException as error:
            if not error.args[0].txn_requires_abort():
                raise
        self.teller.abort_transaction(LIMIT_SECONDS)

    def bill(self, is_over: threading.Event) -> None:
        """Reads more slowly than the orders come, so the group's offsets lie within the log."""
        consumer = Consumer(client(self.address) | {"group.id": GROUP, "auto.offset.reset": "earliest", "auto.commit.interval.ms": 500, "session.timeout.ms": 6000})
        consumer.subscribe(["orders"])
        while not is_over.wait(0.2):
            consumer.poll(0.1)
        consumer.close()
