"""Compares a node's processor time for produce and fetch, or the time of its commands, with that of a release.
`cargo xtask paired` starts it.

Two runs of one binary can differ by a factor of two, by what their page cache has and by the machine's neighbours. So each pair gets
two new nodes with their data in memory, which take turns in short slices of each load, and each ratio has its confidence interval.
docs/benchmarks/overload.md has the figures.
"""

from __future__ import annotations

import argparse
import contextlib
import functools
import math
import random
import re
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

sys.path.insert(1, str(Path(__file__).resolve().parents[2] / "harness/python"))
sys.path.insert(1, str(Path(__file__).resolve().parents[1] / "routine"))

from commands import Measure, command_pairs
from confluent_kafka import Producer
from sides import binary, release

from harness import LIMIT_SECONDS, Node

# The records of each topic that is replayed, which are written in this many slices.
RECORDS = 100_000
REPLAYED_SLICES = 2
# A new node's write-ahead log grows during its first 600 MB. The zeroes of its files cost time, but only once.
WARM_UP_SLICES = 12
WARM_UP = "produce, the first batches of 16 kB"
PRODUCE_SLICES = 6
RECORD_BYTES = 1000
PARTITIONS = 6
REPLAYS = 3
AWAITED_SENDS = 3000
AWAITED_SLICES = 20
RATIO_MAX = 1.05
# From this many pairs on, two standard errors are about the 95 % interval.
PAIRS_MIN = 20
# The lines of `--commands` are short, so that the work for each record counts.
SHORT_LINES = 400_000
SHORT_LINE_BYTES = 100
# A node is idle once it takes less than this share of a processor for this time, in which it would write two pieces of zeroes.
IDLE_SHARE = 0.005
IDLE_SECONDS = 0.12


