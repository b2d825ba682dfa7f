"""Raw requests with which the cells change a topic and look at it."""
from __future__ import annotations

import io
import pathlib
import socket
import struct
from typing import NamedTuple

from harness import raw, wire

ONE = struct.pack(">i", 1)


class Partition(NamedTuple):
    leader: int
    leader_epoch: int
    in_sync: int


def partitions(sock: socket.socket, topic: str) -> dict[int, Partition]:
    """The partitions of a topic by index, from Metadata. Empty if the node does not know the topic."""
    answer = io.BytesIO(raw.call(sock, 3, 7, ONE + raw.string(topic) + b"\0")[4:])

    def take(form: str) -> int:
        return int(struct.unpack(">" + form, answer.read(struct.calcsize(form)))[0])

    def skip(form: str, size: int = 1) -> int:
        """Skips a string or an array, and returns its length."""
        length = take(form)
        answer.read(max(length, 0) * size)
        return length

    for _ in range(take("i")):
        _id, _host, _port, _rack = take("i"), skip("h"), take("i"), skip("h")
    _cluster, _controller, _topics, _code, _name, _is_internal = skip("h"), take("i"), take("i"), take("h"), skip("h"), take("b")
    found = {}
    for _ in range(take("i")):
        _code, index, leader, epoch = take("h"), take("i"), take("i"), take("i")
        _replicas, in_sync, _offline = skip("i", 4), skip("i", 4), skip("i", 4)
        found[index] = Partition(leader, epoch, in_sync)
    return found


def configure(sock: socket.socket, topic: str, key: str, value: str) -> None:
    body = ONE + b"\2" + raw.string(topic) + ONE + raw.string(key) + b"\0" + raw.string(value) + b"\0"
    succeeded("IncrementalAlterConfigs", raw.call(sock, 44, 0, body)[8:10])


def move(sock: socket.socket, topic: str, directory: pathlib.Path) -> None:
    """Starts to move the first partition to another directory of the node."""
    body = ONE + raw.string(str(directory)) + ONE + raw.string(topic) + ONE + bytes(4)
    succeeded("AlterReplicaLogDirs", raw.call(sock, 34, 1, body)[-2:])


def directories_of(sock: socket.socket, topic: str) -> list[pathlib.Path]:
    """The directories that have the first partition, or the copy of a move."""
    answer = raw.call(sock, 35, 2, b"\0\2" + wire.varint(len(topic) + 1) + topic.encode() + b"\2" + bytes(4) + b"\0\0")
    _, found = wire.decode(["i", ["h", "s", ["s", [*"iqq?"]]]], io.BytesIO(answer[1:]))
    return [pathlib.Path(path) for _, path, topics in found if any(partitions for _, partitions in topics)]


def reassign(sock: socket.socket, topic: str, replicas: list[int]) -> None:
    """Starts to give the first partition these replicas."""
    partition = bytes(4) + wire.varint(len(replicas) + 1) + struct.pack(f">{len(replicas)}i", *replicas) + b"\0"
    body = b"\0" + struct.pack(">i", 30_000) + b"\2" + wire.varint(len(topic) + 1) + topic.encode() + b"\2" + partition + b"\0\0"
    _, code, _, topics = wire.decode(["i", "h", "s", ["s", [*"ihs"]]], io.BytesIO(raw.call(sock, 45, 0, body)[1:]))
    succeeded("AlterPartitionReassignments", struct.pack(">h", code or topics[0][1][0][1]))


def log_in(sock: socket.socket, user: str, password: str) -> None:
    message = f"\0{user}\0{password}".encode()
    succeeded("SaslHandshake", raw.call(sock, 17, 1, raw.string("PLAIN"))[:2])
    succeeded("SaslAuthenticate", raw.call(sock, 36, 0, struct.pack(">i", len(message)) + message)[:2])


def succeeded(request: str, code: bytes) -> None:
    if any(code):
        raise RuntimeError(f"{request}: error {int.from_bytes(code, 'big', signed=True)}")
