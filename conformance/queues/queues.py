"""A topic with a share group, as the checks use it, and a way to run checks side by side."""

import concurrent.futures
import contextlib
import itertools
import os
import pathlib
import sys
import time
import traceback
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

from confluent_kafka import Consumer, KafkaException, Message, Producer, TopicPartition
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewTopic,
)
from workers import Event, Workers

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "harness/python"))
import harness
from harness import wire

NUMBERS = itertools.count()
# The layout of DescribeShareGroupOffsets 1.
OFFSETS = ["i", ["s", ["s", "16s", [*"iqiqhs"]], "h", "s"]]


class Queue:
    """The topic and the group have the same name. The group begins at the first record."""

    def __init__(self, workers: Workers) -> None:
        self.workers, self.name = workers, f"queue-{os.getpid()}-{now_ms()}-{next(NUMBERS)}"
        self.settings = {"bootstrap.servers": workers.bootstrap, "log_level": 0}
        self.admin = AdminClient(self.settings)
        self.producer = Producer(self.settings | {"enable.idempotence": True})
        self.running: list[str] = []
        # The replicas of each partition; by default one partition anywhere.
        self.replicas: list[list[int]] = []

    def create(self, keys: Mapping[str, object] | None = None, topic_keys: Mapping[str, str] | None = None) -> None:
        self.create_topic(self.name, topic_keys or {})
        values = {key: str(value) for key, value in {"share.auto.offset.reset": "earliest", **(keys or {})}.items()}
        entries = [ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET) for key, value in values.items()]
        group = ConfigResource("group", self.name, incremental_configs=entries)
        self.admin.incremental_alter_configs([group])[group].result()
        until("the broker knows the group's keys", lambda: values.items() <= self.keys().items())

    def keys(self) -> dict[str, str]:
        group = ConfigResource("group", self.name)
        return {key: entry.value for key, entry in self.admin.describe_configs([group])[group].result().items()}

    def create_topic(self, name: str, keys: Mapping[str, str]) -> None:
        placed: dict[str, Any] = {"replica_assignment": self.replicas} if self.replicas else {}
        self.admin.create_topics([NewTopic(name, len(self.replicas) or 1, config=dict(keys), **placed)])[name].result()

    def dead_letter_keys(self) -> dict[str, object]:
        """Creates the topic for dead letters, and returns the keys that send them there."""
        self.create_topic(f"dlq.{self.name}", {"errors.deadletterqueue.group.enable": "true"})
        return {"errors.deadletterqueue.topic.name": f"dlq.{self.name}", "errors.deadletterqueue.copy.record.enable": "true"}

    def send(self, values: Iterable[str], **fields: Any) -> None:
        for value in values:
            self.put(value, **fields)
        self.flush()

    def put(self, value: str, **fields: Any) -> None:
        self.producer.produce(self.name, value.encode(), on_delivery=refuse_errors, **fields)

    def flush(self) -> None:
        assert self.producer.flush(harness.LIMIT_SECONDS) == 0, "records were not written"

    def start(self, count: int = 1, settings: Mapping[str, object] | None = None) -> None:
        pairs = {"group.id": self.name, "share.acknowledgement.mode": "explicit", **(settings or {})}
        for _ in range(count):
            self.running.append(f"{self.name}/{next(NUMBERS)}")
            self.workers.order("start", self.running[-1], self.name, *(f"{key}={value}" for key, value in pairs.items()))

    def stop(self) -> None:
        for worker in self.running:
            self.workers.order("stop", worker)
        until("the workers stop", lambda: set(self.running) <= {event.worker for event in self.events("stopped")})
        self.running = []

    def events(self, kind: str, id: str | None = None) -> list[Event]:
        events = list(self.workers.events[self.name])
        assert not [event for event in events if event.kind == "failed"], "a worker failed; VERBOSE=1 shows why"
        return [event for event in events if event.kind == kind and id in (None, event.id)]

    def ids(self, kind: str) -> list[str]:
        return [event.id for event in self.events(kind)]

    def wait(self, kind: str, ids: Iterable[str]) -> None:
        wanted = set(ids)
        try:
            until(kind, lambda: wanted <= set(self.ids(kind)))
        except TimeoutError:
            raise TimeoutError(f"{self.workers.client} in {self.name}: not {kind}: {sorted(wanted - set(self.ids(kind)))[:9]}") from None

    def deliveries(self, id: str) -> list[int]:
        return [event.deliveries for event in self.events("got", id)]

    def lag(self) -> int | None:
        """Asks each broker, because only the group's coordinator answers. `None` if the lag is unknown."""
        for address in self.workers.bootstrap.split(","):
            with contextlib.suppress(OSError, IndexError):
                connection = wire.Connection(int(address.split(":")[1]))
                with connection.socket:
                    _, topics, code, _ = connection.call(90, 1, wire.encode([["s", []]], [[[self.name, None]]]), OFFSETS)[1][0]
                lags = [partition[3] for topic in topics for partition in topic[2]]
                if code == 0 and lags and min(lags) >= 0:
                    return int(sum(lags))
        return None

    def wait_until_empty(self) -> None:
        until("the lag is 0", lambda: self.lag() == 0)

    def dead_letters(self, values: Iterable[str]) -> dict[str, Message]:
        """Reads dead letters until these values have come. Returns them by value."""
        consumer, letters, wanted = Consumer(self.settings | {"group.id": "dead-letters"}), {}, set(values)
        consumer.assign([TopicPartition(f"dlq.{self.name}", 0, 0)])

        def have_come() -> bool:
            letters.update({(one.value() or b"").decode(): one for one in consumer.consume(100, 0.2) if not one.error()})
            return wanted <= letters.keys()

        with contextlib.closing(consumer):
            until(f"the dead letters {sorted(wanted)}", have_come)
        return letters


def refuse_errors(error: object, _: Message) -> None:
    assert error is None, error


def now_ms() -> int:
    return time.time_ns() // 10**6


def numbered(count: int, first: int = 0) -> list[str]:
    return [str(number) for number in range(first, first + count)]


def same(found: object, wanted: object) -> None:
    assert found == wanted, f"{found} instead of {wanted}"


def until(goal: str, is_reached: Callable[[], object]) -> None:
    """Repeats a question, also after errors of the cluster."""

    def ask() -> object:
        with contextlib.suppress(KafkaException):
            return is_reached()
        return False

    harness.until(goal, ask)


def run_all(checks: Sequence[tuple[str, Callable[[], None]]]) -> bool:
    """Runs checks at the same time, because they mostly wait. Prints `ok` or `not ok` for each."""
    with concurrent.futures.ThreadPoolExecutor(len(checks)) as pool:
        errors = [(name, pool.submit(check)) for name, check in checks]
        for name, done in errors:
            error = done.exception()
            line = f"not ok {name}: {type(error).__name__} {error}"[:400].replace("\n", " ") if error else f"ok {name}"
            # One write with its line end, because another program prints to the same pipe.
            print(f"{line}\n", end="", flush=True)
            if error and os.environ.get("VERBOSE"):
                traceback.print_exception(error)
    return not any(done.exception() for _, done in errors)
