"""Takes samples that mostly wait at the same time, each in a run of its own."""
from __future__ import annotations

import contextlib
import json
import pathlib
import subprocess
import sys
from collections.abc import Generator
from typing import Any

import network
import plan
from plan import Step
from tools import HERE

# A run needs so many ports.
PORTS = 30


def samples(steps: list[Step], port: int, out: pathlib.Path, limit_s: float) -> Generator[tuple[Step, str, dict[str, Any]], None, None]:
    with contextlib.ExitStack() as stack:
        started = []
        for at, step in enumerate(steps):
            is_private = step.nodes == plan.NAMESPACES
            if is_private and not network.is_possible():
                yield step, step.variants, {"failed": "not measured: network namespaces need root, unshare and ip"}
                continue
            for variant in step.variants:
                file = out.with_name(f"{out.stem}-{step.cell}-{variant}.json")
                file.unlink(missing_ok=True)
                # The last value of a flag counts.
                words = [*(network.PRIVATE if is_private else ()), sys.executable, HERE, *sys.argv[1:], "--alone", "--cells", step.cell,
                         "--variants", variant, "--port", port + PORTS * at, "--out", file, "--minutes", limit_s / 60]
                # In its own session it gets no Ctrl-C, which the SIGTERM below would follow in the midst of its cleanup.
                process = stack.enter_context(subprocess.Popen(list(map(str, words)), stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL,
                                                               stderr=subprocess.PIPE, text=True, start_new_session=True))
                stack.callback(stop, process)
                started.append((step, variant, file, process))
        for step, variant, file, process in started:
            yield step, variant, sample_of(process, file)


def stop(process: subprocess.Popen[str]) -> None:
    """Lets a run remove its nodes."""
    if process.poll() is None:
        process.terminate()
        process.communicate()


def sample_of(process: subprocess.Popen[str], file: pathlib.Path) -> dict[str, Any]:
    _, errors = process.communicate()
    if not file.exists():
        return {"failed": f"its run ended with {process.returncode}: {errors.strip()[-300:]}", "took_s": 0}
    sample: dict[str, Any] = json.loads(file.read_text())["samples"][0]
    file.unlink()
    return sample
