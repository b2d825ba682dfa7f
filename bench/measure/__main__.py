#!/usr/bin/env python3
"""Measures Ottla beside Apache Kafka in one run, and checks the goals. Needs Python 3.9, Java 17 for Kafka, a C compiler for librdkafka.

usage: python3 bench/measure goals [--quick] [--cells a,b | --cells all] [--rounds N] [--minutes M] [--out FILE.json] ...
       python3 bench/measure cluster [--quick] [--rounds N] ...    three nodes of each, with three replicas
       python3 bench/measure backpressure [--seconds 60] ...
       python3 bench/measure render FILE.json       prints the tables again; with --out also writes the page and the plots

Kafka comes from --kafka DIR, a distribution or a folder of its jars ($KAFKA_LIBS is the default). Without it, Maven Central
provides Kafka. librdkafka's rdkafka_performance comes from --librdkafka PATH, or is built from the sources in the crate
rdkafka-sys. Uses only the loopback interface, with --port and the next thirty ports. Writes to target/measure, or beside --out.
"""
import argparse
import json
import os
import pathlib
import signal
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "harness/python"))

import backpressure
import clusters
import goals
import render
from plan import CELLS, LIBRDKAFKA, measure_all
from run import ROOT, Run


def parse():
    parser = argparse.ArgumentParser(prog="bench/measure", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("what", choices=["goals", "cluster", "backpressure", "render"])
    parser.add_argument("file", nargs="?", help="for render: the raw data")
    parser.add_argument("--quick", action="store_true", help="a third of the load, a tenth of the partitions; do not publish these figures")
    parser.add_argument("--cells", help=f"run only these, or all; without it, the cells of the first table. There are: {', '.join(CELLS)}")
    parser.add_argument("--variants", default="KWN", help="K Kafka, W Ottla flush=wal, N Ottla flush=none")
    parser.add_argument("--rounds", type=int, default=1)
    parser.add_argument("--minutes", type=float, default=45, help="start no cell after this time")
    parser.add_argument("--seconds", type=float, default=60, help="duration of backpressure")
    parser.add_argument("--recovery-gb", type=float, default=10)
    parser.add_argument("--partitions", type=int, default=10_000)
    parser.add_argument("--kafka-partitions", type=int, default=5_000, help="limit for Kafka, which keeps files open for each")
    parser.add_argument("--prefault-gb", type=float, default=10)
    parser.add_argument("--ottla", default=str(ROOT / "target/release/ottla"), help="the binary")
    parser.add_argument("--generator", default=str(ROOT / "target/release/ottla-bench"))
    parser.add_argument("--kafka", default=os.environ.get("KAFKA_LIBS"), help="folder of Kafka or of its jars")
    parser.add_argument("--librdkafka", help="path of a built rdkafka_performance")
    parser.add_argument("--data", help="folder for the brokers' data, on the file system to measure")
    parser.add_argument("--port", type=int, default=26_100)
    parser.add_argument("--out", type=pathlib.Path, help="file for the raw data; page and plots are written beside it (default: in target/measure)")
    flags = parser.parse_args()
    usual = clusters.CELLS if flags.what == "cluster" else list(dict.fromkeys(row.cell for row in goals.GOALS))
    flags.cells = CELLS if flags.cells == "all" else flags.cells.split(",") if flags.cells else usual
    unknown = set(flags.cells) - set(CELLS)
    if unknown:
        parser.error(f"unknown cells: {', '.join(sorted(unknown))}")
    if set(flags.variants) - set("KWN") or not flags.variants:
        parser.error("--variants can only contain K, W and N")
    if flags.what == "render" and not flags.file:
        parser.error("render needs the file with the raw data")
    for tool in ("ottla", "generator"):
        setattr(flags, tool, str(pathlib.Path(getattr(flags, tool)).resolve()))
    if flags.what != "render":
        flags.out = flags.out or ROOT / "target/measure" / f"{flags.what}{'-quick' if flags.quick else ''}.json"
    return flags


def main():
    flags = parse()
    if flags.what == "render":
        data = json.loads(pathlib.Path(flags.file).read_text())
        if flags.out:
            render.write(data, flags.out)
        print(render.tables(data))
        return
    for tool in (flags.ottla, flags.generator):
        if not os.access(tool, os.X_OK):
            sys.exit(f"{tool} does not exist. Build it: cargo build --release -p ottla -p ottla-bench")
    if flags.what == "backpressure":
        backpressure.run(flags)
        return
    # Turns SIGTERM into an exception, so that the started brokers are stopped.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("ended by SIGTERM"))
    run = Run(flags, bool(LIBRDKAFKA & set(flags.cells)))
    try:
        measure_all(run)
    finally:
        render.write(run.data, flags.out)
    print(render.tables(run.data))
    print(f"\n{(time.monotonic() - run.begin) / 60:.1f} minutes; see {flags.out} and the files beside it")


main()
