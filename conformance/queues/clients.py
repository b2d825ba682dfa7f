"""Java's and librdkafka's share consumers against the brokers in BOOTSTRAP. Apache Kafka 4.4.0 passes these checks too."""

import contextlib
import functools
import json
import os
import subprocess
import sys
from collections.abc import Callable

from confluent_kafka import Producer
from queues import Queue, numbered, run_all, same, until
from workers import CLIENTS, ERRORS, JAVA, Workers

SHORT_LOCK = {"share.record.lock.duration.ms": 15_000}


def sharing(queue: Queue) -> None:
    """three workers share one partition, and each record comes once"""
    queue.create()
    queue.start(3, {"max.poll.records": 2})
    sent: list[str] = []

    def all_have_worked() -> bool:
        sent.extend(numbered(1, len(sent)))
        queue.send([f"{sent[-1]} slow"])
        return len({event.worker for event in queue.events("got")}) == 3

    until("each worker gets a record", all_have_worked)
    queue.wait("finished", sent)
    queue.wait_until_empty()
    same(sorted(queue.ids("got")), sorted(sent))


def implicit(queue: Queue) -> None:
    """implicit accepts of compressed batches, beyond the window of locks, last for the next worker"""
    queue.create({"share.partition.max.record.locks": 100})
    for at, codec in enumerate(["none", "gzip", "snappy", "lz4", "zstd"]):
        queue.producer = Producer(queue.settings | {"compression.type": codec, "batch.num.messages": 70})
        queue.send(numbered(200, at * 200))
    queue.start(1, {"share.acknowledgement.mode": "implicit"})
    queue.wait("finished", numbered(1000))
    queue.stop()
    queue.send(["last"])
    queue.start()
    queue.wait("finished", ["last"])
    same(queue.ids("got"), [*numbered(1000), "last"])


def verdicts(queue: Queue) -> None:
    """a released record comes again up to the limit; that one and a rejected one become dead letters"""
    queue.create(queue.dead_letter_keys() | {"share.delivery.count.limit": 3})
    queue.send(["good", "second release accept", "never release", "bad reject"], key=b"k", headers={"own": b"x"})
    queue.start()
    letters = queue.dead_letters(["never release", "bad reject"])
    queue.wait_until_empty()
    same([queue.deliveries(id) for id in ("good", "second", "never", "bad")], [[1], [1, 2], [1, 2, 3], [1]])
    same(len(letters), 2)
    headers = dict(letters["never release"].headers() or [])
    facts = {"topic": queue.name, "partition": "0", "offset": "2", "group": queue.name, "delivery.count": "3"}
    same({name: headers[f"__dlq.errors.{name}"] for name in facts}, {name: fact.encode() for name, fact in facts.items()})
    same((letters["never release"].key(), "own" in headers), (b"k", False))


def death(queue: Queue) -> None:
    """the records of a killed worker go to another one before their lock expires"""
    queue.create({"share.record.lock.duration.ms": 60_000})
    queue.send(["a hold accept"])
    survivors = queue.workers
    with Workers(survivors.client, survivors.bootstrap) as queue.workers:
        queue.start()
        queue.wait("got", ["a"])
        first = queue.events("got")[0]
        queue.workers, queue.running = survivors, []
        queue.start()
        until("the other worker is at work", lambda: queue.ids("finished") or queue.send(["b"]))
    queue.wait("finished", ["a"])
    same(queue.deliveries("a"), [2])
    assert queue.events("got", "a")[0].time_ms - first.time_ms < 50_000


def expiry(queue: Queue) -> None:
    """an expired lock gives the record to another worker"""
    queue.create(SHORT_LOCK)
    queue.send(["a hold accept"])
    queue.start(2)
    queue.wait("finished", ["a"])
    queue.stop()
    same(len(queue.events("finished") + queue.events("refused")), 2)
    first, second = queue.events("got")
    # Java's consumer fetches on a thread of its own. A fetch that the holder has on its way may take the record once more.
    counts = (2, 3) if queue.workers.client == "Java" else (2,)
    same((first.deliveries, second.deliveries in counts, first.worker == second.worker), (1, True, False))
    queue.wait_until_empty()


def transactions(queue: Queue) -> None:
    """read_committed delivers no aborted record and no marker"""
    queue.create({"share.isolation.level": "read_committed"})
    queue.producer = Producer(queue.settings | {"transactional.id": queue.name})
    queue.producer.init_transactions()
    for values in (["a", "b"], ["aborted"], ["c"], ["aborted"], ["d"]):
        queue.producer.begin_transaction()
        queue.send(values)
        (queue.producer.abort_transaction if values == ["aborted"] else queue.producer.commit_transaction)()
    queue.start()
    queue.wait("finished", "abcd")
    same(queue.ids("got"), [*"abcd"])


def renewal(queue: Queue) -> None:
    """a renewed record stays with its worker for longer than a lock"""
    queue.create(SHORT_LOCK)
    queue.send(["a renew"])
    queue.start(2)
    queue.wait("finished", ["a"])
    same((len({event.worker for event in queue.events("got")}), set(queue.deliveries("a")), queue.ids("refused")), (1, {1}, []))


def record_limit(queue: Queue) -> None:
    """record_limit cuts a batch into pieces of two records"""
    queue.create()
    queue.send(numbered(6))
    queue.start(1, {"share.acquire.mode": "record_limit", "max.poll.records": 2})
    queue.wait("finished", numbered(6))
    same([event.kind for event in queue.workers.events[queue.name] if event.kind != "accept"], ["got", "got", "finished", "finished"] * 3)


def verifiable(queue: Queue) -> None:
    """Kafka's VerifiableShareConsumer consumes and acknowledges each record"""
    queue.create()
    queue.send(numbered(500))
    words = ["--bootstrap-server", queue.workers.bootstrap, "--topic", queue.name, "--group-id", queue.name, "--max-messages", "500"]
    command = [*JAVA, "org.apache.kafka.tools.VerifiableShareConsumer", *words, "--acknowledgement-mode", "sync"]
    lines = subprocess.run(command, stdout=subprocess.PIPE, stderr=ERRORS, timeout=120, check=True).stdout.splitlines()
    events = [json.loads(line) for line in lines]
    same(sum(event["count"] for event in events if event["name"] == "records_consumed"), 500)
    same(sum(event["count"] for event in events if event["name"] == "offsets_acknowledged" and event["success"]), 500)
    queue.wait_until_empty()


def with_workers(check: Callable[[Queue], None], workers: Workers) -> None:
    queue = Queue(workers)
    check(queue)
    queue.stop()


def main() -> bool:
    both = [sharing, implicit, verdicts, death, expiry, transactions]
    with contextlib.ExitStack() as stack:
        java, librdkafka = (stack.enter_context(Workers(client, os.environ["BOOTSTRAP"])) for client in CLIENTS)
        pairs = [(check, java) for check in [*both, renewal, record_limit, verifiable]] + [(check, librdkafka) for check in both]
        return run_all([(f"{workers.client}: {check.__doc__}", functools.partial(with_workers, check, workers)) for check, workers in pairs])


sys.exit(not main())
