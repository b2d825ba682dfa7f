"""Runs one seeded life of a real cluster with all features at once. `cargo xtask all-features` starts it.

One act happens at a time while applications work. Then the cluster rests, and an outside client compares the ledger, the cluster,
both kinds of restore, older restore points and the mirror's target. The run goes on after a difference, and lists all of them.
"""

from __future__ import annotations

import argparse
import contextlib
import itertools
import os
import random
import shutil
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "harness" / "python"))

import history
import plants
from acts import ACTS, lose_all_disks
from life import Life

from harness import until


def shuffled(acts: list[Callable[[Life, random.Random], None]], dice: random.Random) -> Iterator[Callable[[Life, random.Random], None]]:
    """Each act comes once before any comes again."""
    while True:
        yield from dice.sample(acts, len(acts))


def live(life: Life, flags: argparse.Namespace) -> int:
    """Returns the number of rounds."""
    dice = random.Random(flags.seed)
    began = time.monotonic()
    acts = shuffled([act for act in ACTS if not flags.act or act.__name__ in flags.act], dice)
    rounds = 0
    for act in itertools.islice(acts, None if flags.minutes else flags.rounds):
        life.act = act.__name__
        with life.applications.running():
            time.sleep(1)
            act(life, dice)
            time.sleep(1)
        life.until_in_sync()
        history.check(life, *history.prepare(life))
        life.rest()
        rounds += 1
        print(f"{time.monotonic() - began:5.0f} s  {life.act}: {life.applications.count} records so far", flush=True)
        if flags.minutes and time.monotonic() - began > 60 * flags.minutes:
            break
    if flags.plants:
        plants.try_all(life)
    life.act = "the end"
    until("the first restore point expires", lambda: 1 not in life.points())
    life.mirror.stop()
    life.compare_queue("the mirror's target", life.target)
    life.act = lose_all_disks.__name__
    lose_all_disks(life)
    return rounds


def main() -> None:
    parser = argparse.ArgumentParser(prog="cargo xtask all-features", description=__doc__)
    parser.add_argument("--binary", required=True, help="by default a release build")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--rounds", type=int, default=len(ACTS), help="each has one act and one rest")
    parser.add_argument("--minutes", type=float, help="go on for this time instead")
    parser.add_argument("--act", action="append", choices=[act.__name__ for act in ACTS], help="only this act; may be repeated")
    parser.add_argument("--plants", action="store_true", help="also plant five faults, each of which must be found")
    flags = parser.parse_args()
    os.environ["OTTLA"] = flags.binary
    folder = Path(tempfile.mkdtemp(prefix="all-features-"))
    print(f"seed {flags.seed}; after a failure, {folder} keeps the logs and the data", flush=True)
    with contextlib.ExitStack() as ending:
        life = Life(folder, flags.seed, ending)
        rounds = live(life, flags)
    if life.faults:
        sys.exit(f"all-features: {len(life.faults)} faults in {rounds} rounds")
    shutil.rmtree(folder)
    print(f"all-features: all sides agree after each of {rounds} rounds")


if __name__ == "__main__":
    main()
