"""The commands that copy records: `produce`, `consume`, `mirror` and `backup`. Both programs use the same nodes, in turns."""

from __future__ import annotations

import contextlib
import itertools
import resource
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from harness import LIMIT_SECONDS, Node

PARTITIONS = 6
# In these pairs the nodes create their internal topics, and their write-ahead logs grow.
WARM_UP_PAIRS = 3

# Measures one pair: the seconds of each program, by load.
type Measure = Callable[[list[str]], list[dict[str, float]]]


@contextlib.contextmanager
def command_pairs(node_binary: str, lines: str) -> Iterator[Measure]:
    settings: dict[str, object] = {"num.partitions": PARTITIONS, "log.segment.delete.delay.ms": 0}
    numbers = itertools.count()
    with (
        tempfile.TemporaryDirectory(dir="/dev/shm") as folder,
        Node(Path(folder, "source"), settings, binary=node_binary) as source,
        Node(Path(folder, "target"), settings, binary=node_binary) as target,
    ):
        source.start()
        target.start()

        def measure(programs: list[str]) -> list[dict[str, float]]:
            return [copy_records(program, f"topic-{next(numbers)}", lines, source, target) for program in programs]

        for _ in range(WARM_UP_PAIRS):
            measure([node_binary, node_binary])
        yield measure


def copy_records(program: str, topic: str, lines: str, source: Node, target: Node) -> dict[str, float]:
    """The elapsed seconds and the processor seconds of each command. The topic is the only one, and is deleted at the end."""
    seconds = {}
    with tempfile.TemporaryDirectory(dir="/dev/shm") as backup:
        for words in [
            f"produce {topic} -b {source.address}",
            f"consume {topic} --from start --exit -b {source.address}",
            f"mirror {topic} --name {topic} --exit --from {source.address} --to {target.address}",
            f"backup create {backup} -b {source.address}",
        ]:
            name = words.split()[0]
            seconds[f"{name}, elapsed"], seconds[f"{name}, processor"] = run(program, words, lines)
    for node in [source, target]:
        run(program, f"topic delete {topic} -b {node.address}", lines)
    return seconds


def run(program: str, words: str, lines: str) -> tuple[float, float]:
    used = processor_seconds_of_children()
    began = time.monotonic()
    with open(lines) as stdin:
        # With a timeout of its own, `subprocess` would poll for the end, and round the time up by as much as 50 ms.
        command = ["timeout", str(LIMIT_SECONDS), program, *words.split()]
        done = subprocess.run(command, stdin=stdin, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True, check=False)
    elapsed = time.monotonic() - began
    if done.returncode != 0:
        raise RuntimeError(f"{program} {words} ended with {done.returncode}:\n{done.stderr}")
    return elapsed, processor_seconds_of_children() - used


def processor_seconds_of_children() -> float:
    """Only processes that have ended count, so the running nodes do not."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime
