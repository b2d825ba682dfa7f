"""Measures Ottla beside Apache Kafka in one run, and prints the tables and the goals.

usage: python3 bench/measure [--quick] [--cells a,b] [--loads PATTERN] [--minutes M] [--out FILE.json] ...
       python3 bench/measure render FILE.json...    rewrites the figures in docs/benchmarks

Needs Linux, Python 3.14, a JDK 25, Node.js, Cargo, a C compiler, and 20 GB of disk space. Uses only the loopback interface,
and for the cells `cut` and `follower_cut` network namespaces of its own, which need root. `follower_slow` needs strace.
"""
from __future__ import annotations

import argparse
import json
import os
import pathlib
import re
import signal
import sys
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "harness/python"))

import capacity
import goals
import plan
import render
from results import Results, as_text, joined
from run import Run
from tables import NAMES, PUBLISHED
from tools import ROOT


def path(text: str) -> pathlib.Path:
    return pathlib.Path(text).resolve()


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="bench/measure", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add, home = parser.add_argument, ROOT / "target/measure"
    add("what", nargs="?", choices=["render"])
    add("files", nargs="*", type=path, help="for render: the raw data of a run, or of its parts")
    add("--cells", type=lambda text: text.split(","),
        help=f"only these of {', '.join(plan.CELLS)}; {', '.join(plan.LONG)} run only if they are named")
    add("--loads", metavar="PATTERN", help=f"of {' and '.join(capacity.PROCESSORS)}, only the loads whose names match this regular "
                                           "expression; without --cells, no other cell runs")
    add("--variants", help=f"only these of: {'; '.join(f'{letter} {name}' for letter, name in NAMES.items())}")
    add("--quick", dest="scale", action="store_const", const=0.05, default=1, help="one round with a twentieth of the load, as a test")
    add("--minutes", type=float, default=240, help="end within this time; the less important cells are left out first")
    add("--ottla", type=path, default=ROOT / "target/release/ottla", help="the binary")
    add("--earlier", type=path, help="the binary of an earlier release, which runs in turn with --ottla; its figures are never published")
    add("--generator", type=path, default=ROOT / "target/release/ottla-bench", help="the lean client")
    add("--kafka", type=path, default=os.environ.get("KAFKA_LIBS"), help="folder of Kafka or of its jars; without it, Maven fetches them")
    add("--tools", type=path, default=home / "tools", help="folder in which the clients are built and kept")
    add("--data", type=path, default=home, help="folder for the nodes' data, on the file system to measure")
    add("--port", type=int, default=26_100, help="the first of 120 ports")
    add("--out", type=path, default=home / "run.json", help="file for the raw data; logs of failed samples go beside it")
    # For together.py, which starts a run for each of its samples.
    add("--alone", action="store_true", help=argparse.SUPPRESS)
    flags = parser.parse_args()
    if flags.cells is None:
        flags.cells = [cell for cell in plan.CELLS if cell not in plan.LONG] if flags.loads is None else list(capacity.PROCESSORS)
    try:
        if not any(re.search(flags.loads or "", load["name"]) for load in capacity.LOADS):
            parser.error("--loads matches no load; `ottla-bench capacity` lists them")
    except re.PatternError as error:
        parser.error(f"--loads is not a regular expression: {error}")
    if unknown := set(flags.cells) - set(plan.CELLS):
        parser.error(f"unknown cells: {', '.join(sorted(unknown))}")
    if flags.variants is None:
        flags.variants = "".join(NAMES) if flags.earlier else PUBLISHED
    if set(flags.variants) - set(NAMES) or not flags.variants:
        parser.error(f"--variants can only contain {', '.join(NAMES)}")
    if set(flags.variants) - set(PUBLISHED) and not flags.earlier:
        parser.error("the variants P and Q need --earlier")
    if flags.earlier and not os.access(flags.earlier, os.X_OK):
        parser.error(f"{flags.earlier} is not a program")
    if flags.what and not (flags.files and all(file.is_file() for file in flags.files)):
        parser.error("render needs the files with the raw data")
    for tool in () if flags.what else (flags.ottla, flags.generator):
        if not os.access(tool, os.X_OK):
            parser.error(f"{tool} does not exist. Build it: cargo build --release -p ottla -p ottla-bench")
    return flags


def published(data: dict[str, Any]) -> dict[str, Any]:
    return {**data, "samples": [one for one in data["samples"] if one["variant"][0] in PUBLISHED]}


def main() -> None:
    flags = parse()
    if flags.what:
        data = joined([published(json.loads(file.read_text())) for file in flags.files])
        results = Results(data)
        render.publish(results, as_text(data))
    else:
        # An exception stops the started nodes on its way.
        for number in signal.SIGTERM, signal.SIGHUP:
            signal.signal(number, lambda *_: sys.exit("ended by a signal"))
        run = Run(flags)
        run.measure(plan.chosen(flags.cells, flags.loads or "", flags.variants, is_once=flags.scale < 1))
        results = Results(run.data)
        parts = [*render.tables(results).values(), render.beside_earlier(results), *render.caveats(results), f"The raw data is in {flags.out}."]
        print(*filter(None, parts), sep="\n\n", end="\n\n")
    print(*goals.verdicts(results), sep="\n")


main()
