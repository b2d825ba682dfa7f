"""The routines that add or remove disks and nodes. Kafka has no planner, so it gets a reassignment with the same aim."""

from __future__ import annotations

import json
import time
from collections.abc import Callable

import disks
from disks import MIB
from stage import NARROW, WIDE, Stage
from waiting import wait_until

BULK_RECORD_BYTES = 65_536
BACKLOG_SECONDS = 6
BALANCER_INTERVAL_SECONDS = 0.5


def added_disk(stage: Stage) -> None:
    """Node 3's disk is 82 % full. It gets one that is four times as large, and then a new topic, half of which would fill the old."""
    cluster = stage.prepare(WIDE, disk_bytes=64 * MIB)
    old = stage.disks[3]
    new = disks.mount(cluster.nodes[3].folder / "new", 256 * MIB)
    stage.begin()
    cluster.stop(3)
    cluster.wait_until_out(3)
    disks.fill(old / "ballast", 0.82)
    cluster.configure(3, {"log.dirs": f"{old / 'data'},{new / 'data'}"})
    cluster.start(3)
    # A start may remove files of the node.
    disks.fill(old / "ballast", 0.82)
    stage.wait_until_in_sync()
    with stage.recovery():
        cluster.create("views", [[3]] * 6, {"min.insync.replicas": 1})
        stage.ledger.write("views", 6, 27 * MIB, BULK_RECORD_BYTES, WIDE.bytes_per_second / 2)
        # If the old disk has become full, the audit needs this room.
        (old / "ballast").unlink()


def added_node(stage: Stage) -> None:
    cluster = stage.prepare(NARROW)
    stage.begin()
    stage.write_backlog(BACKLOG_SECONDS)
    cluster.start(4)
    with stage.recovery(copies_to=4):
        if cluster.is_kafka:
            reassign(stage, lambda index, replicas: [4 if node == index % 4 else node for node in replicas])
        elif stage.command("cluster rebalance", may_repeat=True):
            wait_until("node 4 has replicas", lambda: any(4 in one.replicas for one in cluster.partitions().values()))


def decommission(stage: Stage) -> None:
    stage.prepare(NARROW)
    stage.begin(nodes=4)
    stage.write_backlog(2 * BACKLOG_SECONDS)
    remove_fourth_node(stage)


def lowered_retention(stage: Stage) -> None:
    """Four disks are two thirds full, so three cannot hold the replicas. A lower retention makes room for a decommission."""
    quick = {"log.retention.check.interval.ms": 300, "log.segment.delete.delay.ms": 0, "log.initial.task.delay.ms": 0}
    cluster = stage.prepare(WIDE, quick | {"ottla.balance.interval.ms": round(1000 * BALANCER_INTERVAL_SECONDS)}, disk_bytes=40 * MIB)
    stage.begin(nodes=4)
    cluster.create("events", cluster.spread(), {"segment.bytes": MIB})
    stage.ledger.expiring.add("events")
    stage.ledger.write("events", 4, 29 * MIB, BULK_RECORD_BYTES)
    # The balancer gets the time to see the partitions at their largest.
    time.sleep(4 * BALANCER_INTERVAL_SECONDS)
    # Kafka's script needs no confirmation, so the same words work with each release.
    shortening = f"--alter --topic events --add-config retention.bytes={MIB}"
    if stage.command(f"kafka-configs --bootstrap-server {cluster.bootstrap} {shortening}"):
        wait_until("retention has freed the disks", lambda: max(map(disks.used_share, stage.disks.values())) < 0.45)
    remove_fourth_node(stage)


def remove_fourth_node(stage: Stage) -> None:
    cluster = stage.cluster
    with stage.recovery():
        if cluster.is_kafka:
            is_moved = reassign(stage, lambda _, replicas: [min({1, 2, 3} - set(replicas)) if node == 4 else node for node in replicas])
        else:
            is_moved = stage.command("cluster decommission 4", may_repeat=True)
        if is_moved:
            wait_until("node 4 has no replicas", lambda: all(4 not in one.replicas for one in cluster.partitions().values()))
    if is_moved:
        cluster.stop(4)
        wait_until("node 4 is down", lambda: 4 not in cluster.brokers())
        if not cluster.is_kafka:
            stage.command("cluster decommission 4", may_repeat=True)
        stage.ledger.wait_for_flow()


def reassign(stage: Stage, target: Callable[[int, list[int]], list[int]]) -> bool:
    """`target` gives the new replicas of a partition from its index and its replicas."""
    plan = {(topic, index): target(index, one.replicas) for (topic, index), one in stage.cluster.partitions().items()}
    file = stage.folder / "reassignment.json"
    file.write_text(json.dumps({"version": 1, "partitions": [{"topic": t, "partition": i, "replicas": nodes} for (t, i), nodes in plan.items()]}))
    if not stage.command(f"kafka-reassign-partitions --bootstrap-server {stage.cluster.bootstrap} --execute --reassignment-json-file {file}"):
        return False
    wait_until("the reassignment has ended", lambda: {at: one.replicas for at, one in stage.cluster.partitions().items()} == plan, 0.2)
    return True
