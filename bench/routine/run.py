"""Runs an operator's routines on real clusters under load, and compares this build with releases and with Apache Kafka.

It fails if this build loses, repeats or refuses records, if a command fails, or if a figure is clearly worse than in a release.
docs/benchmarks/features.md has the method and the margins. `cargo xtask routine` starts it.
"""

from __future__ import annotations

import argparse
import shutil
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "harness/python"))

import disks
import trial
from figures import Figures, Side
from routines import ROUTINES
from saved import SavedFigures
from sides import OWN, kafka_side, parse_with_sides, some_of
from table import table
from verdict import faults, regressions


def main() -> None:
    flags = parse_flags()
    routines = flags.routines
    if flags.if_possible and disks.own_mounts() is None:
        for name in [name for name in routines if ROUTINES[name].needs_mounts]:
            print(f"SKIPPED routine {name}: small disks need root, or user namespaces")
            routines.remove(name)
    folder = Path(tempfile.mkdtemp(prefix="routine-"))
    print(f"after a failure, {folder} keeps the logs", flush=True)
    results = measure_all(flags, routines, folder)
    print(f"\n{table(results, flags.short)}\n")
    failures = [f"FAILED {name}: {text}" for name in routines for text in judge(name, results[name], flags.release)]
    if failures:
        sys.exit("\n".join(failures))
    shutil.rmtree(folder)
    compared = ", ".join(release.name for release in flags.release)
    print(f"routine: {len(routines)} routines have passed, " + (f"beside {compared}" if compared else "by their counts alone"))


def judge(name: str, sides: dict[str, Figures], releases: list[Side]) -> list[str]:
    released = {release.name: sides[release.name] for release in releases}
    for release, figures in released.items():
        if not figures.error and (found := faults(figures)):
            print(f"{name}: {release} sets no limits here, because {found[0]}")
    # Kafka's figures are for the reader and set no limits, but they must be there.
    missing = [f"{side} did not run to its end: {one.error}" for side, one in sides.items() if one.error and side not in (OWN, *released)]
    return faults(sides[OWN]) + regressions(sides[OWN], released) + missing


def measure_all(flags: argparse.Namespace, routines: list[str], folder: Path) -> dict[str, dict[str, Figures]]:
    saved = SavedFigures(flags.results, Figures) if flags.results else None
    own = Side(OWN, flags.binary)

    def measure(name: str, side: Side) -> Figures:
        if saved and side.name not in flags.again and (figures := saved.load(side, name)):
            print(f"saved  {name}, {side.name}", flush=True)
            return figures
        began = time.monotonic()
        figures = trial.measure(side, name, flags.short, folder / f"{name}-{side.name.replace(' ', '-')}")
        print(f"{time.monotonic() - began:3.0f} s  {name}, {side.name}" + (f": {figures.error}" if figures.error else ""), flush=True)
        if saved:
            saved.save(side, name, figures)
        return figures

    # The sides of a routine run next to each other in time, so that they meet the same machine.
    threads = ThreadPoolExecutor(flags.jobs)
    try:
        pending = {name: {side.name: threads.submit(measure, name, side) for side in [own, *flags.release]} for name in routines}
        results = {name: {side: future.result() for side, future in sides.items()} for name, sides in pending.items()}
    finally:
        threads.shutdown(cancel_futures=True)
    if flags.kafka:
        kafka = kafka_side(flags.binary)
        for name in routines:
            if ROUTINES[name].is_in_kafka:
                results[name][kafka.name] = measure(name, kafka)
    return results


def parse_flags() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="cargo xtask routine", description=__doc__)
    parser.add_argument("--routines", default=list(ROUTINES), type=some_of(ROUTINES), metavar="A,B", help=f"some of {', '.join(ROUTINES)}")
    parser.add_argument("--jobs", default=1, type=int, choices=range(1, 11), metavar="N", help="clusters of Ottla that run at once")
    parser.add_argument("--if-possible", action="store_true", help="skip the routines with small disks if this machine cannot mount them")
    return parse_with_sides(parser)


if __name__ == "__main__":
    main()
