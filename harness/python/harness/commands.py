"""Runs commands of the binary $OTTLA, reads its pages, and starts three of its nodes."""

from __future__ import annotations

import contextlib
import json
import os
import re
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from .node import LIMIT_SECONDS, Node, free_addresses, ottla_binary, voter_settings
from .seaweed import DIRECT, STORE_SECRET

COORDINATORS = ("offsets.topic", "transaction.state.log", "share.coordinator.state.topic")
SMALL: dict[str, object] = {f"{topic}.num.partitions": 2 for topic in COORDINATORS}
QUIET = SMALL | {"ottla.http.listen": "off"}


def attempt(words: str, text: str = "", **variables: str) -> subprocess.CompletedProcess[str]:
    """Runs a command that may fail. No command may print the store's secret."""
    line, variables = [ottla_binary(), *words.split()], os.environ | {"OTTLA_TIMEOUT": str(LIMIT_SECONDS)} | variables
    done = subprocess.run(line, input=text, env=variables, capture_output=True, text=True, timeout=2 * LIMIT_SECONDS, check=False)
    assert STORE_SECRET not in done.stdout + done.stderr
    return done


def ottla(words: str, text: str = "", code: int = 0, **variables: str) -> str:
    """Returns the standard output, or the standard error of a command that is to fail."""
    done = attempt(words, text, **variables)
    assert done.returncode == code, f"ottla {words}: {done.returncode}\n{done.stdout}{done.stderr}"
    return done.stderr if code else done.stdout


def records(cluster: str, topic: str) -> list[dict[str, Any]]:
    done = attempt(f"consume {topic} -e -o jsonl -b {cluster}")
    lines = [json.loads(line) for line in done.stdout.splitlines()]
    # The order between partitions is of no concern here.
    found = [line for line in lines if "order_error" not in line]
    assert done.returncode == len(lines) - len(found), done
    return sorted(found, key=lambda record: (record["partition"], record["offset"]))


def offsets(cluster: str, topic: str, time: str) -> list[int]:
    """The offset of each partition that has one. `time` is a word of kafka-get-offsets, such as earliest-local."""
    lines = attempt(f"kafka-get-offsets --bootstrap-server {cluster} --topic {topic} --time {time}").stdout
    return [offset for _, offset in sorted((int(index), int(offset)) for index, offset in re.findall(r":(\d+):(\d+)$", lines, re.MULTILINE))]


def page(address: str, path: str) -> str:
    with DIRECT.open(f"http://{address}{path}", timeout=LIMIT_SECONDS) as answer:
        return str(answer.read().decode())


def metric(name: str, *nodes: Node) -> float:
    """The sum of a metric's series on these nodes. Fails if there is none."""
    pages = "".join(page(str(node.settings["ottla.http.listen"]), "/metrics?partitions=false") for node in nodes)
    values = re.findall(rf"^{name}(?:{{.*}})? (\S+)$", pages, re.MULTILINE)
    assert values, f"no metric {name}"
    return sum(map(float, values))


@contextlib.contextmanager
def cluster(folder: Path, settings: dict[str, object], adapt: Callable[[Node], None] = lambda _: None) -> Iterator[tuple[list[Node], str]]:
    """Three voters, with their data in `folder`/N/data. `adapt` may change each node before its start."""
    brokers, controllers = free_addresses(3), free_addresses(3)
    with contextlib.ExitStack() as ending:
        replicas: dict[str, object] = {"default.replication.factor": 3, "min.insync.replicas": 2}
        own = [voter_settings(at, brokers, controllers) | {"ottla.http.listen": http} for at, http in enumerate(free_addresses(3))]
        nodes = [ending.enter_context(Node(folder / str(at + 1), own[at] | replicas | settings)) for at in range(3)]
        for node in nodes:
            adapt(node)
            node.launch()
        assert all(node.line("^  cluster ") for node in nodes)
        yield nodes, ",".join(brokers)
