"""The limit of the latency cells: synced writes at 100 a second without a broker, beside plain work on another file."""
from __future__ import annotations

import concurrent.futures
import mmap
import os
import pathlib
import time
from collections.abc import Callable

import machine
from background import AFTERMATH_S
from brokers import Cluster
from clients import Clients, Figures

PAGE, PAGES = 4096, 2048
# The disk has stalled if one synced write of a probe takes longer.
STALL_MS, PROBE_WRITES = 50, 40


def alone(clients: Clients, _: Cluster) -> Figures:
    log, other = clients.folder / "disk-log", clients.folder / "disk-other"
    file = os.open(log, os.O_RDWR | os.O_CREAT | os.O_DIRECT | os.O_DSYNC)
    try:
        # As in Ottla's write-ahead log, the blocks exist before they are measured.
        os.pwrite(file, mmap.mmap(-1, PAGE * PAGES), 0)
        quiet = p99_ms(file, lambda: time.sleep(clients.seconds(3)))
        fill(other, clients.count(2_000))
        cold_read = p99_ms(file, lambda: read(other))
        fill(other, clients.count(1_000))
        return {"quiet_p99_ms": quiet, "cold_read_p99_ms": cold_read, "deletion_p99_ms": p99_ms(file, lambda: remove(other))}
    finally:
        os.close(file)
        for path in log, other:
            path.unlink(missing_ok=True)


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


def p99_ms(file: int, work: Callable[[], object]) -> float:
    """Latency counts from the moment a write was due, as for a producer."""
    page, begin = mmap.mmap(-1, PAGE), time.monotonic()
    took: list[float] = []
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        worked, rested = pool.submit(work), pool.submit(time.sleep, AFTERMATH_S)
        while not rested.done() or begin + len(took) / 100 < time.monotonic():
            due = begin + len(took) / 100
            time.sleep(max(due - time.monotonic(), 0))
            os.pwrite(file, page, len(took) % PAGES * PAGE)
            took.append((time.monotonic() - due) * 1e3)
        worked.result()
    return sorted(took)[(len(took) * 99 - 1) // 100]


def fill(path: pathlib.Path, megabytes: int) -> None:
    piece = os.urandom(1_000_000)
    with path.open("ab") as file:
        file.writelines(piece for _ in range(megabytes))
    machine.evict([path])


def read(path: pathlib.Path) -> None:
    with path.open("rb", buffering=0) as file:
        while file.read(1_000_000):
            pass


def remove(path: pathlib.Path) -> None:
    """The file system frees the blocks only when its journal commits."""
    path.unlink()
    os.sync()
