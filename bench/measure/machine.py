"""Reads figures about processes and the machine from the kernel, in seconds and bytes, and prepares the page cache."""
from __future__ import annotations

import contextlib
import os
import pathlib
import platform
import resource
import time
from collections.abc import Iterable, Sequence

MIB = 1 << 20


def cpu(pid: int) -> float:
    """User and system seconds of all threads of a process."""
    # The id that clock_getcpuclockid(3) returns. /proc counts only hundredths of a second.
    return time.clock_gettime(~pid << 3 | 2)


def thread_cpu(pids: Sequence[int], names: Sequence[str]) -> float:
    """User and system seconds of the threads with these names."""
    nanoseconds = 0
    for thread in (thread for pid in pids for thread in pathlib.Path(f"/proc/{pid}/task").iterdir()):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            if (thread / "comm").read_text().strip() in names:
                nanoseconds += int((thread / "schedstat").read_text().split()[0])
    return nanoseconds / 1e9


def device_written(folder: pathlib.Path) -> float:
    """Bytes that were written to the block device of a folder. Not a number if its file system names no such device."""
    device = folder.stat().st_dev
    counters = pathlib.Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat")
    return int(counters.read_text().split()[6]) * 512 if counters.exists() else float("nan")


def numbers(path: str) -> dict[str, int]:
    """The lines `name: number` of a file in /proc, with sizes in bytes."""
    lines = (line.split() for line in pathlib.Path(path).read_text().splitlines())
    return {words[0].rstrip(":"): int(words[1]) * (1024 if words[-1] == "kB" else 1) for words in lines if words[1:] and words[1].isdigit()}


def whole() -> tuple[float, float]:
    """Busy and all seconds of all processors. Time that the host took counts as busy."""
    ticks = [int(word) for word in pathlib.Path("/proc/stat").read_text().split()[1:9]]
    return (sum(ticks) - ticks[3] - ticks[4]) / os.sysconf("SC_CLK_TCK"), sum(ticks) / os.sysconf("SC_CLK_TCK")


class Window:
    """Measures what brokers use from now on, and the CPU of the clients that end meanwhile."""

    def __init__(self, pids: Sequence[int]) -> None:
        self.pids = pids
        self.before = self.read()

    def read(self) -> dict[str, float]:
        disks, children = [numbers(f"/proc/{pid}/io") for pid in self.pids], resource.getrusage(resource.RUSAGE_CHILDREN)
        each = {f"cpu_s_{at}": cpu(pid) for at, pid in enumerate(self.pids)}
        return {**each, "cpu_s": sum(each.values()), "seconds": time.monotonic(), "machine_cpu_s": whole()[0],
                "client_cpu_s": children.ru_utime + children.ru_stime, "disk_read": sum(disk["read_bytes"] for disk in disks),
                "disk_written": sum(disk["write_bytes"] for disk in disks)}

    def end(self) -> dict[str, float]:
        return {key: value - self.before[key] for key, value in self.read().items()}


def wait_for_idle(limit_s: float) -> float:
    """Waits until the machine is nearly idle, but at most so long. Returns the share of its processors that is still busy."""
    # The kernel would write what one broker has left in the page cache half a minute later, during the sample of another.
    os.sync()
    end = time.monotonic() + limit_s
    while True:
        before = whole()
        time.sleep(0.3)
        busy, every = (after - earlier for after, earlier in zip(whole(), before))
        if busy <= 0.2 * every or time.monotonic() > end:
            return busy / max(every, 0.01)


def evict(files: Iterable[pathlib.Path]) -> None:
    """Removes these files from the page cache, and no others."""
    for path in files:
        with contextlib.suppress(FileNotFoundError), open(path, "rb") as file:
            os.fdatasync(file.fileno())
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def allow_open_files() -> None:
    """Raises the soft limit of this process and its children to the hard one, as a JVM does for itself."""
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)


def describe() -> str:
    lines = pathlib.Path("/proc/cpuinfo").read_text().splitlines()
    model = next((line.split(":", 1)[1].strip() for line in lines if line.startswith("model name")), platform.machine())
    kind = "a virtual machine" if any("hypervisor" in line for line in lines) else "a machine"
    return (f"{kind} with {os.cpu_count()} processors ({model}), {numbers('/proc/meminfo')['MemTotal'] / (1 << 30):.1f} GiB of memory, "
            f"Linux {'.'.join(platform.release().split('.')[:2])}, and {resource.getrlimit(resource.RLIMIT_NOFILE)[1]:,} open files a process")