def main() -> None:
    parser = argparse.ArgumentParser(prog="cargo xtask paired", description=__doc__)
    parser.add_argument("--binary", required=True, type=binary, help="this build; by default a release build")
    parser.add_argument("--release", required=True, type=release, help="the path of a release's optimized binary")
    parser.add_argument("--pairs", type=int, default=2 * PAIRS_MIN)
    parser.add_argument("--data", metavar="FOLDER", help="keep the data on this folder's disk, and compare the elapsed time instead")
    parser.add_argument("--flush", choices=["wal", "none"], default="wal", help="the value of ottla.flush")
    parser.add_argument("--only-produce", action="store_true", help="run only the loads that vary most, and so need the most pairs")
    parser.add_argument("--commands", action="store_true", help="measure the commands produce, consume, mirror and backup instead of a node")
    flags = parser.parse_args()
    if flags.commands and (flags.data or flags.only_produce or flags.flush != "wal"):
        parser.error("--commands takes no --data, --flush or --only-produce")
    if re.fullmatch(r"\d+\.\d+\.\d+", flags.release.name):
        parser.error("a version is built without optimization, so any build would pass; give --release the path of an optimized binary")
    if flags.pairs < PAIRS_MIN:
        parser.error(f"the intervals need at least {PAIRS_MIN} pairs")
    own: list[dict[str, float]] = []
    released: list[dict[str, float]] = []
    sides = [(flags.binary, own), (flags.release.binary, released)]
    with tempfile.NamedTemporaryFile("w") as lines, contextlib.ExitStack() as stack:
        values = random.Random(1)
        count, size = (SHORT_LINES, SHORT_LINE_BYTES) if flags.commands else (RECORDS // REPLAYED_SLICES, RECORD_BYTES)
        lines.writelines(values.randbytes(size // 2).hex() + "\n" for _ in range(count))
        lines.flush()
        measure: Measure = functools.partial(measure_nodes, lines=lines.name, flags=flags)
        if flags.commands:
            measure = stack.enter_context(command_pairs(flags.binary, lines.name))
        for _ in range(flags.pairs):
            sides.reverse()
            for (_, runs), seconds in zip(sides, measure([program for program, _ in sides]), strict=True):
                runs.append(seconds)
    # A log that grows reserves the space of its next files. That is nearly free on a disk, but tmpfs allocates each page for it.
    report(own, released, unchecked=None if flags.data else WARM_UP)


def report(own: list[dict[str, float]], released: list[dict[str, float]], unchecked: str | None) -> None:
    print("| load | release, ms | this build, ms | ratio | 95 % interval |\n|--|--:|--:|--:|--:|")
    unproven = []
    for load in own[0]:
        logarithms = [math.log(new[load] / old[load]) for new, old in zip(own, released, strict=True)]
        ratio = math.exp(statistics.mean(logarithms))
        margin = math.exp(2 * statistics.stdev(logarithms) / math.sqrt(len(logarithms)))
        medians = " | ".join(f"{1000 * statistics.median(run[load] for run in runs):.0f}" for runs in (released, own))
        note = " (not checked)" if load == unchecked else ""
        print(f"| {load}{note} | {medians} | {ratio:.2f} | {ratio / margin:.2f} to {ratio * margin:.2f} |", flush=True)
        if ratio * margin > RATIO_MAX and load != unchecked:
            unproven.append(load)
    if unproven:
        sys.exit(f"FAILED: the ratio may be above {RATIO_MAX} for: {'; '.join(unproven)}. More --pairs narrow the intervals.")


def measure_nodes(programs: list[str], lines: str, flags: argparse.Namespace) -> list[dict[str, float]]:
    """The seconds of a new node of each program, by load."""
    seconds: list[dict[str, float]] = [{} for _ in programs]
    with contextlib.ExitStack() as stack:
        folders = [stack.enter_context(tempfile.TemporaryDirectory(dir=flags.data or "/dev/shm")) for _ in programs]
        nodes = [
            stack.enter_context(Node(folder, {"num.partitions": PARTITIONS, "ottla.flush": flags.flush}, binary=program))
            for folder, program in zip(folders, programs, strict=True)
        ]

        def timed(load: str, slices: int, work: Callable[[Node], None]) -> None:
            began = processor_seconds_once_idle(nodes)
            elapsed = dict.fromkeys(nodes, 0.0)
            for number in range(slices):
                for node in nodes[:: -1 if number % 2 else 1]:
                    slice_began = time.monotonic()
                    work(node)
                    elapsed[node] += time.monotonic() - slice_began
            for node, before, after, own in zip(nodes, began, processor_seconds_once_idle(nodes), seconds, strict=True):
                own[load] = elapsed[node] if flags.data else after - before

        for node in nodes:
            node.start()
        small_batches = f"-X batch.size=16384 -l {lines}"
        timed(WARM_UP, WARM_UP_SLICES, lambda node: kcat(node, f"-P -t produced {small_batches}"))
        timed("produce, batches of 16 kB", PRODUCE_SLICES, lambda node: kcat(node, f"-P -t produced {small_batches}"))
        timed("produce, batches of 1 MB", PRODUCE_SLICES, lambda node: kcat(node, f"-P -t produced -l {lines}"))
        if flags.only_produce:
            return seconds
        for node in nodes * REPLAYED_SLICES:
            kcat(node, f"-P -t small {small_batches}")
            kcat(node, f"-P -t large -l {lines}")
        # After a restart both sides have the same records in memory: none.
        for node in nodes:
            node.stop()
            node.start()
        timed("fetch", REPLAYS, replay)
        producers = {node: Producer({"bootstrap.servers": node.address, "linger.ms": 0, "log_level": 0}) for node in nodes}
        # The first sends after a start make the node prepare a file of its write-ahead log.
        for producer in producers.values():
            send_awaited(producer, AWAITED_SENDS // 2)
        timed("awaited sends", AWAITED_SLICES, lambda node: send_awaited(producers[node], AWAITED_SENDS // AWAITED_SLICES))
    return seconds


def processor_seconds_once_idle(nodes: list[Node]) -> list[float]:
    """Waits for the work that a load has left behind, which would otherwise count for the next load.

    A node fills the next file of its write-ahead log with zeroes at a limited rate, and so goes on after a short load has ended.
    """
    deadline = time.monotonic() + LIMIT_SECONDS
    before = [processor_seconds(node) for node in nodes]
    while time.monotonic() < deadline:
        time.sleep(IDLE_SECONDS)
        after = [processor_seconds(node) for node in nodes]
        if all(now - then < IDLE_SHARE * IDLE_SECONDS for now, then in zip(after, before, strict=True)):
            return after
        before = after
    raise RuntimeError(f"a node is still busy {LIMIT_SECONDS} s after its load")


def processor_seconds(node: Node) -> float:
    # This is how Linux names the processor clock of a process; Python lacks clock_getcpuclockid.
    return time.clock_gettime(~node.pid << 3 | 2)


def replay(node: Node) -> None:
    # With the default wait, a first fetch that names only empty partitions could add 500 ms. So could the retry of a query
    # for the first offset.
    settings = f"-o 0 -X queued.min.messages={2 * RECORDS} -X queued.max.messages.kbytes=1000000 -X fetch.wait.max.ms=10"
    for topic in ["small", "large"]:
        kcat(node, f"-C -t {topic} -c {RECORDS} -q -f %o {settings}")


def kcat(node: Node, words: str) -> None:
    subprocess.run(["kcat", "-b", node.address, *words.split()], stdout=subprocess.DEVNULL, check=True, timeout=LIMIT_SECONDS)


def send_awaited(producer: Producer, count: int) -> None:
    errors: list[object] = []
    for _ in range(count):
        producer.produce("small", b"x" * 100, partition=0, on_delivery=lambda error, _: errors.append(error))
        producer.flush(LIMIT_SECONDS)
        if errors != [None]:
            raise RuntimeError(f"a send was not acknowledged: {errors}")
        errors.clear()


if __name__ == "__main__":
    main()
