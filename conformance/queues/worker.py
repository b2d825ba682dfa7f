"""librdkafka's share consumers, one thread each. `workers.py` describes the commands and the events."""

import os
import sys
import threading
import time

from confluent_kafka import AcknowledgeType, KafkaException, Message, ShareConsumer

TYPES = {"release": AcknowledgeType.RELEASE, "reject": AcknowledgeType.REJECT}


def tell(kind: str, name: str, record: Message) -> None:
    fields = [kind, name, record.partition(), record.offset(), record.delivery_count(), time.time_ns() // 10**6, text(record)]
    os.write(1, (" ".join(map(str, fields)) + "\n").encode())


def text(record: Message) -> str:
    return (record.value() or b"").decode()


def step_of(record: Message) -> str:
    steps = text(record).split()[1:] or ["accept"]
    return steps[min(record.delivery_count() or 1, len(steps)) - 1]


def handle(name: str, consumer: ShareConsumer, records: list[Message], is_explicit: bool, stop: threading.Event) -> None:
    for record in records:
        tell("got", name, record)
    for record in records:
        step = step_of(record)
        stop.wait({"slow": 0.05, "hold": 3600}.get(step, 0))
        tell(step if step in TYPES else "accept", name, record)
        if is_explicit:
            consumer.acknowledge(record, TYPES.get(step, AcknowledgeType.ACCEPT))
    errors = {one.partition: error for one, error in consumer.commit_sync(20).items()}
    for record in records:
        is_stored = errors.get(record.partition() or 0, "no answer") is None
        tell("refused" if not is_stored else "released" if step_of(record) == "release" else "finished", name, record)


def work(name: str, topic: str, settings: dict[str, str], stop: threading.Event) -> None:
    with ShareConsumer({"bootstrap.servers": sys.argv[1], "log_level": 0, **settings}) as consumer:
        consumer.subscribe([topic])
        while not stop.is_set():
            try:
                if records := [record for record in consumer.poll(0.5) if not record.error()]:
                    handle(name, consumer, records, settings["share.acknowledgement.mode"] == "explicit", stop)
            except KafkaException as error:
                print(name, error, file=sys.stderr)
    os.write(1, f"stopped {name} 0 0 0 0 -\n".encode())


def main() -> None:
    stops: dict[str, threading.Event] = {}
    os.write(1, b"ready\n")
    for line in sys.stdin:
        verb, name, *rest = line.split()
        stop = stops.setdefault(name, threading.Event())
        if verb == "stop":
            stop.set()
        else:
            settings = dict(pair.split("=") for pair in rest[1:])
            threading.Thread(target=work, args=(name, rest[0], settings, stop), daemon=True).start()
    os._exit(0)


main()
