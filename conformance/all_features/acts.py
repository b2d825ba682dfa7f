"""The faults and the habits of an operator. Each happens while the applications work. A new feature adds its own.

A sleep only lets the applications work for a while. It waits for no event.
"""

from __future__ import annotations

import json
import random
import re
import shutil
import time
from collections.abc import Callable

from confluent_kafka import TopicPartition
from harness.commands import attempt, ottla
from life import DELETING, Life
from reader import read_topics

from harness import LIMIT_SECONDS, until


def kill_broker(life: Life, dice: random.Random) -> None:
    node = dice.choice(life.nodes)
    node.kill()
    time.sleep(dice.random() * 3)
    node.start()


def kill_mirror(life: Life, dice: random.Random) -> None:
    time.sleep(dice.random() * 2)
    life.mirror.kill()
    life.mirror.launch()


def kill_push(life: Life, dice: random.Random) -> None:
    time.sleep(dice.random() * 2)
    life.webhooks.kill()
    life.webhooks.launch()


def stop_receiver(life: Life, dice: random.Random) -> None:
    life.webhooks.receiver.stop()
    time.sleep(2 + dice.random() * 5)
    life.webhooks.receiver.start()


def restore_during_restart(life: Life, dice: random.Random) -> None:
    life.next_point()
    node = dice.choice(life.nodes)
    node.stop()
    life.expect(not life.is_healthy(), "health is green while a broker is down")
    is_restored = life.succeeds(f"backup restore {life.url} --topic orders --as _copy --no-groups -b {life.address}")
    node.start()
    if is_restored:
        replicas = read_topics(life.address, ["_copy"])["_copy"].replicas
        life.expect(replicas == 3, f"the restored topic has {replicas} replicas")
        life.command("topic delete _copy")


def create_topic_again(life: Life, dice: random.Random) -> None:
    name = f"_again-{dice.randrange(1 << 30)}"
    for text in ("one\ntwo\nthree\n", "late\n"):
        attempt(f"topic delete {name} -b {life.address}")
        life.command(f"topic create {name} -p 1 {DELETING}")
        life.command(f"produce {name}", text)
        life.next_point()
    done = attempt(f"backup restore {life.url} --topic {name} --as {name}-old -b {life.address}")
    life.expect(done.returncode != 0 and "3 offsets" in done.stderr, f"the restore of a name with two topics says: {done.stdout}{done.stderr}")
    for topic in (name, f"{name}-old"):
        attempt(f"topic delete {topic} -b {life.address}")


def erase_key(life: Life, dice: random.Random) -> None:
    """The key and its tombstone leave the log. The backup may miss the tombstone."""
    life.command("config set delete.retention.ms=100 --topic table")
    time.sleep(3 + dice.random() * 3)
    life.command("config unset delete.retention.ms --topic table")


def damage_pack(life: Life, dice: random.Random) -> None:
    life.next_point()
    largest = max(life.url.glob("packs/*/*"), key=lambda path: (path.stat().st_size > 500_000, path.stat().st_mtime))
    with largest.open("r+b") as file:
        file.seek(dice.randrange(100_000))
        file.write(b"damage")
    done = attempt(f"backup restore {life.url} --data {life.folder}/damaged")
    shutil.rmtree(life.folder / "damaged", ignore_errors=True)
    life.expect(done.returncode == 0 or re.search(r"offsets \d+ to \d+ of \S+-\d+", done.stderr), f"the restore does not name the lost records: {done.stderr}")
    life.succeeds(f"backup create {life.url} --full -b {life.address}")


def empty_store(life: Life, _: random.Random) -> None:
    life.next_point()
    life.url.rename(life.folder / "lost")
    shutil.rmtree(life.folder / "lost")
    life.next_point()
    life.next_point()
    life.expect(not life.is_healthy(), "health is green although the store has lost its points")
    life.succeeds(f"backup create {life.url} --full -b {life.address}")


