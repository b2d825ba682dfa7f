"""Members of a group with librdkafka, for `churn.py`. Arguments: the name of topic and group, and the protocol."""
import contextlib
import os
import sys
import threading

from checks import BOOTSTRAP
from confluent_kafka import Consumer, KafkaException, TopicPartition

NAME, PROTOCOL = sys.argv[1:]
SETTINGS = {
    "eager": {"partition.assignment.strategy": "range", "session.timeout.ms": 20000},
    "cooperative": {"partition.assignment.strategy": "cooperative-sticky", "session.timeout.ms": 20000},
    "consumer": {"group.protocol": "consumer"},
}


def member(name: str, leaving: threading.Event) -> None:
    def say(*words: object) -> None:
        os.write(1, f"{name} {' '.join(map(str, words))}\n".encode())

    consumer = Consumer({"bootstrap.servers": BOOTSTRAP, "group.id": NAME, "auto.offset.reset": "earliest", "enable.auto.commit": False,
                         **SETTINGS[PROTOCOL]})
    consumer.subscribe([NAME], on_assign=lambda _, places: [say("owns", at.partition) for at in places],
                       on_revoke=lambda _, places: [say("drops", at.partition) for at in places])
    while not leaving.is_set():
        record = consumer.poll(0.5)
        if record is None or record.error():
            continue
        say("reads", record.partition(), record.offset(), record.offset() + 1)
        # The coordinator rejects commits during a rebalance.
        with contextlib.suppress(KafkaException):
            at, = consumer.commit(offsets=[TopicPartition(NAME, record.partition(), record.offset() + 1)], asynchronous=False)
            if not at.error:
                say("commits", at.partition, at.offset)
    consumer.close()


events: dict[str, threading.Event] = {}
for verb, who in map(str.split, sys.stdin):
    if verb == "join":
        events[who] = threading.Event()
        threading.Thread(target=member, args=(who, events[who]), daemon=True).start()
    else:
        events[who].set()
