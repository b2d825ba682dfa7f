"""Limits a processor, a disk, a link or DNS. Each limit lies in a namespace or a cgroup of one trial, and ends with it."""

from __future__ import annotations

import contextlib
import functools
import os
import re
import socket
import struct
import subprocess
import tempfile
import threading
from collections.abc import Iterator
from pathlib import Path

import disks

CGROUPS = Path("/sys/fs/cgroup")
IS_CGROUP_V2 = (CGROUPS / "cgroup.controllers").exists()
IO_CONTROLLER = "io" if IS_CGROUP_V2 else "blkio"
# The period of Docker and Kubernetes.
PERIOD_US = 100_000
NETWORK_MARK = "OVERLOAD_HAS_OWN_NETWORK"


class UnavailableError(Exception):
    """This machine cannot set up a limit."""


@functools.cache
def own_namespaces() -> list[str]:
    """The words before a trial's command. They give it mounts and a network of its own, as far as the machine allows."""
    mounts = disks.own_mounts()
    if mounts is None:
        return []
    words = [*mounts, "unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh", "env", f"{NETWORK_MARK}=1"]
    return words if subprocess.run([*words, "true"], capture_output=True, check=False).returncode == 0 else mounts


def cpu_quota(pid: int, processors: float) -> contextlib.AbstractContextManager[None]:
    quota_us = round(processors * PERIOD_US)
    if IS_CGROUP_V2:
        return cgroup(pid, "cpu", {"cpu.max": f"{quota_us} {PERIOD_US}"})
    return cgroup(pid, "cpu", {"cpu.cfs_period_us": str(PERIOD_US), "cpu.cfs_quota_us": str(quota_us)})


def mount_volume(path: Path, size_bytes: int) -> None:
    """Covers the disk in memory at `path` with ext4 on a loop device, because only a block device can be throttled."""
    require_namespaces()
    image = path / "image"
    image.touch()
    os.truncate(image, size_bytes)
    set_up("mkfs.ext4", "-q", str(image))
    set_up("mount", "-o", "loop,noatime", str(image), str(path))


def write_limit(pid: int, volume: Path, bytes_per_second: int) -> contextlib.AbstractContextManager[None]:
    device = f"{os.major(volume.stat().st_dev)}:{os.minor(volume.stat().st_dev)}"
    if IS_CGROUP_V2:
        return cgroup(pid, IO_CONTROLLER, {"io.max": f"{device} wbps={bytes_per_second}"})
    return cgroup(pid, IO_CONTROLLER, {"blkio.throttle.write_bps_device": f"{device} {bytes_per_second}"})


@contextlib.contextmanager
def cgroup(pid: int, controller: str, limits: dict[str, str]) -> Iterator[None]:
    """Keeps a process in a new cgroup during the block."""
    with contextlib.ExitStack() as ending:
        try:
            line = r"^0::/(.*)" if IS_CGROUP_V2 else rf"^\d+:[^:]*\b{controller}\b[^:]*:/(.*)"
            home = (CGROUPS if IS_CGROUP_V2 else CGROUPS / controller) / re.findall(line, Path(f"/proc/{pid}/cgroup").read_text(), re.MULTILINE)[0]
            # In version 2, only the root can have both processes and children with limits.
            parent = home.parent if IS_CGROUP_V2 and home != CGROUPS else home
            group = Path(tempfile.mkdtemp(prefix="ottla-overload-", dir=parent))
            ending.callback(group.rmdir)
            for name, value in (limits | {"cgroup.procs": str(pid)}).items():
                (group / name).write_text(value)
        except (OSError, IndexError) as error:
            raise UnavailableError(f"it needs the right to make a cgroup with the controller {controller}: {error}") from error
        try:
            yield
        finally:
            with contextlib.suppress(ProcessLookupError):
                (home / "cgroup.procs").write_text(str(pid))


@contextlib.contextmanager
def narrow_link(bytes_per_second: int) -> Iterator[None]:
    """All packets share one queue: those of clients, followers and the quorum."""
    require_namespaces()
    set_up("ip", "link", "set", "lo", "mtu", "1500")
    set_up("tc", "qdisc", "add", "dev", "lo", "root", "tbf", "rate", f"{bytes_per_second}bps", "burst", "256k", "latency", "100ms")
    yield
    subprocess.run(["tc", "qdisc", "del", "dev", "lo", "root"], check=True)


class NameServer:
    """The only name server of the trial's network. Each name has the address 127.0.0.1, and each answer takes `delay_seconds`."""

    def __init__(self, folder: Path) -> None:
        require_namespaces()
        self.delay_seconds = 0.0
        self.delayed_queries = 0
        self._socket = socket.socket(type=socket.SOCK_DGRAM)
        self._socket.bind(("127.0.0.1", 53))
        for name, text in (("resolv.conf", "nameserver 127.0.0.1\noptions timeout:30\n"), ("nsswitch.conf", "hosts: files dns\n")):
            (folder / name).write_text(text)
            set_up("mount", "--bind", str(folder / name), f"/etc/{name}")
        threading.Thread(target=self._serve, daemon=True).start()

    def _serve(self) -> None:
        while True:
            query, client = self._socket.recvfrom(512)
            self.delayed_queries += self.delay_seconds > 0
            threading.Timer(self.delay_seconds, self._socket.sendto, [dns_answer(query), client]).start()


def dns_answer(query: bytes) -> bytes:
    """RFC 1035, section 4.1. A question for another type than A gets no records."""
    header_bytes = 12
    name, _, rest = query[header_bytes:].partition(b"\0")
    question = name + b"\0" + rest[:4]
    # A record begins like its question. The time to live and the length of the address follow.
    records = [question + struct.pack(">IH", 0, 4) + socket.inet_aton("127.0.0.1")] if int.from_bytes(rest[:2]) == 1 else []
    return struct.pack(">2sHHH4x", query, 0x8180, 1, len(records)) + question + b"".join(records)


def require_namespaces() -> None:
    if os.environ.get(NETWORK_MARK) != "1" or not disks.may_mount():
        raise UnavailableError("it needs `ip`, and root or user namespaces")


def set_up(*words: str) -> None:
    done = subprocess.run(["env", *words], capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise UnavailableError(f"`{words[0]}` has failed: {' '.join(done.stderr.split())}")
