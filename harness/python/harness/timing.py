"""Measurements that several benchmarks share. Commands go to $OTTLA_BOOTSTRAP."""

from __future__ import annotations

import contextlib
import itertools
import json
import os
import pathlib
import re
import resource
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import IO

from .commands import ottla
from .node import Node

BUDGET_MB = 256
BUDGET: dict[str, object] = {"ottla.memory.budget": BUDGET_MB * 1_000_000}


def timed(line: list[str]) -> tuple[float, float]:
    """The seconds and the MB of memory that a command takes."""
    seconds, usage = resources_of(line)
    return seconds, usage.ru_maxrss * 1024 / 1e6


def resources_of(
    line: list[str], stdin: IO[bytes] | None = None, stdout: IO[bytes] | int = subprocess.DEVNULL, stderr: IO[bytes] | None = None
) -> tuple[float, resource.struct_rusage]:
    """The elapsed seconds of a command that must succeed, and what it has used."""
    began, child = time.monotonic(), subprocess.Popen(line, stdin=stdin, stdout=stdout, stderr=stderr)
    _, status, usage = os.wait4(child.pid, 0)
    assert status == 0, line
    return time.monotonic() - began, usage


@contextlib.contextmanager
def started(line: list[str], **pipes: object) -> Iterator[subprocess.Popen[str]]:
    with subprocess.Popen(line, text=True, **pipes) as process:  # type: ignore[call-overload]
        try:
            yield process
        finally:
            process.kill()


def p99(seconds: float) -> float:
    """The milliseconds of an acknowledgement in the topic `probe`."""
    return float(json.loads(ottla(f"perf produce probe -n {round(seconds * 500)} -r 500 --linger 0 -o json"))["latency_ms"]["p99"])


def p99_beside(work: Callable[[int], object], seconds: float) -> float:
    """Repeats `work` for the whole measurement, and gives it the number of its turn."""
    is_over = threading.Event()
    with ThreadPoolExecutor(1) as thread:
        working = thread.submit(lambda: [work(turn) for turn in itertools.takewhile(lambda _: not is_over.is_set(), itertools.count())])
        try:
            measured = p99(seconds)
        finally:
            is_over.set()
        working.result()
    return measured


def print_p99(case: str, value: float, quiet: float) -> None:
    print(f"p99 of an acknowledgement, {case}: {value:.2f} ms, {value / quiet:.1f} times quiet (goal: 3)", flush=True)


def print_memory(case: str, node: Node) -> None:
    """Prints the largest resident size since the node's start."""
    peak = re.findall(r"VmHWM:\s+(\d+)", pathlib.Path(f"/proc/{node.pid}/status").read_text())[0]
    print(f"memory of the node, {case}: {int(peak) * 1024 / 1e6:.0f} MB (budget: {BUDGET_MB})", flush=True)


def print_rate(step: str, mb: float, own_seconds: float, rclone_seconds: float) -> None:
    print(f"{step}: {mb / own_seconds:.0f} MB/s, rclone {mb / rclone_seconds:.0f} MB/s, ratio {rclone_seconds / own_seconds:.2f} (goal: 0.7)", flush=True)
