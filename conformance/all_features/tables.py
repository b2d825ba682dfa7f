"""`ottla lake` copies topics all the time. DuckDB must find each committed record once, also those that the cluster has deleted since."""

from __future__ import annotations

from harness.lake import open_duckdb
from reader import Partitions

LAKE_URL = "s3://bucket/lake"
# These have deletions, transactions, a tier, and kafkajs as their producer.
LAKE_TOPICS = ("orders", "transfers", "logs", "scores")


def table_difference(topic: str, ledger: Partitions, removed: Partitions) -> str:
    """Returns an empty text if they agree."""
    columns = "kafka_partition, epoch_ms(kafka_timestamp), coalesce(encode(kafka_key), kafka_key_bytes), coalesce(encode(kafka_value), kafka_value_bytes)"
    query = f"SELECT {columns}, kafka_headers FROM iceberg_scan('{LAKE_URL}/{topic}') ORDER BY kafka_partition, kafka_offset"
    with open_duckdb() as database:
        rows = database.execute(query).fetchall()
    found = [(index, time, key, value, tuple((one["key"], one["value"]) for one in headers)) for index, time, key, value, headers in rows]
    expected = [(index, *record) for index in sorted(ledger) for record in removed.get(index, []) + ledger[index]]
    return "" if found == expected else f"{topic} has {len(found)} rows for {len(expected)} records, and differs in {str(set(found) ^ set(expected))[:300]}"
