"""The routines in which nodes stop and return."""

from __future__ import annotations

import re
import shutil
import time

from harness.commands import ottla
from stage import NARROW, WIDE, Stage
from waiting import within

# A node needs 9 s to copy this backlog, and 16 s beside the steady producers. It builds up in a stop of 20 s.
LONG_BACKLOG_SECONDS = 9
SHORT_BACKLOG_SECONDS = 3
START_SECONDS_MAX = 15


def rolling_restart(stage: Stage) -> None:
    """Each node restarts once the one before is in sync. The last one returns to a long backlog."""
    cluster = stage.prepare(NARROW)
    stage.begin()
    for node in (1, 2):
        cluster.stop(node)
        cluster.wait_until_out(node)
        cluster.start(node)
        stage.wait_until_in_sync()
    cluster.stop(3)
    return_to_backlog(stage, 3, LONG_BACKLOG_SECONDS)


def full_stop(stage: Stage) -> None:
    """The nodes stop and start in the order 1, 2, 3. Nodes 1 and 2 get the time to elect leaders without node 3."""
    cluster = stage.prepare(WIDE)
    for one in cluster.nodes.values():
        del one.settings["min.insync.replicas"]
    stage.begin()
    for node in (1, 2):
        with stage.ledger.change_of_leaders():
            cluster.stop(node)
        # The producers go on with the nodes that are left.
        time.sleep(2)
    cluster.stop(3)
    cluster.launch(1, 2)
    # This wait may end without them, because a node need not serve before node 3 is back.
    within(START_SECONDS_MAX, lambda: cluster.brokers() >= {1, 2})
    time.sleep(int(str(stage.settings["broker.session.timeout.ms"])) / 1000 + 2)
    cluster.start(3)
    stage.ledger.wait_for_flow()
    with stage.recovery():
        pass


def killed_node(stage: Stage) -> None:
    """The node with the active controller is killed, so that each run has the same and the worst case."""
    cluster = stage.prepare(NARROW)
    stage.begin()
    status = ottla(f"kafka-metadata-quorum --bootstrap-server {cluster.bootstrap} describe --status")
    node = int(re.findall(r"LeaderId:\s+(\d+)", status)[0])
    cluster.kill(node)
    return_to_backlog(stage, node, SHORT_BACKLOG_SECONDS)


def replaced_disk(stage: Stage) -> None:
    """Node 3 returns with an empty directory for its partitions. It keeps its metadata log, which has a directory of its own."""
    cluster = stage.prepare(NARROW)
    cluster.configure(3, {"metadata.log.dir": stage.disks[3] / "metadata"})
    stage.begin()
    cluster.stop(3)
    shutil.rmtree(stage.disks[3] / "data")
    (stage.disks[3] / "data").mkdir()
    cluster.configure(3, {"ottla.log.dirs.lost": "*"})
    return_to_backlog(stage, 3, LONG_BACKLOG_SECONDS)


def return_to_backlog(stage: Stage, node: int, link_seconds: float) -> None:
    stage.cluster.wait_until_out(node)
    stage.ledger.wait_for_flow()
    stage.write_backlog(link_seconds)
    stage.cluster.start(node)
    with stage.recovery(copies_to=node):
        pass
