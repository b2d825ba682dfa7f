"""The five things that Ottla's queues add to Kafka's, with unchanged clients, while the leader of the partition is killed.

Each check is a generator that yields twice. The first `yield` waits until the workers of all checks are at work. The second one
waits until all checks have records under way, and the leader is dead.
"""

import contextlib
import functools
import itertools
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator

from cluster import Cluster
from queues import Queue, harness, now_ms, numbered, run_all, same, until
from workers import CLIENTS, Workers

# The replicas of every partition. The first one leads, and is killed.
REPLICAS = [3, 1, 2]
Check = Callable[[Queue], Iterator[None]]


def back_off(queue: Queue) -> Iterator[None]:
    """a released record waits longer after each delivery"""
    queue.create({"ottla.share.retry.backoff.ms": 1500, "ottla.share.retry.backoff.multiplier": "2.0"})
    queue.start(2)
    queue.send(["first release release accept"])
    queue.wait("finished", ["first"])
    yield
    queue.send(["second release release accept"])
    until("the second release", lambda: len(queue.events("released", "second")) == 2)
    yield
    queue.wait("accept", ["second"])
    queue.wait_until_empty()
    # The kill may meet the third delivery, and then that comes again.
    same((queue.deliveries("first"), queue.deliveries("second")[:3]), ([1, 2, 3], [1, 2, 3]))
    for id in ("first", "second"):
        waits = [got.time_ms - release.time_ms for release, got in zip(queue.events("release", id), queue.events("got", id)[1:3], strict=True)]
        assert waits[0] >= 1500 and waits[1] >= 3000, f"{id} waited {waits} ms"


def overtaking(queue: Queue) -> Iterator[None]:
    """a released record that waits holds up no other"""
    queue.create({"ottla.share.retry.backoff.ms": 900_000})
    queue.start()
    queue.send(["waiting release"])
    queue.wait("released", ["waiting"])
    queue.send(["before"])
    queue.wait("finished", ["before"])
    yield
    yield
    queue.send(["after"])
    queue.wait("finished", ["after"])
    same(queue.deliveries("waiting"), [1])


def delay(queue: Queue) -> Iterator[None]:
    """a record comes at the time of its header, or after the group's delay, and holds up no other"""
    queue.create({"ottla.share.delay.header": "deliver-at", "ottla.share.delay.ms": 1000})
    queue.start(2)
    queue.send(["ready"])
    queue.wait("finished", ["ready"])
    yield
    begin = now_ms()
    # More records than the window of locks, which is 2,000.
    queue.send(numbered(2500), headers={"deliver-at": str(begin + 3_600_000)})
    queue.send(["later"], headers={"deliver-at": str(begin + 12_000)})
    queue.send(["unreadable"], headers={"deliver-at": "soon"})
    queue.send(["plain"])
    queue.wait("finished", ["plain"])
    yield
    queue.wait("accept", ["later"])
    # The kill may meet the delivery of this record, and then that comes again.
    same(sorted(id for id in queue.ids("got") if id != "later"), ["plain", "ready"])
    for id, wait_ms in [("later", 12_000), ("plain", 1000)]:
        assert queue.events("got", id)[0].time_ms >= begin + wait_ms, f"{id} came early"


def order(queue: Queue) -> Iterator[None]:
    """four workers on one partition keep each key in order"""
    queue.create({"ottla.share.order.by.key": "true", "share.delivery.count.limit": 10})
    queue.start(4, {"max.poll.records": 1})
    queue.send(["ready"])
    queue.wait("finished", ["ready"])
    yield
    keys, ids = 4, numbered(240)
    for number, id in enumerate(ids):
        queue.put(f"{id} release slow" if number % 7 == 0 else f"{id} slow", key=str(number % keys))
    queue.flush()
    queue.wait("finished", ids[:8])
    yield
    queue.wait("accept", ids)
    queue.wait_until_empty()
    for before, id in zip(ids, ids[keys:], strict=False):
        assert queue.events("accept", before)[0].time_ms <= queue.events("got", id)[0].time_ms, f"{id} came before the end of {before}"
    assert len({event.worker for event in queue.events("got")}) > 1, "one worker did all the work"


def time_to_live(queue: Queue) -> Iterator[None]:
    """a record that is too old goes to the dead letters instead of a worker"""
    queue.create(queue.dead_letter_keys() | {"ottla.share.ttl.header": "expires-at", "ottla.share.ttl.ms": 3_600_000})
    queue.send(["old"], timestamp=now_ms() - 7_200_000)
    queue.send(["ready"])
    queue.start()
    queue.wait("finished", ["ready"])
    queue.dead_letters(["old"])
    queue.stop()
    yield
    end_ms = now_ms() + 1000
    queue.send(["short"], headers={"expires-at": str(end_ms)})
    queue.send(["long"], headers={"expires-at": str(end_ms + 3_600_000)})
    yield
    until("the record has expired", lambda: now_ms() > end_ms)
    queue.start()
    queue.wait("finished", ["long"])
    same(sorted(queue.dead_letters(["old", "short"])), ["old", "short"])
    same(queue.ids("got"), ["ready", "long"])
    queue.wait_until_empty()


def redrive(queue: Queue) -> Iterator[None]:
    """dead letters keep their headers, and `ottla queue redrive` sends them back"""
    queue.create(queue.dead_letter_keys() | {"ottla.share.dead.letters.keep.headers": "true"})
    queue.start()
    queue.send(["before reject"], key=b"k", headers={"trace": b"1"})
    queue.dead_letters(["before reject"])
    queue.wait_until_empty()
    yield
    yield
    queue.send(["after reject"], key=b"k", headers={"trace": b"1"})
    for letter in queue.dead_letters(["before reject", "after reject"]).values():
        same((letter.key(), dict(letter.headers() or []).get("trace")), (b"k", b"1"))
    command = [harness.ottla_binary(), "queue", "redrive", queue.name, "--bootstrap-server", queue.workers.bootstrap]
    done = subprocess.run(command, capture_output=True, text=True, timeout=harness.LIMIT_SECONDS, check=False)
    assert done.returncode == 0, done.stderr
    until("both records come back", lambda: {event.id for event in queue.events("got") if event.offset >= 2} == {"before", "after"})


def play(check: Check, workers: Workers, meetings: list[threading.Barrier]) -> None:
    queue, ahead = Queue(workers), iter(meetings)
    queue.replicas = [REPLICAS]
    try:
        for _ in check(queue):
            next(ahead).wait()
    finally:
        # A check that has failed must not hold up the others.
        for meeting in ahead:
            meeting.wait()


def main() -> None:
    checks: list[Check] = [back_off, overtaking, delay, order, time_to_live, redrive]
    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context(Cluster(["Ottla"] * 3))
        cluster.settle()
        pairs = list(itertools.product([stack.enter_context(Workers(client, cluster.bootstrap)) for client in CLIENTS], checks))
        meetings = [threading.Barrier(len(pairs)), threading.Barrier(len(pairs), cluster.nodes[REPLICAS[0] - 1].kill)]
        named = [(f"{workers.client}: {check.__doc__}", functools.partial(play, check, workers, meetings)) for workers, check in pairs]
        if not run_all(named):
            sys.exit(1)


main()
