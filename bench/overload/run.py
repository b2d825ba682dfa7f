"""Overloads one resource of a real cluster at a time, while a modest client keeps a ledger.

It fails if this build loses records, fences a node, exceeds its memory, or lets that client wait longer than Apache Kafka does.
docs/benchmarks/overload.md has the method and the limits. `cargo xtask overload` starts it.
"""

from __future__ import annotations

import argparse
import shutil
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

sys.path.insert(1, str(Path(__file__).resolve().parents[2] / "harness/python"))
sys.path.insert(1, str(Path(__file__).resolve().parents[1] / "routine"))

import row_trial
import table
from figures import Side
from outcome import Outcome
from promises import broken_promises, longer_waits
from rows import ROWS
from saved import SavedFigures
from sides import KAFKA, OWN, kafka_side, parse_with_sides, some_of

# The short form measures no times, so its clusters may run at once.
SHORT_JOBS = 2
COUNTS = {
    "lost: acks=all / acks=1 / flood": ["lost_all", "lost_one", "lost_flood"],
    "flood's records": ["acknowledged_flood"],
    "fenced": ["fenced"],
    "new leaders / controllers": ["leader_changes", "elections"],
    "revocations": ["revocations"],
    "stalled": ["stalled"],
    "not ready": ["unready"],
    "memory, MiB": ["memory_mib"],
}
TIMES = {"p99 / longest, ms": ["p99_ms", "longest_ms"], "MB/s below / beyond": ["rate_below", "rate_beyond"], "normal, s": ["normal_seconds"]}


class Trial(NamedTuple):
    row: str
    nodes: int
    side: str

    def __str__(self) -> str:
        return f"{self.row} on {'1 node' if self.nodes == 1 else f'{self.nodes} nodes'}, {self.side}"


def main() -> None:
    flags = parse_flags()
    folder = Path(tempfile.mkdtemp(prefix="overload-"))
    print(f"after a failure, {folder} keeps the logs", flush=True)
    results = measure_all(flags, folder)
    if flags.if_possible:
        for trial in [trial for trial, outcome in results.items() if outcome.unavailable]:
            print(f"SKIPPED overload {trial}: {results.pop(trial).unavailable}")
    print(f"\n{markdown(results, flags.short)}\n")
    failures = []
    for trial in results:
        for text in judge(trial, results, flags.short):
            if trial.side == OWN:
                failures.append(f"FAILED {trial}: {text}")
            else:
                print(f"would fail: {trial}: {text}", flush=True)
    if failures:
        sys.exit("\n".join(failures))
    shutil.rmtree(folder)
    compared = f"beside {KAFKA}" if any(trial.side == KAFKA for trial in results) else "without a comparison of their waits with Kafka's"
    print(f"overload: {len({trial.row for trial in results})} of {len(ROWS)} rows have run and passed, {compared}")


def judge(trial: Trial, results: dict[Trial, Outcome], is_short: bool) -> list[str]:
    if trial.side == KAFKA:
        return []
    kafka = results.get(trial._replace(side=KAFKA))
    return broken_promises(results[trial], ROWS[trial.row].promises, is_short) + (longer_waits(results[trial], kafka) if kafka else [])


def measure_all(flags: argparse.Namespace, folder: Path) -> dict[Trial, Outcome]:
    saved = SavedFigures(flags.results, Outcome) if flags.results else None
    sides = {side.name: side for side in [Side(OWN, flags.binary), *flags.release]}
    if flags.kafka:
        sides[KAFKA] = kafka_side(flags.binary)

    def measure(trial: Trial) -> Outcome:
        side = sides[trial.side]
        name = f"{trial.row}-{trial.nodes}"
        if saved and side.name not in flags.again and (outcome := saved.load(side, name)):
            print(f"saved  {trial}", flush=True)
            return outcome
        began = time.monotonic()
        outcome = row_trial.measure(side, trial.row, trial.nodes, flags.short, folder / f"{name}-{side.name.replace(' ', '-')}")
        print(f"{time.monotonic() - began:3.0f} s  {trial}" + (f": {outcome.error}" if outcome.error else ""), flush=True)
        if saved:
            saved.save(side, name, outcome)
        return outcome

    trials = []
    for row in flags.rows or [name for name, row in ROWS.items() if row.is_in_short or not flags.short]:
        trials += [Trial(row, 3, side) for side in sides if side != KAFKA]
        # Three JVMs starve on two processors, so single nodes are compared.
        if flags.kafka and ROWS[row].promises.waits_like_kafka:
            trials += [Trial(row, 1, side) for side in sides]
    threads = ThreadPoolExecutor(SHORT_JOBS if flags.short else 1)
    try:
        # The last row takes longest and mostly waits, so it starts first.
        pending = {trial: threads.submit(measure, trial) for trial in (trials[::-1] if flags.short else trials)}
        return {trial: pending[trial].result() for trial in trials}
    finally:
        threads.shutdown(cancel_futures=True)


def markdown(results: dict[Trial, Outcome], is_short: bool) -> str:
    columns = COUNTS if is_short else COUNTS | TIMES
    lines = [table.row(["row", "nodes", "side", *columns, "verdict"]), "|--|--:|--|" + "--:|" * len(columns) + "--|"]
    for trial, outcome in results.items():
        cells = [
            " / ".join(table.cell(outcome, name) for name in names) if any(getattr(outcome, name) is not None for name in names) else ""
            for names in columns.values()
        ]
        verdict = "fails" if judge(trial, results, is_short) else "passes"
        lines.append(table.row([trial.row, str(trial.nodes), trial.side, *cells, "" if trial.side == KAFKA else verdict]))
    return "\n".join(lines)


def parse_flags() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="cargo xtask overload", description=__doc__)
    parser.add_argument("--rows", type=some_of(ROWS), metavar="A,B", help=f"some of {', '.join(ROWS)}")
    parser.add_argument("--if-possible", action="store_true", help="skip the rows whose namespaces, cgroups or devices this machine refuses")
    return parse_with_sides(parser)


if __name__ == "__main__":
    main()
