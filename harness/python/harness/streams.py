"""Threads of a Kafka Streams application that only send heartbeats (KIP-1071). They read the topic `orders`, repartition it,
and keep a store."""

import contextlib
import io
import struct
from collections.abc import Sequence
from typing import Any

from .node import until
from .wire import Connection, Layout, decode, encode, read_varint

FIND_COORDINATOR, HEARTBEAT = 10, 88
TOPIC: Layout = ["s", "i", "h", ["s", "s"]]
NO_STRUCT, A_STRUCT = b"\xff", b"\x01"


def fields(layout: Layout, values: Sequence[Any]) -> bytes:
    """Fields in the middle of a structure."""
    return encode(layout, values)[:-1]


def names(*texts: str) -> bytes:
    return bytes([len(texts) + 1]) + fields("s" * len(texts), texts)


class StreamsThread:
    """The node on `port` must be the group's coordinator."""

    def __init__(self, port: int, group: str, member: str, epoch: int = 0) -> None:
        self.port, self.group, self.member, self.epoch = port, group, member, epoch
        # The lists of active, standby and warm-up tasks, as the last answer with tasks had them.
        self.tasks = [b"\x01"] * 3
        self.statuses: list[Any] = []

    def topology(self) -> bytes:
        by_key, log = f"{self.group}-by-key-repartition", f"{self.group}-counts-changelog"
        topics: Layout = [TOPIC]
        first = fields("s", ["0"]) + names("orders") + names() + fields(topics, [[]]) + names(by_key) + fields(topics, [[]])
        second = fields("s", ["1"]) + names() + names() + fields(topics, [[[log, 0, 0, [["cleanup.policy", "compact"]]]]])
        second += names() + fields(topics, [[[by_key, 0, 0, []]]])
        # Each subtopology ends without copartition groups.
        return A_STRUCT + struct.pack(">i", 0) + b"\x03" + first + b"\x01\0" + second + b"\x01\0" + b"\0"

    def beat(self, epoch: int | None = None) -> int:
        """Sends a heartbeat, follows its answer, and returns its error code. Epoch -1 leaves."""
        joins = self.epoch == 0
        sent = self.epoch if epoch is None else epoch
        body = fields("ssiissi", [self.group, self.member, sent, 0, None, None, 300_000 if joins else -1])
        body += (self.topology() if joins else NO_STRUCT) + b"".join(self.tasks)
        body += fields("s", [f"process-{self.member}"]) + NO_STRUCT + encode("sss?", [None, None, None, False])
        connection = Connection(self.port)
        with contextlib.closing(connection.socket):
            connection.exchange(FIND_COORDINATOR, 3, b"\0" + encode("sb", [self.group, 0]))
            answer = connection.exchange(HEARTBEAT, 0, b"\0" + body)
        if not answer:
            raise ConnectionResetError("the node closed the connection")
        source = io.BytesIO(answer[1:])
        code: int = struct.unpack(">ih", source.read(6))[1]
        if code == 0:
            self.follow(source)
        return code

    def follow(self, source: io.BytesIO) -> None:
        for _message_and_member in range(2):
            source.read(max(read_varint(source) - 1, 0))
        self.epoch = struct.unpack(">iiii", source.read(16))[0]
        self.statuses = [decode("bs", source) for _ in range(read_varint(source) - 1)]
        for role in range(3):
            start, count = source.tell(), read_varint(source)
            for _ in range(count - 1):
                source.read(read_varint(source) - 1)
                source.read(4 * (read_varint(source) - 1) + 1)
            if count:
                self.tasks[role] = source.getvalue()[start : source.tell()]


def settle(threads: Sequence[StreamsThread]) -> None:
    """Sends heartbeats until all threads have active tasks and no status, and a whole round has changed nothing."""

    def state() -> list[Any]:
        return [(thread.epoch, list(thread.tasks)) for thread in threads]

    def is_settled() -> bool:
        before = state()
        codes = [thread.beat() for thread in [*threads, *threads]]
        works = all(len(thread.tasks[0]) > 1 and not thread.statuses for thread in threads)
        return not any(codes) and works and state() == before

    until("a stable streams group", is_settled)
