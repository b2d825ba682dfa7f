"""Runs one routine on one side. Each has a process of its own, so that its clients, links and mounts disturb no other."""

from __future__ import annotations

import contextlib
import dataclasses
import json
import os
import shutil
import signal
import subprocess
import sys
import traceback
from collections.abc import Iterator
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "harness/python"))

import disks
from figures import AnyFigures, Figures, Side
from routines import ROUTINES
from stage import Stage

TRIAL_SECONDS_MAX = 600


def measure(side: Side, routine: str, is_short: bool, folder: Path) -> Figures:
    words = [sys.executable, __file__, json.dumps([dataclasses.asdict(side), routine, is_short, str(folder)])]
    return run_process((disks.own_mounts() or []) + words, side, folder, Figures)


def run_process(words: list[str], side: Side, folder: Path, kind: type[AnyFigures]) -> AnyFigures:
    """Runs a process that uses `reporting`. `folder` is new, and keeps the logs afterwards."""
    folder.mkdir(parents=True)
    variables = os.environ | {"OTTLA": side.binary}
    # The first compiler alone: three JVMs that optimize would take the processors for the whole routine.
    variables |= {"JAVA_TOOL_OPTIONS": "-XX:TieredStopAtLevel=1"}
    with (folder / "trial.log").open("w") as log, subprocess.Popen(words, env=variables, stdout=log, stderr=log) as process:
        try:
            process.wait(TRIAL_SECONDS_MAX)
        except subprocess.TimeoutExpired:
            process.terminate()
    for node in folder.glob("*/"):
        for data in node.glob("*/"):
            shutil.rmtree(data)
    if not (folder / "figures.json").exists():
        return kind(error=f"its process ended with the exit code {process.returncode}, and without figures")
    return kind(**json.loads((folder / "figures.json").read_text()))


def interrupt(*_: object) -> None:
    raise TimeoutError(f"the trial was stopped, or took over {TRIAL_SECONDS_MAX} s")


@contextlib.contextmanager
def reporting(figures: Figures, folder: Path, ending: contextlib.ExitStack) -> Iterator[None]:
    """After the block, this closes `ending`, writes the figures with the block's error, and ends the process."""
    signal.signal(signal.SIGTERM, interrupt)
    with ending:
        try:
            yield
        except Exception as error:  # noqa: BLE001 - whatever ends a trial is its result
            traceback.print_exc()
            figures.error = str(error) or repr(error)
    (folder / "figures.json").write_text(json.dumps(dataclasses.asdict(figures)))
    # The clients would otherwise try to leave a cluster that is gone.
    os._exit(0)


def main() -> None:
    side, routine, is_short, folder = json.loads(sys.argv[1])
    stage = Stage(Side(**side), Path(folder), is_short, contextlib.ExitStack())
    with reporting(stage.figures, stage.folder, stage.ending):
        ROUTINES[routine].steps(stage)
        stage.end()


if __name__ == "__main__":
    main()
