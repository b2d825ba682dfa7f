"""The nodes that the rows of one suite share at one size, and the ways to measure work on them."""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import http.client
import itertools
import json
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import events
from harness.commands import offsets, ottla
from harness.timing import resources_of
from machine import cpu

from harness import LIMIT_SECONDS, Node, ottla_binary

PARTITIONS = 6
# The nodes are idle if they use less than this share of a processor for this time. Busy nodes are measured after the last wait.
IDLE_SHARE = 0.03
IDLE_SECONDS = 0.12
IDLE_WAITS_MAX = 15


@dataclasses.dataclass
class Cost:
    """In seconds. `client` is the processor time of a command; this program's own time as a client says nothing about Ottla."""

    wall: float = 0
    client: float | None = None
    node: float = 0


@dataclasses.dataclass
class Rig:
    nodes: list[Node]
    bootstrap: str
    # The folder of the inputs and of the commands' output.
    files: Path
    finished: set[str] = dataclasses.field(default_factory=set)
    numbers: Iterator[int] = dataclasses.field(default_factory=itertools.count)

    def name(self) -> str:
        """A name that no topic, group or subject has yet."""
        return f"shop-{next(self.numbers)}"

    def once(self, name: str, prepare: Callable[[], object]) -> str:
        """Prepares what several rows need, so that each of them can also run alone. Returns the name."""
        if name not in self.finished:
            prepare()
            self.finished.add(name)
        return name

    def ottla(self, words: str) -> str:
        return ottla(f"{words} -b {self.bootstrap}")

    def topic(self, flags: str = f"-p {PARTITIONS}") -> str:
        name = self.name()
        self.ottla(f"topic create {name} {flags}")
        return name

    def fill(self, topic: str, count: int) -> None:
        self.ottla(f"produce {topic} {events.lines(self.files, count, is_keyed=True)} -K |")

    def filled(self, count: int) -> str:
        """A topic with so many events, for rows that only read."""
        name = f"events-{count}"

        def create() -> None:
            self.ottla(f"topic create {name} -p {PARTITIONS}")
            self.fill(name, count)

        return self.once(name, create)

    def check_and_delete(self, topic: str, count: int) -> None:
        expect("records in the topic", sum(offsets(self.bootstrap, topic, "latest")), count)
        self.ottla(f"topic delete {topic}")

    def node_seconds(self) -> float:
        return sum(cpu(node.pid) for node in self.nodes)

    @contextlib.contextmanager
    def measured(self) -> Iterator[Cost]:
        """Measures its block. It first waits for the background work of earlier loads, which would otherwise count."""
        for _ in range(IDLE_WAITS_MAX):
            before = self.node_seconds()
            time.sleep(IDLE_SECONDS)
            if self.node_seconds() - before < IDLE_SHARE * IDLE_SECONDS:
                break
        cost, before, began = Cost(), self.node_seconds(), time.monotonic()
        yield cost
        cost.wall, cost.node = time.monotonic() - began, self.node_seconds() - before

    def command(self, line: str, source: Path = Path("/dev/null")) -> Cost:
        """Measures a command that must succeed. No shell reads the line."""
        program, *words = line.split()
        limited = ["timeout", str(LIMIT_SECONDS), ottla_binary() if program == "ottla" else program, *words]
        errors = self.files / "errors"
        with source.open("rb") as stdin, self.output.open("wb") as stdout, errors.open("wb") as stderr, self.measured() as cost:
            try:
                _, usage = resources_of(limited, stdin, stdout, stderr)
            except AssertionError:
                raise RuntimeError(f"`{line[:200]}` has failed: {errors.read_text(errors='replace')[-1000:]}") from None
        cost.client = usage.ru_utime + usage.ru_stime
        return cost

    @property
    def output(self) -> Path:
        """The standard output of the last command that was measured."""
        return self.files / "output"

    def output_lines(self) -> int:
        with self.output.open("rb") as file:
            return sum(block.count(b"\n") for block in iter(functools.partial(file.read, 1 << 20), b""))

    @contextlib.contextmanager
    def web(self) -> Iterator[Callable[..., Any]]:
        """A function that sends a request on one lasting connection, and returns the JSON of its successful response."""
        connection = http.client.HTTPConnection(str(self.nodes[0].settings["ottla.http.listen"]), timeout=LIMIT_SECONDS)

        def call(path: str, body: object = None, kind: str = "application/json", method: str = "") -> Any:
            text = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
            connection.request(method or ("GET" if body is None else "POST"), path, text, {"Content-Type": kind})
            response = connection.getresponse()
            answer = response.read()
            if response.status >= 300:
                raise RuntimeError(f"{path} has answered {response.status}: {answer[:500]!r}")
            return json.loads(answer) if answer else None

        with contextlib.closing(connection):
            yield call


def expect(what: str, found: int, expected: int) -> None:
    if found != expected:
        raise RuntimeError(f"{what}: {found:,} instead of {expected:,}")
