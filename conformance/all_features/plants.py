"""Plants faults in the commands and in the backup, one at a time. The check of the older restore points must find each."""

from __future__ import annotations

import contextlib
import io
import os
import shlex
from collections.abc import Callable
from pathlib import Path

import history
from life import Life


def wrap_binary(life: Life, script: str) -> None:
    """Lets a shell script change each later command."""
    wrapper = life.folder / "planted"
    wrapper.write_text(f'#!/usr/bin/env bash\n{script}\nexec {shlex.quote(os.path.abspath(os.environ["OTTLA"]))} "$@"\n')
    wrapper.chmod(0o755)
    os.environ["OTTLA"] = str(wrapper)


def restore_ignores_point(life: Life, _: Path) -> None:
    wrap_binary(life, '[ "$4" = --point ] && set -- "${@:1:3}" "${@:6}"')


def restore_ignores_time(life: Life, _: Path) -> None:
    wrap_binary(life, '[ "$4" = --at ] && set -- "${@:1:3}" "${@:6}"')


def verify_passes_anything(life: Life, _: Path) -> None:
    wrap_binary(life, '[ "$2" = verify ] && exit 0')


def older_points_are_overwritten(_: Life, backup: Path) -> None:
    for path in sorted(backup.glob("points/*"))[:-2]:
        path.write_text("overwritten")


def history_expires_at_once(_: Life, backup: Path) -> None:
    for path in sorted(backup.glob("points/*"))[:-2]:
        path.unlink()


# Each with a text that its report must have.
PLANTS: dict[Callable[[Life, Path], None], str] = {
    restore_ignores_point: "the restore with --point",
    restore_ignores_time: "the restore with --at",
    verify_passes_anything: "verify passes damaged packs",
    older_points_are_overwritten: "restore points can be listed",
    history_expires_at_once: "the restore points cover only",
}


def try_all(life: Life) -> None:
    binary = os.environ["OTTLA"]
    for plant, text in PLANTS.items():
        life.act = plant.__name__
        earlier = len(life.faults)
        backup, older = history.prepare(life)
        plant(life, backup)
        with contextlib.redirect_stdout(io.StringIO()):
            history.check(life, backup, older)
        os.environ["OTTLA"] = binary
        reports = [fault for fault in life.faults[earlier:] if text in fault]
        del life.faults[earlier:]
        life.expect(reports, "the planted fault was not found")
        for report in reports:
            print(f"found the planted fault {report}", flush=True)
