"""The cases of security/clients.py with librdkafka or kafka-python, as the argument says."""

import json
import logging
import multiprocessing
import os
import sys
import time
from typing import Any

import confluent_kafka
import kafka
from kafka.net.sasl.oauth import AbstractTokenProvider


def librdkafka(case: dict[str, Any]) -> Any:
    def refused(error: Any) -> None:
        if error.name() in ("_SSL", "_AUTHENTICATION") or "alert" in error.str():
            raise confluent_kafka.KafkaException(error)

    settings = case["librdkafka"] | {"error_cb": refused, "log_level": 0}
    if case["mechanism"] == "OAUTHBEARER":
        settings["oauth_cb"] = lambda _: (case["token"], time.time() + 3000)
    producer = confluent_kafka.Producer(settings)
    for pause_ms in case["pauseMs"], 0:
        producer.produce(case["topic"], case["value"])
        producer.flush(60)
        time.sleep(pause_ms / 1000)
    consumer = confluent_kafka.Consumer(settings | {"group.id": case["topic"], "enable.auto.commit": False})
    consumer.assign([confluent_kafka.TopicPartition(case["topic"], 0, 1)])
    return consumer.consume(1, 60)[0].value()


def kafka_python(case: dict[str, Any]) -> Any:
    class Tokens(AbstractTokenProvider):
        def token(self) -> Any:
            return case["token"]

    settings = {
        "bootstrap_servers": case["broker"],
        "reconnect_backoff_max_ms": 200,
        "security_protocol": case["protocol"],
        "ssl_cafile": case["ca"] or None,
        "ssl_certfile": case["certificate"] or None,
        "ssl_keyfile": case["certificate"] or None,
        "sasl_mechanism": case["mechanism"] or None,
        "sasl_plain_username": case["user"],
        "sasl_plain_password": case["password"],
        "sasl_oauth_token_provider": Tokens(),
    }
    producer = kafka.KafkaProducer(**settings)
    for pause_ms in case["pauseMs"], 0:
        producer.send(case["topic"], case["value"].encode()).get(60)
        time.sleep(pause_ms / 1000)
    records = kafka.KafkaConsumer(auto_offset_reset="earliest", consumer_timeout_ms=60000, **settings)
    # kafka-python can overlook a subscription that comes during its first request for metadata.
    records.partitions_for_topic(case["topic"])
    records.assign([kafka.TopicPartition(case["topic"], 0)])
    return next(record.value for record in records if record.offset == 1)


def run(case: dict[str, Any]) -> None:
    def end(outcome: str) -> None:
        os.write(1, f"{case['topic']} {outcome}\n".encode())
        os._exit(0)

    class FirstFailure(logging.Handler):
        """kafka-python only logs a refusal, and retries. It drops an answer that it reads together with the close."""

        def emit(self, record: logging.LogRecord) -> None:
            if record.getMessage().startswith("Bootstrap connection") and "socket disconnected" not in record.getMessage():
                end(record.getMessage())

    logging.getLogger("kafka").addHandler(FirstFailure(logging.WARNING))
    try:
        value = (librdkafka if sys.argv[1] == "librdkafka" else kafka_python)(case)
        end("read back" if value == case["value"].encode() else "another value")
    except confluent_kafka.KafkaException as error:
        end(repr(error))


for one in json.load(sys.stdin):
    multiprocessing.get_context("fork").Process(target=run, args=[one]).start()
