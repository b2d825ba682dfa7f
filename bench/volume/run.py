"""Measures ordinary loads on one node whose data is on a given volume. `cargo xtask volume` starts it.

It prints figures and judges none. docs/benchmarks/cloud-volume.md has the method.
"""

from __future__ import annotations

import argparse
import contextlib
import sys
from pathlib import Path

sys.path.insert(1, str(Path(__file__).resolve().parents[2] / "harness/python"))
sys.path.insert(1, str(Path(__file__).resolve().parents[1] / "routine"))

from figures import Side
from loads import LOADS, WARM_UP, alone
from sides import OWN, binary, kafka_side, release, some_of
from station import Station, Traffic, java_producers

JVM_WARM_UPS = 3


def main() -> None:
    flags = parse_flags()
    sides = [Side(OWN, flags.binary), *flags.release, *([kafka_side(flags.binary)] if flags.kafka else [])]
    loads = {"short": alone(3, Traffic(2, 1, 1))} if flags.short else {name: LOADS[name] for name in flags.loads}
    with java_producers() as java:
        print("| load | side | MB/s | p99, ms | the other work, MB/s |\n|--|--|--:|--:|--:|", flush=True)
        for side in sides:
            with contextlib.ExitStack() as ending:
                station = Station(side, flags.flush, flags.data, java, ending)
                for _ in range(0 if flags.short else JVM_WARM_UPS if side.jars else 1):
                    WARM_UP(station)
                    station.delete_topics()
                for name, load in loads.items():
                    sample = load(station)
                    other = "" if sample.other_mb_per_second is None else f"{sample.other_mb_per_second:.0f}"
                    print(f"| {name} | {side.name} | {sample.mb / sample.seconds:.1f} | {sample.p99_ms:,.0f} | {other} |", flush=True)
                    station.delete_topics()


def parse_flags() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="cargo xtask volume", description=__doc__)
    parser.add_argument("--data", required=True, type=Path, metavar="FOLDER", help="a folder on the volume, with 6 GB of free space")
    parser.add_argument("--binary", required=True, type=binary, help="this build; by default a release build")
    parser.add_argument("--release", action="append", default=[], type=release, help="the path of a release's optimized binary; may be repeated")
    parser.add_argument("--kafka", action="store_true", help="also run Apache Kafka")
    parser.add_argument("--flush", choices=["wal", "none"], default="wal", help="the value of ottla.flush")
    parser.add_argument("--loads", type=some_of(LOADS), default=list(LOADS), metavar="A,B", help=f"some of {', '.join(LOADS)}")
    parser.add_argument("--short", action="store_true", help="only a load of one second, which shows that the benchmark runs")
    flags = parser.parse_args()
    if not flags.data.is_dir():
        parser.error(f"--data must name a folder that exists, and {flags.data} is none")
    flags.data = flags.data.resolve()
    return flags


if __name__ == "__main__":
    main()