def add_partition(life: Life, _: random.Random) -> None:
    count = len(life.admin.list_topics(timeout=LIMIT_SECONDS).topics["transfers"].partitions)
    if count < 8:
        life.command(f"topic alter transfers -p {count + 1}")


def move_replicas(life: Life, dice: random.Random) -> None:
    plan = {"version": 1, "partitions": [{"topic": "transfers", "partition": 0, "replicas": dice.sample([1, 2, 3], 2)}]}
    (file := life.folder / "plan.json").write_text(json.dumps(plan))
    life.succeeds(f"kafka-reassign-partitions --bootstrap-server {life.address} --reassignment-json-file {file} --execute --additional")


def empty_target(life: Life, _: random.Random) -> None:
    """An operator empties the copy after a rehearsal."""
    life.mirror.stop()
    life.succeeds(f"mirror {life.sides} logs --exit")
    life.succeeds(f"topic empty logs -b {life.target.address}")
    life.expect(attempt(f"mirror {life.sides} logs --exit").returncode != 0, "the mirror reports success for an emptied topic")
    life.succeeds(f"topic delete logs -b {life.target.address}")
    life.mirror.launch()


def mirror_twice(life: Life, dice: random.Random) -> None:
    name = f"_twice-{dice.randrange(1 << 30)}"
    life.command(f"topic create {name} -p 1 {DELETING}")
    life.command(f"produce {name}", "one\ntwo\nthree\n")
    life.next_point()
    delete_before(life, TopicPartition(name, 0, 1))
    life.succeeds(f"mirror {life.sides} {name} --name rehearsal --exit")
    if attempt(f"mirror {life.sides} {name} --name migration --exit").returncode == 0:
        life.expect(False, "a second mirror doubles a topic")
    else:
        ottla(f"produce {name} -b {life.target.address}", "two\nthree\n")
    for mirror in ("rehearsal", "migration"):
        life.expect(attempt(f"mirror verify {life.sides} {name} --name {mirror}").returncode != 0, "verify passes a doubled topic")
    life.command(f"topic delete {name}")


def delete_records(life: Life, _: random.Random) -> None:
    """Retention removes the oldest order, which the backup and the mirror have."""
    ledger = life.applications.ledger["orders"][0]
    removed = life.removed.setdefault("orders", {}).setdefault(0, [])
    if ledger:
        life.next_point()
        until("the target has the order", lambda: any(ledger[0] in one.records[0] for one in read_topics(life.target.address, ["orders"]).values()))
        removed.append(ledger.pop(0))
        delete_before(life, TopicPartition("orders", 0, len(removed)))


def delete_before(life: Life, place: TopicPartition) -> None:
    for deletion in life.admin.delete_records([place]).values():
        deletion.result(LIMIT_SECONDS)


def lose_all_disks(life: Life) -> None:
    """Ends the life: the same settings start an empty cluster, which must leave the backup alone."""
    life.webhooks.kill()
    life.mirror.stop()
    for node in life.nodes:
        node.kill()
    points = sorted(life.url.glob("points/*"))
    for node in life.nodes:
        shutil.rmtree(node.folder / "data")
    since = [len(node.log) for node in life.nodes]
    for node in life.nodes:
        node.launch()
    assert all(node.line("^  cluster ", line) for node, line in zip(life.nodes, since, strict=True))
    # The brokers of the lost cluster are gone, so the writer of the new one begins at once.
    until("the backup reacts", lambda: sorted(life.url.glob("points/*")) != points or "a backup has failed" in attempt(f"cluster health -b {life.address}").stdout)
    life.expect(sorted(life.url.glob("points/*")) == points, "the empty cluster has added a point")


ACTS: list[Callable[[Life, random.Random], None]] = [
    kill_broker, kill_mirror, restore_during_restart, create_topic_again, erase_key, damage_pack,
    empty_store, add_partition, move_replicas, empty_target, mirror_twice, delete_records,
    kill_push, stop_receiver,
]
