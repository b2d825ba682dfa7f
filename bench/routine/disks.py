"""Small disks in memory. They exist only in the mount namespace of one routine's process, and end with it."""

from __future__ import annotations

import functools
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

MIB = 1 << 20


@functools.cache
def own_mounts() -> list[str] | None:
    """The words before a command that may call `mount`. None if this machine allows it neither to root nor in a user namespace."""
    with tempfile.TemporaryDirectory() as folder:
        for words in (["unshare", "--mount"], ["unshare", "--map-root-user", "--mount"]):
            trial = [*words, "mount", "-t", "tmpfs", "none", folder]
            if shutil.which("unshare") and subprocess.run(trial, capture_output=True, check=False).returncode == 0:
                return words
    return None


def mount(path: Path, size_bytes: int) -> Path:
    if os.readlink("/proc/self/ns/mnt") == os.environ.get("ROUTINE_OUTER_MOUNTS", os.readlink("/proc/self/ns/mnt")):
        raise RuntimeError("this process has no mount namespace of its own")
    path.mkdir(parents=True)
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size_bytes}", "none", path], check=True)
    return path


def used_share(disk: Path) -> float:
    usage = shutil.disk_usage(disk)
    return usage.used / usage.total


def fill(ballast: Path, share: float) -> None:
    """Lets the file grow until its disk is this full."""
    usage = shutil.disk_usage(ballast.parent)
    with ballast.open("ab") as file:
        file.write(bytes(max(0, round(share * usage.total) - usage.used)))
