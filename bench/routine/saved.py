"""Keeps figures in files, so that the sides of one table can be measured at different times."""

from __future__ import annotations

import dataclasses
import functools
import hashlib
import inspect
import json
from pathlib import Path
from typing import Generic

from figures import AnyFigures, Side

# These files only judge or print, so a change to them leaves the figures valid.
NOT_MEASURING = {"promises.py", "run.py", "saved.py", "sides.py", "table.py", "test_promises.py", "test_verdict.py", "verdict.py"}


class SavedFigures(Generic[AnyFigures]):
    """A file's name has a digest of the binary and of the routines' code, so figures of another build or method are never taken."""

    def __init__(self, folder: Path, kind: type[AnyFigures]) -> None:
        self.kind = kind
        self.folder = folder
        folder.mkdir(parents=True, exist_ok=True)

    def load(self, side: Side, routine: str) -> AnyFigures | None:
        file = self._file(side, routine)
        return self.kind(**json.loads(file.read_text())["figures"]) if file.exists() else None

    def save(self, side: Side, routine: str, figures: AnyFigures) -> None:
        """A routine that did not run to its end is measured again the next time."""
        if figures.error:
            self._file(side, routine).unlink(missing_ok=True)
        else:
            self._file(side, routine).write_text(json.dumps({"side": dataclasses.asdict(side), "figures": dataclasses.asdict(figures)}, indent=2))

    def _file(self, side: Side, routine: str) -> Path:
        return self.folder / f"{routine}.{digest(side, Path(inspect.getfile(self.kind)).parent)}.json"


@functools.cache
def digest(side: Side, check: Path) -> str:
    """`check` is the folder of the check that measures, which may be this one."""
    whole = hashlib.sha256(side.name.encode() if side.jars else Path(side.binary).read_bytes())
    for source in sorted({*Path(__file__).parent.glob("*.py"), *check.glob("*.py")}):
        if source.name not in NOT_MEASURING:
            whole.update(source.read_bytes())
    return whole.hexdigest()[:16]
