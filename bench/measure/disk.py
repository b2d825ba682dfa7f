"""The limit of the latency cells: synced writes at 100 a second without a broker, beside plain work on another file."""
from __future__ import annotations

import concurrent.futures
import contextlib
import mmap
import os
import pathlib
import time
from collections.abc import Callable, Iterator

import machine
from background import AFTERMATH_S
from brokers import Cluster
from clients import Clients, Figures, prefixed

PAGE, PAGES = 4096, 2048
ALIGNED_PAGE = mmap.mmap(-1, PAGE)
# The disk has stalled if one synced write of a probe takes longer.
STALL_MS, PROBE_WRITES = 50, 40


def alone(clients: Clients, _: Cluster) -> Figures:
    other, cleaned = clients.folder / "disk-other", clients.folder / "disk-cleaned"
    try:
        with light_writes(clients.folder) as file:
            quiet = latency(file, lambda: time.sleep(clients.seconds(3)))
            fill(other, clients.count(2_000))
            cold_read = latency(file, lambda: read(other))
            fill(other, clients.count(1_000))
            deletion = latency(file, lambda: remove(other))
            fill(other, clients.count(1_500))
            # The cleaner finds the segments in the page cache.
            read(other)
            return prefixed(quiet=quiet, cold_read=cold_read, deletion=deletion, compaction=latency(file, lambda: compact(other, cleaned)))
    finally:
        for path in other, cleaned:
            path.unlink(missing_ok=True)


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


def fill(path: pathlib.Path, megabytes: int) -> None:
    piece = os.urandom(1_000_000)
    with path.open("ab") as file:
        file.writelines(piece for _ in range(megabytes))
    machine.evict([path])


def read(path: pathlib.Path) -> None:
    with path.open("rb", buffering=0) as file:
        while file.read(1_000_000):
            pass


def compact(path: pathlib.Path, cleaned: pathlib.Path) -> None:
    """Reads a file twice, writes half of it to another one with a sync for each megabyte, and removes it."""
    read(path)
    with path.open("rb", buffering=0) as source, cleaned.open("wb", buffering=0) as target:
        while piece := source.read(2_000_000):
            target.write(piece[:len(piece) // 2])
            os.fdatasync(target.fileno())
    remove(path)


def remove(path: pathlib.Path) -> None:
    """The file system frees the blocks only when its journal commits."""
    path.unlink()
    os.sync()
