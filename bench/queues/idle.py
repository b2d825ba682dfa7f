"""Workers without records. They send what Java's share consumer sends by default, and cost the machine far less."""

import dataclasses
import io
import selectors
import socket
import struct
import time
from collections.abc import Callable

from harness import raw, until, wire

# Kafka's default limit for the members of a group.
GROUP_SIZE = 200
HEARTBEAT_SECONDS = 5
FETCH_WAIT_MS = 500
TOPIC = "idle"


@dataclasses.dataclass
class IdleWorker:
    group: str
    member: str
    coordinator: socket.socket
    leader: socket.socket
    member_epoch: int = 0
    session_epoch: int = 0

    def beat(self) -> None:
        topics = wire.varint(2) + wire.encode("s", [TOPIC])[:-1] if self.member_epoch == 0 else b"\0"
        body = wire.encode("ssis", [self.group, self.member, self.member_epoch, None])[:-1] + topics
        self.coordinator.sendall(raw.frame(76, 1, b"\0" + body + b"\0"))

    def take_beat(self) -> bytes:
        """Returns the id of the topic, if the answer assigns it."""
        answer = io.BytesIO(raw.answer(self.coordinator)[5:])
        code = int.from_bytes(answer.read(2))
        if code in (14, 15, 16):
            return b""
        assert code == 0, f"ShareGroupHeartbeat: error {code}"
        for _ in ("message", "member"):
            answer.read(max(wire.read_varint(answer) - 1, 0))
        self.member_epoch, _, has_assignment = struct.unpack(">iib", answer.read(9))
        return answer.read(16) if has_assignment == 1 and wire.read_varint(answer) > 1 else b""

    def fetch(self, topic_id: bytes) -> None:
        topics = [] if self.session_epoch else [[topic_id, [[0, []]]]]
        values = [self.group, self.member, self.session_epoch, FETCH_WAIT_MS, 1, 50 << 20, 500, 500, 0, 0, topics, []]
        self.leader.sendall(raw.frame(78, 2, b"\0" + wire.encode([*"ssiiiiiibb", ["16s", ["i", []]], []], values)))
        self.session_epoch += 1

    def take_fetch(self) -> None:
        code = int.from_bytes(raw.answer(self.leader)[5:7])
        assert code == 0, f"ShareFetch: error {code}"
        self.fetch(b"")


def share_of_core(port: int, count: int, seconds: float, cpu_seconds: Callable[[], float]) -> float:
    """The part of a core that the broker uses once all workers fetch."""
    with raw.connect(port) as admin:
        until("the topic exists", lambda: raw.create_topic(admin, TOPIC, 1) in (0, 36))
    workers = [IdleWorker(f"idle-{at // GROUP_SIZE}", f"worker-{at}", raw.connect(port), raw.connect(port)) for at in range(count)]
    selector, begin, beats = selectors.DefaultSelector(), time.monotonic(), 0
    for worker in workers:
        selector.register(worker.coordinator, selectors.EVENT_READ, worker)
        selector.register(worker.leader, selectors.EVENT_READ, worker)

    def run(is_over: Callable[[], bool]) -> None:
        nonlocal beats
        while not is_over():
            assert time.monotonic() < begin + seconds + 90, "the idle workers get no partition"
            while beats < (time.monotonic() - begin) * count / HEARTBEAT_SECONDS:
                workers[beats % count].beat()
                beats += 1
            for key, _ in selector.select(HEARTBEAT_SECONDS / count):
                if key.fileobj is key.data.leader:
                    key.data.take_fetch()
                elif (topic_id := key.data.take_beat()) and not key.data.session_epoch:
                    key.data.fetch(topic_id)

    run(lambda: all(worker.session_epoch > 1 for worker in reversed(workers)))
    start, before = time.monotonic(), cpu_seconds()
    run(lambda: time.monotonic() > start + seconds)
    share = (cpu_seconds() - before) / (time.monotonic() - start)
    for worker in workers:
        worker.coordinator.close()
        worker.leader.close()
    return share
