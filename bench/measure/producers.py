"""Loads with librdkafka that rdkafka_performance lacks. Each runs in a process of its own, and prints its figures as JSON.

usage: producers.py compressed BOOTSTRAP TOPIC CODEC COUNT
       producers.py steady BOOTSTRAP TOPIC RECORDS_PER_SECOND COUNT
       producers.py transactions BOOTSTRAP TOPIC SECONDS
       producers.py churn BOOTSTRAP NAME SECONDS
"""
from __future__ import annotations

import itertools
import json
import random
import sys
import time

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

RECORD_BYTES, PARTITIONS, RECORDS_PER_TRANSACTION = 1024, 6, 60
RECORDS_AT_ONCE = 100
LIMIT_S = 60


def orders() -> list[bytes]:
    """JSON that shrinks to about a third. The constant text of rdkafka_performance would shrink to nothing."""
    chance = random.Random(1)

    def line() -> dict[str, object]:
        return {"item": f"sku-{chance.randrange(100_000)}", "count": chance.randrange(9), "cents": chance.randrange(100_000),
                "state": chance.choice(["new", "paid", "packed", "shipped"])}

    return [json.dumps([line() for _ in range(20)]).encode()[:RECORD_BYTES] for _ in range(4096)]


def compressed(servers: str, topic: str, codec: str, count: str) -> dict[str, float]:
    producer = Producer({"bootstrap.servers": servers, "compression.type": codec})
    values = orders()
    began = time.monotonic()
    for value in itertools.islice(itertools.cycle(values), int(count)):
        while len(producer) > 50_000:
            producer.poll(0.01)
        producer.produce(topic, value)
    producer.flush()
    return {"mb_per_s": int(count) * RECORD_BYTES / 1e6 / (time.monotonic() - began)}


def steady(servers: str, topic: str, rate: str, count: str) -> dict[str, float]:
    """Sends at a fixed rate. rdkafka_performance would spin between its records, and take a whole processor."""
    producer = Producer({"bootstrap.servers": servers})
    value = bytes(RECORD_BYTES)
    began = time.monotonic()
    for sent in range(0, int(count), RECORDS_AT_ONCE):
        time.sleep(max(began + sent / int(rate) - time.monotonic(), 0))
        producer.poll(0)
        while len(producer) > 50_000:
            producer.poll(0.01)
        for _ in range(min(RECORDS_AT_ONCE, int(count) - sent)):
            producer.produce(topic, value)
    producer.flush()
    return {"mb_per_s": int(count) * RECORD_BYTES / 1e6 / (time.monotonic() - began)}


def transactions(servers: str, topic: str, seconds: str) -> dict[str, float]:
    producer = Producer({"bootstrap.servers": servers, "transactional.id": topic, "linger.ms": 0})
    producer.init_transactions(LIMIT_S)
    producer.list_topics(topic)
    took: list[float] = []
    end = time.monotonic() + float(seconds)
    while (begin := time.monotonic()) < end:
        producer.begin_transaction()
        for number in range(RECORDS_PER_TRANSACTION):
            producer.produce(topic, bytes(RECORD_BYTES), partition=number % PARTITIONS)
        producer.commit_transaction(LIMIT_S)
        took.append((time.monotonic() - begin) * 1e3)
    return {"count": len(took), "per_s": len(took) / sum(took) * 1e3, "p99_ms": sorted(took)[(len(took) * 99 - 1) // 100]}


def churn(servers: str, prefix: str, seconds: str) -> dict[str, float]:
    """Each round has a new topic, group and transactional id, with new connections. It deletes the topic and the group."""
    common, rounds = {"bootstrap.servers": servers, "log_level": 0}, 0
    admin, end = AdminClient(common), time.monotonic() + float(seconds)
    while time.monotonic() < end:
        rounds += 1
        name = f"{prefix}-{rounds}"
        admin.create_topics([NewTopic(name, PARTITIONS, 3)])[name].result()
        producer = Producer({**common, "transactional.id": name})
        producer.init_transactions(LIMIT_S)
        producer.begin_transaction()
        for number in range(RECORDS_PER_TRANSACTION):
            producer.produce(name, bytes(RECORD_BYTES), partition=number % PARTITIONS)
        producer.commit_transaction(LIMIT_S)
        consumer = Consumer({**common, "group.id": name, "group.protocol": "consumer", "auto.offset.reset": "earliest"})
        consumer.subscribe([name])
        if len(consumer.consume(RECORDS_PER_TRANSACTION, LIMIT_S)) != RECORDS_PER_TRANSACTION:
            sys.exit(f"the consumer of {name} did not get all records")
        consumer.commit(offsets=[TopicPartition(name, 0, 1)], asynchronous=False)
        consumer.close()
        admin.delete_consumer_groups([name])[name].result()
        admin.delete_topics([name])[name].result()
    return {"rounds": rounds}


if __name__ == "__main__":
    if sys.argv[1] in ("compressed", "steady"):
        print(json.dumps({"compressed": compressed, "steady": steady}[sys.argv[1]](*sys.argv[2:6])))
    else:
        print(json.dumps({"transactions": transactions, "churn": churn}[sys.argv[1]](*sys.argv[2:5])))
