"""A producer of librdkafka that numbers its records, and notes each acknowledgement."""

from __future__ import annotations

import dataclasses
import functools
import os
import random
import threading
import time
from collections.abc import Mapping
from typing import Any

import confluent_kafka as kafka

# A follower gets whole batches, so a larger one would undo the small fetches on a narrow link.
BATCH_BYTES = 49_152


@dataclasses.dataclass(frozen=True)
class Flow:
    """While `under_way_max` records wait for their acknowledgement, the producer sends none, and it does not make up for them."""

    topic: str
    partitions: int
    record_bytes: int
    per_second: float
    under_way_max: int
    acks: str = "all"
    # Without a count, the producer sends until it is stopped.
    count: int | None = None
    batch_bytes: int = BATCH_BYTES
    # Text takes a compressor much time. Other records are random bytes.
    is_text: bool = False


@dataclasses.dataclass(frozen=True)
class Acknowledgement:
    sent_at: float
    at: float


class Writer:
    """Writes to the partitions in turn, from its creation on."""

    def __init__(self, name: str, flow: Flow, client: Mapping[str, Any]) -> None:
        self.name = name
        self.flow = flow
        self.value = log_lines(flow.record_bytes) if flow.is_text else os.urandom(flow.record_bytes)
        self.sent = 0
        self.acknowledged: dict[int, Acknowledgement] = {}
        self._answered = 0
        self._answered_at = time.monotonic()
        self._error: Exception | None = None
        self._is_sending = True
        self._is_polling = True
        own = {"acks": flow.acks, "enable.idempotence": flow.acks == "all", "linger.ms": 0, "batch.size": flow.batch_bytes, "message.timeout.ms": 0}
        self._producer = kafka.Producer({**client, **own})
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    @property
    def refused(self) -> int:
        return self.sent - len(self.acknowledged)

    def key(self, number: int) -> bytes:
        return f"{self.name} {number}".encode()

    def finish(self, patience_seconds: float) -> None:
        """Waits for the answers to all records, or until none has come for this long. The rest count as refused."""
        self._is_sending = self.flow.count is not None
        began = time.monotonic()
        while self._answered < (self.flow.count or self.sent) and self._thread.is_alive():
            if time.monotonic() > max(began, self._answered_at) + patience_seconds:
                break
            time.sleep(0.02)
        self._is_polling = False
        self._thread.join()
        self._producer.purge()
        if self._error:
            raise RuntimeError(f"the producer {self.name} has failed: {self._error}")

    def _run(self) -> None:
        due = time.monotonic()
        try:
            while self._is_polling:
                may_send = self._is_sending and self.sent != self.flow.count and self.sent - self._answered < self.flow.under_way_max
                if may_send and time.monotonic() >= due:
                    # A short delay of this thread costs no record.
                    due = max(due, time.monotonic() - 0.1) + 1 / self.flow.per_second
                    self._send()
                self._producer.poll(max(due - time.monotonic(), 0) if may_send else 0.005)
        except (kafka.KafkaException, BufferError, SystemError) as error:
            self._error = error

    def _send(self) -> None:
        number = self.sent
        self.sent += 1
        noted = functools.partial(self._note, number, time.monotonic())
        self._producer.produce(self.flow.topic, self.value, self.key(number), partition=number % self.flow.partitions, on_delivery=noted)

    def _note(self, number: int, sent_at: float, error: kafka.KafkaError | None, message: kafka.Message) -> None:
        self._answered_at = time.monotonic()
        if not error:
            # librdkafka's own measure leaves out the time until this thread polls.
            latency = message.latency()
            self.acknowledged[number] = Acknowledgement(sent_at, self._answered_at if latency is None else sent_at + latency)
        self._answered += 1


def log_lines(size_bytes: int) -> bytes:
    text = bytearray()
    while len(text) < size_bytes:
        text += f"INFO order {random.getrandbits(64):x} of customer {random.randrange(10_000)} took {random.random()} s\n".encode()
    return bytes(text[:size_bytes])
