"""Synced writes without a broker: a probe for stalls of the disk, and their latency at 100 a second beside other work."""
from __future__ import annotations

import concurrent.futures
import contextlib
import mmap
import os
import pathlib
import time
from collections.abc import Callable, Iterator

from background import AFTERMATH_S
from clients import Figures

PAGE, PAGES = 4096, 2048
ALIGNED_PAGE = mmap.mmap(-1, PAGE)
PROBE_WRITES = 40


@contextlib.contextmanager
def light_writes(folder: pathlib.Path) -> Iterator[int]:
    """Opens a file like Ottla's write-ahead log: its blocks exist before they are measured."""
    path = folder / "disk-log"
    file = os.open(path, os.O_RDWR | os.O_CREAT | os.O_DIRECT | os.O_DSYNC)
    try:
        os.pwrite(file, mmap.mmap(-1, PAGE * PAGES), 0)
        yield file
    finally:
        os.close(file)
        path.unlink()


def write_page(file: int, number: int) -> None:
    os.pwrite(file, ALIGNED_PAGE, number % PAGES * PAGE)


def probe_ms(folder: pathlib.Path) -> float:
    """The longest of some synced writes."""
    file, page, longest = os.open(folder / "probe", os.O_RDWR | os.O_CREAT | os.O_DIRECT | os.O_DSYNC), mmap.mmap(-1, PAGE), 0.0
    try:
        for _ in range(PROBE_WRITES):
            time.sleep(0.005)
            begin = time.monotonic()
            os.pwrite(file, page, 0)
            longest = max(longest, time.monotonic() - begin)
    finally:
        os.close(file)
    return longest * 1e3


def latency(file: int, work: Callable[[], object]) -> Figures:
    """Latency counts from the moment a write was due, as for a producer."""
    begin = time.monotonic()
    took: list[float] = []
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        worked, rested = pool.submit(work), pool.submit(time.sleep, AFTERMATH_S)
        while not rested.done() or begin + len(took) / 100 < time.monotonic():
            due = begin + len(took) / 100
            time.sleep(max(due - time.monotonic(), 0))
            write_page(file, len(took))
            took.append((time.monotonic() - due) * 1e3)
        worked.result()
    took.sort()
    return {"p50_ms": took[len(took) // 2], "p99_ms": took[(len(took) * 99 - 1) // 100]}
