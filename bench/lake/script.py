"""Copies a topic of Avro records to an Iceberg table with confluent-kafka and pyiceberg. Prints its CPU seconds after the imports.

usage: script.py BOOTSTRAP TOPIC RECORDS SCHEMA FOLDER
"""

import io
import json
import sys
import time

import fastavro
import pyarrow
from confluent_kafka import Consumer, TopicPartition
from pyiceberg.catalog.memory import InMemoryCatalog

ROWS_PER_COMMIT = 250_000


def copy(bootstrap: str, topic: str, records: str, schema: str, folder: str) -> None:
    parsed = fastavro.parse_schema(json.loads(schema))
    catalog = InMemoryCatalog("lake", warehouse=folder)
    catalog.create_namespace("lake")
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "script", "enable.auto.commit": False, "fetch.queue.backoff.ms": 10})
    consumer.assign([TopicPartition(topic, index, 0) for index in consumer.list_topics(topic).topics[topic].partitions])
    left = int(records)
    while left:
        rows: list[dict[str, object]] = []
        while len(rows) < min(left, ROWS_PER_COMMIT):
            fetched = consumer.consume(min(10_000, left - len(rows)), 60)
            assert fetched, "the topic has too few records"
            for record in fetched:
                row = fastavro.schemaless_reader(io.BytesIO(record.value()[5:]), parsed)
                row.update(kafka_partition=record.partition(), kafka_offset=record.offset(), kafka_timestamp=record.timestamp()[1], kafka_key=record.key())
                rows.append(row)
        columns = pyarrow.Table.from_pylist(rows)
        catalog.create_table_if_not_exists(("lake", topic), columns.schema).append(columns)
        left -= len(rows)
    consumer.close()


if __name__ == "__main__":
    began = time.process_time()
    copy(*sys.argv[1:])
    print(time.process_time() - began)
