"""Checks the older restore points, their expiry and `backup verify`. It works on a copy of the backup, in which nothing expires."""

from __future__ import annotations

import datetime
import json
import shutil
from pathlib import Path

from harness.commands import attempt
from life import RETENTION_SECONDS, Life
from reader import Partitions, read_topics


def copy_backup(life: Life) -> Path:
    folder = life.folder / "frozen"
    shutil.rmtree(folder, ignore_errors=True)
    for name, content in life.bucket.objects("backup/").items():
        path = folder / name.removeprefix("backup/")
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)
    return folder


def point_times(backup: Path) -> dict[int, int]:
    listed = map(json.loads, attempt(f"backup list {backup} -o jsonl").stdout.splitlines())
    return {point["point"]: point["timestamp"] for point in listed}


def prepare(life: Life) -> tuple[Path, int]:
    """Returns a copy of the backup, and the number of a restore point that lacks an order which the newest has."""
    life.next_point()
    older = life.points()[-1]
    life.applications.send("orders", b"late", b"only the newest restore points have this order")
    life.next_point()
    return copy_backup(life), older


def check(life: Life, backup: Path, older: int) -> None:
    times = point_times(backup)
    stored = sorted(int(path.name) for path in backup.glob("points/*"))
    life.expect(sorted(times) == stored, f"only {len(times)} of {len(stored)} restore points can be listed")
    kept_seconds = (max(times.values()) - min(times.values())) / 1000
    life.expect(stored[:2] == [1, 2] or kept_seconds > RETENTION_SECONDS / 3, f"the restore points cover only {kept_seconds} s")
    life.expect(len(stored) < 1.5 * RETENTION_SECONDS, f"{len(stored)} restore points have not expired")
    life.succeeds(f"backup verify {backup}")
    usable = [number for number in times if life.first_whole_point <= number < older and {number - 1, number + 1} <= times.keys()]
    life.expect(usable, "there is no older restore point")
    if usable:
        at = datetime.datetime.fromtimestamp(times[max(usable)] / 1000, datetime.UTC).isoformat(timespec="milliseconds")
        compare_point(life, backup, times, min(usable), f"--point {min(usable)}")
        compare_point(life, backup, times, max(usable), f"--at {at}")
    for pack in backup.glob("packs/*/*"):
        pack.write_bytes(damaged(pack.read_bytes(), 30))
    life.expect(attempt(f"backup verify {backup}").returncode != 0, "verify passes damaged packs")


def damaged(content: bytes, position: int) -> bytes:
    return content[:position] + bytes([content[position] ^ 1]) + content[position + 1 :]


def compare_point(life: Life, backup: Path, times: dict[int, int], number: int, choice: str) -> None:
    with life.single("older").start() as node:
        if life.succeeds(f"backup restore {backup} {choice} --topic orders --no-groups -b {node.address}"):
            found = read_topics(node.address, ["orders"])["orders"].records
            difference = difference_at(life, "orders", found, times[number - 1], times[number + 1])
            life.expect(not difference, f"the restore with {choice}: {difference}")
    shutil.rmtree(node.folder)


def difference_at(life: Life, topic: str, found: Partitions, earliest_ms: int, latest_ms: int) -> str | None:
    """Compares a restored topic with the ledger at some time in this range."""
    for index, restored in found.items():
        removed = life.removed.get(topic, {}).get(index, [])
        written = removed + life.applications.ledger[topic][index]
        start = written.index(restored[0]) if restored and restored[0] in removed else len(removed)
        # A record is sent once the one before it is acknowledged, so only the last may have been on its way.
        least = sum(record[0] < earliest_ms for record in written) - 1
        is_early_enough = all(record[0] <= latest_ms for record in restored)
        if restored != written[start : start + len(restored)] or start + len(restored) < least or not is_early_enough:
            return f"the {len(restored)} records of {topic}-{index} are not those of that time"
    return None
