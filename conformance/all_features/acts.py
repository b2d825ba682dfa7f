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
from history import damaged, difference_at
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


def kill_lake(life: Life, dice: random.Random) -> None:
    time.sleep(dice.random() * 2)
    life.lake.kill()
    life.lake.launch()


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
    life.command("config set delete.retention.ms=100 --topic table --allow-data-loss")
    time.sleep(3 + dice.random() * 3)
    life.command("config unset delete.retention.ms --topic table")


def damage_pack(life: Life, dice: random.Random) -> None:
    began_ms = int(time.time() * 1000)
    life.next_point()
    packs = life.bucket.objects("backup/packs/")
    # The last large pack of the topic `logs`.
    name = max(name for name, content in packs.items() if len(content) > 500_000)
    life.bucket.overwrite({name: damaged(packs[name], dice.randrange(100_000))})
    with life.single("damaged") as node:
        restore = f"backup restore {life.url} --data {node.folder}/data"
        done = attempt(restore)
        lost_topics = re.findall(r"offsets \d+ to \d+ of (\S+)-\d+", done.stderr)
        if done.returncode != 0:
            life.expect(lost_topics, f"the restore does not name the lost records: {done.stderr}")
            shutil.rmtree(node.folder, ignore_errors=True)
            attempt(f"{restore} --skip-damaged")
        restored = read_topics(node.start().address, ["logs", "orders", "payments"])
        for topic in ("logs", "orders", "payments"):
            records = restored[topic].records
            if topic in lost_topics:
                life.expect(set(records[0]) <= set(life.applications.ledger[topic][0]), f"the restored {topic} has damaged records")
            else:
                difference = difference_at(life, topic, records, began_ms, int(time.time() * 1000))
                life.expect(not difference, f"the restore of a damaged backup: {difference}")
    shutil.rmtree(node.folder)
    life.succeeds(f"backup create {life.url} --full -b {life.address}")
    life.succeeds(restore)
    shutil.rmtree(node.folder)
    life.bucket.overwrite({name: packs[name]})


def lose_disk(life: Life, dice: random.Random) -> None:
    """The only disk of the first node is replaced. One topic has no other replica, so the backup has its last copy."""
    name = f"_alone-{dice.randrange(1 << 30)}"
    ottla(f"kafka-topics --bootstrap-server {life.address} --create --topic {name} --replica-assignment 1 --config cleanup.policy=delete")
    life.command(f"produce {name}", "one\ntwo\nthree\n")
    written = read_topics(life.address, [name])[name].records
    life.next_point()
    node = life.nodes[0]
    node.kill()
    shutil.rmtree(node.folder / "data")
    node.settings["ottla.log.dirs.lost"] = "*"
    node.start()
    del node.settings["ottla.log.dirs.lost"]
    life.next_point()
    life.until_in_sync()
    health = attempt(f"cluster health -b {life.address}")
    points = set(re.findall(r"--point (\d+)", health.stdout))
    life.expect(health.returncode != 0 and points, f"health does not name the last good restore point: {health.stdout}")
    restore = f"backup restore {life.url} --topic {name} --as {name}-old -b {life.address}"
    life.expect(attempt(restore).returncode != 0, "the restore of an emptied topic succeeds")
    until("the later restore points expire", lambda: all(int(point) + 1 not in life.points() for point in points))
    for point in points:
        if life.succeeds(f"{restore} --point {point}"):
            life.expect(read_topics(life.address, [f"{name}-old"])[f"{name}-old"].records == written, "the kept restore point lacks records")
        life.succeeds(f"backup accept-loss {life.url} --point {point}")
    for topic in (name, f"{name}-old"):
        attempt(f"topic delete {topic} -b {life.address}")


def restore_mirrored_topic(life: Life, dice: random.Random) -> None:
    name = f"restored-{dice.randrange(1 << 30)}"

    def copies() -> list[bytes | None]:
        return [record[2] for topic in read_topics(life.target.address, [name]).values() for record in topic.records[0]]

    life.command(f"topic create {name} -p 1 {DELETING}")
    life.command(f"produce {name}", "one\ntwo\n")
    life.next_point()
    until("the target has the topic", lambda: b"two" in copies())
    life.command(f"topic delete {name}")
    life.succeeds(f"backup restore {life.url} --topic {name} -b {life.address}")
    life.command(f"produce {name}", "three\n")
    until("the target has the new record", lambda: b"three" in copies())
    life.expect(copies() == [b"one", b"two", b"three"], f"the copy of a restored topic has {copies()}")
    life.command(f"topic delete {name}")


def empty_store(life: Life, _: random.Random) -> None:
    life.next_point()
    life.bucket.remove("backup/")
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
    """Retention removes the oldest order, which the backup, the mirror and the lake have."""
    ledger = life.applications.ledger["orders"][0]
    removed = life.removed.setdefault("orders", {}).setdefault(0, [])
    if ledger:
        life.next_point()
        until("the target has the order", lambda: any(ledger[0] in one.records[0] for one in read_topics(life.target.address, ["orders"]).values()))
        life.succeeds(f"lake {life.lake_words} --exit")
        removed.append(ledger.pop(0))
        delete_before(life, TopicPartition("orders", 0, len(removed)))


def delete_before(life: Life, place: TopicPartition) -> None:
    for deletion in life.admin.delete_records([place]).values():
        deletion.result(LIMIT_SECONDS)


def lose_all_disks(life: Life) -> None:
    """Ends the life: the same settings start an empty cluster, which must leave the backup alone."""
    life.webhooks.kill()
    life.lake.kill()
    life.mirror.stop()
    for node in life.nodes:
        node.kill()
    points = life.points()
    for node in life.nodes:
        shutil.rmtree(node.folder / "data")
    since = [len(node.log) for node in life.nodes]
    for node in life.nodes:
        node.launch()
    assert all(node.line("^  cluster ", line) for node, line in zip(life.nodes, since, strict=True))
    # The brokers of the lost cluster are gone, so the writer of the new one begins at once.
    until("the backup reacts", lambda: life.points() != points or "a backup has failed" in attempt(f"cluster health -b {life.address}").stdout)
    life.expect(life.points() == points, "the empty cluster has added a point")


ACTS: list[Callable[[Life, random.Random], None]] = [
    kill_broker, kill_mirror, restore_during_restart, create_topic_again, erase_key, damage_pack,
    empty_store, add_partition, move_replicas, empty_target, mirror_twice, delete_records,
    kill_push, stop_receiver, lose_disk, restore_mirrored_topic, kill_lake,
]
