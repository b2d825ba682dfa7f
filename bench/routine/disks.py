"""Small disks in memory. They exist only in the mount namespace of one routine's process, and end with it."""

from __future__ import annotations

import functools
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

MIB = 1 << 20
MARK = "ROUTINE_HAS_OWN_MOUNTS"


@functools.cache
def own_mounts() -> list[str] | None:
    """The words before a command that may call `mount`. None if this machine allows it neither to root nor in a user namespace."""
    with tempfile.TemporaryDirectory() as folder:
        for words in (["unshare", "--mount"], ["unshare", "--map-root-user", "--mount"]):
            trial = [*words, "mount", "-t", "tmpfs", "none", folder]
            if shutil.which("unshare") and subprocess.run(trial, capture_output=True, check=False).returncode == 0:
                return [*words, "env", f"{MARK}=1"]
    return None


def may_mount() -> bool:
    """Whether the words of `own_mounts` have started this process."""
    return os.environ.get(MARK) == "1"


def mount(path: Path, size_bytes: int) -> Path:
    if not may_mount():
        raise RuntimeError("small disks need root, or user namespaces")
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
