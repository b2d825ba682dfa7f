"""The routines with an object store. Kafka has no backup, and no tier without a plugin."""

from __future__ import annotations

import os

import confluent_kafka as kafka
from disks import MIB
from harness.bucket import CountingBucket
from harness.commands import offsets
from stage import WIDE, Stage
from waiting import wait_until

from harness import LIMIT_SECONDS

BACKUP = "s3://bucket/backup"
TABLE_KEYS = 400
TABLE_VALUE_BYTES = 10_000
# A round of the cleaner waits up to 10 s for a flush, which is too long for each restore point.
COMPACTED_BEFORE = (2, 12)


def restore_points(stage: Stage) -> None:
    """20 restore points of the producers' logs and of a compacted table of 4 MB, in which one key changes twice between two of them."""
    bucket = open_bucket()
    cluster = stage.prepare(WIDE, {"log.cleaner.backoff.ms": 100})
    stage.begin()
    cluster.create("stock", [[1, 2, 3]], {"cleanup.policy": "compact", "max.compaction.lag.ms": 100})
    producer = kafka.Producer(cluster.client | {"enable.idempotence": True})
    consumer = kafka.Consumer(cluster.client | {"group.id": "stock", "enable.auto.commit": False, "fetch.wait.max.ms": 50})
    for key in range(TABLE_KEYS):
        producer.produce("stock", os.urandom(TABLE_VALUE_BYTES), f"article {key}")
    with stage.recovery():
        for point in range(3 if stage.is_short else 20):
            for value in (b"old", b"new"):
                producer.produce("stock", value, "tea")
            if producer.flush(LIMIT_SECONDS):
                raise TimeoutError("the table takes no records")
            if point in COMPACTED_BEFORE:
                wait_until_compacted(consumer, TABLE_KEYS + 2 * point)
            stage.command(f"backup create {BACKUP}")
    note(stage, bucket)
    stage.command(f"backup verify {BACKUP}")


def wait_until_compacted(consumer: kafka.Consumer, offset: int) -> None:
    def is_removed() -> bool:
        consumer.assign([kafka.TopicPartition("stock", 0, offset)])
        message = consumer.poll(2)
        return message is not None and not message.error() and (message.offset() or 0) > offset

    wait_until(f"the cleaner has removed offset {offset} of the table", is_removed, 0.5)


def small_local_limit(stage: Stage) -> None:
    """A tiered topic with local.retention.bytes=1 gets 16 MiB. The audit reads it from the store.

    In the end a local retention time sends the rest to the store, so that all sides upload the same records, however large their segments are.
    """
    bucket = open_bucket()
    cluster = stage.prepare(WIDE, {"ottla.tier.url": "s3://bucket/tier", "log.retention.check.interval.ms": 500})
    stage.begin()
    cluster.create("archive", [[1, 2, 3]], {"remote.storage.enable": "true", "local.retention.bytes": 1})
    with stage.recovery():
        stage.ledger.write("archive", 1, (4 if stage.is_short else 16) * MIB, 65_536, 2 * MIB)
        if stage.command("topic alter archive -c local.retention.ms=1000"):
            end = [len(stage.ledger.writers[-1].acknowledged)]
            wait_until("all records are only in the tier", lambda: offsets(cluster.bootstrap, "archive", "earliest-local") == end, 0.5)
    note(stage, bucket)


def open_bucket() -> CountingBucket:
    """Later nodes and commands get the bucket's keys in place of the caller's."""
    bucket = CountingBucket()
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        del os.environ[name]
    os.environ.update(bucket.keys)
    return bucket


def note(stage: Stage, bucket: CountingBucket) -> None:
    stage.figures.store_bytes = bucket.moved_bytes
    stage.figures.store_requests = bucket.requests
