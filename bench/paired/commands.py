"""The commands that copy records: `produce`, `consume`, `mirror` and `backup`. Both programs use the same nodes, in turns."""

from __future__ import annotations

import contextlib
import itertools
import json
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

from harness.timing import resources_of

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
    with tempfile.TemporaryDirectory(dir="/dev/shm") as folder:
        backup = Path(folder, "restore-points")
        for words in [
            f"produce {topic} -b {source.address}",
            f"consume {topic} --from start --exit -b {source.address}",
            f"mirror {topic} --name {topic} --exit --from {source.address} --to {target.address}",
            f"backup create {backup} -b {source.address}",
        ]:
            name = words.split()[0]
            seconds[f"{name}, elapsed"], seconds[f"{name}, processor"] = run(program, words, lines, Path(folder, name))
        sent = Path(lines).read_text()
        expected = sent.count("\n")
        mirrored = output_of(program, f"consume {topic} --from start --exit -b {target.address}")
        for name, text in [("consumed", Path(folder, "consume").read_text()), ("mirrored", mirrored)]:
            if (count := text.count("\n")) != expected:
                raise RuntimeError(f"{program} has {name} {count} of the {expected} records that it was to produce")
        # A backup does not count its records. Random hexadecimal digits cannot be compressed to less than half.
        [restore_point] = json.loads(output_of(program, f"backup list {backup} -o json"))
        if restore_point["missed_offsets"] or restore_point["bytes"] < len(sent) / 2:
            raise RuntimeError(f"the backup of {program} lacks records: {restore_point}")
    for node in [source, target]:
        output_of(program, f"topic delete {topic} -b {node.address}")
    return seconds


def run(program: str, words: str, lines: str, output: Path) -> tuple[float, float]:
    # With a timeout of its own, `subprocess` would poll for the end, and round the time up by as much as 50 ms.
    command = ["timeout", str(LIMIT_SECONDS), program, *words.split()]
    errors = output.with_suffix(".errors")
    with open(lines, "rb") as stdin, open(output, "wb") as stdout, open(errors, "wb") as stderr:
        try:
            elapsed, usage = resources_of(command, stdin, stdout, stderr)
        except AssertionError as failure:
            raise RuntimeError(f"{program} {words} has failed:\n{errors.read_text()}") from failure
    return elapsed, usage.ru_utime + usage.ru_stime


def output_of(program: str, words: str) -> str:
    done = subprocess.run([program, *words.split()], capture_output=True, text=True, timeout=LIMIT_SECONDS, check=False)
    if done.returncode != 0:
        raise RuntimeError(f"{program} {words} has failed:\n{done.stderr}")
    return done.stdout
