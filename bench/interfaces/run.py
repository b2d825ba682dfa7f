#!/usr/bin/env python3
"""Times each feature through each interface, at a usual size and at ten times that, and prints a Markdown table.

A cell has three figures in seconds: the elapsed time, the processor time of the command, and that of all nodes. Where this
program is the client, it has a dash for the command. Growth is the processor time of one unit at the large size, divided by
that at the usual size: 1.0 is linear, and less means that fixed costs count. A peer does the same job on the same nodes.

Each row runs once and checks its result. The exit code is 1 if a row fails. The nodes keep their data in $TMPDIR; inputs and
outputs take up to 4 GB in /dev/shm.
"""

from __future__ import annotations

import argparse
import contextlib
import http.client
import os
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

sys.path.insert(1, str(Path(__file__).resolve().parents[2] / "harness/python"))
sys.path.append(str(Path(__file__).resolve().parents[1] / "measure"))

from harness.commands import cluster
from jobs import Job
from rig import Cost, Rig
from rows import SUITES, Row, Suite

from harness import Node, free_addresses

FACTOR = 10
WARM_UP_RECORDS = 600_000
FAILURES = (AssertionError, OSError, RuntimeError, ValueError, LookupError, subprocess.SubprocessError, http.client.HTTPException)
HEAD = (
    "| row | usual size | usual: wall / client / node | ten times | growth: client / node | peer | peer, usual | peer, ten times |\n"
    "|--|--:|--|--|--|--|--|--|"
)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=Path, help="an optimized build with all features")
    parser.add_argument("--only", metavar="REGEX", type=re.compile, default="", help="run the rows whose names match")
    parser.add_argument("--scale", metavar="X", type=float, default=1, help="multiply all sizes by this")
    flags = parser.parse_args()
    chosen = [(suite, rows) for suite in SUITES if (rows := [row for row in suite.rows if flags.only.search(f"{suite.name}: {row.name}")])]
    if not chosen:
        parser.error("no row matches --only")
    if not flags.scale > 0:
        parser.error("--scale must be above 0")
    os.environ["OTTLA"] = str(flags.binary.resolve())
    print(HEAD, flush=True)
    has_failed = False
    with tempfile.TemporaryDirectory(dir="/dev/shm") as files:
        for suite, rows in chosen:
            began = time.monotonic()
            usual, large = (measure(suite, rows, flags.scale, factor, Path(files)) for factor in (1, FACTOR))
            for row, small, big in zip(rows, usual, large, strict=True):
                has_failed |= None in small + big
                peer = [row.peer_name, cell(small[1]), cell(big[1])] if row.peer else ["", "", ""]
                own = [f"{suite.name}: {row.name}", f"{size(row, flags.scale):,}", cell(small[0]), cell(big[0]), growth(small[0], big[0])]
                print("|", " | ".join(own + peer), "|", flush=True)
            print(f"{suite.name} took {time.monotonic() - began:.0f} s", file=sys.stderr)
    return int(has_failed)


def measure(suite: Suite, rows: list[Row], scale: float, factor: int, files: Path) -> list[list[Cost | None]]:
    """For each row, its cost and then that of its peer, if it has one. None stands for a failure."""

    def attempt(rig: Rig, row: Row, job: Job) -> Cost | None:
        count = size(row, scale) * factor
        try:
            return job(rig, count)
        except FAILURES as error:
            print(f"{suite.name}: {row.name}, size {count:,}: {type(error).__name__}: {str(error)[-1500:]}", file=sys.stderr)
            return None

    with started(suite, files) as rig:
        if suite.needs_warm_up:
            topic = rig.topic()
            rig.ottla(f"perf produce {topic} -n {max(1, round(WARM_UP_RECORDS * min(scale, 1)))}")
            rig.ottla(f"topic delete {topic}")
        return [[attempt(rig, row, job) for job in (row.job, row.peer) if job] for row in rows]


@contextlib.contextmanager
def started(suite: Suite, files: Path) -> Iterator[Rig]:
    settings = {"group.initial.rebalance.delay.ms": 0} | suite.settings
    with tempfile.TemporaryDirectory() as folder:
        if suite.is_cluster:
            with cluster(Path(folder), settings) as (nodes, bootstrap):
                yield Rig(nodes, bootstrap, files)
        else:
            with Node(folder, settings | {"ottla.http.listen": free_addresses(1)[0]}).start() as node:
                yield Rig([node], node.address, files)


def size(row: Row, scale: float) -> int:
    return max(1, round(row.count * scale))


def cell(cost: Cost | None) -> str:
    if cost is None:
        return "FAILED"
    return " / ".join("-" if seconds is None else f"{seconds:.3f}" for seconds in (cost.wall, cost.client, cost.node))


def growth(usual: Cost | None, large: Cost | None) -> str:
    if usual is None or large is None:
        return ""
    pairs = [(usual.client, large.client), (usual.node, large.node)]
    return " / ".join(f"{big / small / FACTOR:.2f}" if small and big else "-" for small, big in pairs)


if __name__ == "__main__":
    sys.exit(main())
