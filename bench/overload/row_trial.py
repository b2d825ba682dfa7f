"""Runs one row on one cluster, in a process and in namespaces of its own."""

from __future__ import annotations

import dataclasses
import json
import sys
from pathlib import Path

sys.path.insert(1, str(Path(__file__).resolve().parents[2] / "harness/python"))
sys.path.insert(1, str(Path(__file__).resolve().parents[1] / "routine"))

from bottlenecks import UnavailableError, own_namespaces
from figures import Side
from outcome import Outcome
from rows import ROWS
from testbed import Testbed
from trial import reporting, run_process


def measure(side: Side, row: str, nodes: int, is_short: bool, folder: Path) -> Outcome:
    words = [sys.executable, __file__, json.dumps([dataclasses.asdict(side), row, nodes, is_short, str(folder)])]
    return run_process(own_namespaces() + words, side, folder, Outcome)


def main() -> None:
    side, row, nodes, is_short, folder = json.loads(sys.argv[1])
    bed = Testbed(Side(**side), nodes, Path(folder), is_short)
    with reporting(bed.outcome, bed.folder, bed.ending):
        try:
            ROWS[row].steps(bed)
        except UnavailableError as error:
            bed.outcome.unavailable = str(error)
            raise
        bed.end()


if __name__ == "__main__":
    main()
