"""One process of Ottla, with its data and its log in a folder. It is stopped by its process id."""

from __future__ import annotations

import contextlib
import os
import pathlib
import random
import re
import socket
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Self, TypeVar

LIMIT_SECONDS = 120
CLUSTER_ID = "MkU3OEVBNTcwNTJENDM2Qg"
# Below the ports that the system gives to connections and to listeners without a port, so that none takes one of ours.
PORTS = range(24_000, 32_000, 2)
PORT_MARKS: list[socket.socket] = []
AnyNode = TypeVar("AnyNode", bound="Node")


class Node:
    """Without `listeners` or `config` the node takes a free port. Leaving its `with` block kills it."""

    # Also ends the node if its test is killed.
    ends_with_parent = True

    def __init__(
        self,
        folder: str | pathlib.Path,
        settings: Mapping[str, object] | None = None,
        *,
        binary: str | pathlib.Path | None = None,
        config: str | None = None,
        variables: Mapping[str, str] | None = None,
    ) -> None:
        self.folder, self.binary, self.config = pathlib.Path(folder).resolve(), binary, config
        usual = {} if config else {"listeners": "PLAINTEXT://127.0.0.1:0", "log.dirs": self.folder / "data"}
        self.settings: dict[str, object] = {**usual, **(settings or {})}
        self.variables = dict(variables or {})
        self.process: subprocess.Popen[bytes] | None = None
        # The host and port of each listener, after `start`.
        self.addresses: dict[str, str] = {}
        self._lines: list[str] = []
        self._bytes_read = 0

    def command(self) -> list[str]:
        words = [os.path.abspath(self.binary or ottla_binary()), "server"]
        words += [f"--config={self.config}"] if self.config else []
        words += [f"--with-parent={os.getpid()}"] if self.ends_with_parent else []
        return words + [f"--set={key}={value}" for key, value in self.settings.items()]

    def prepare(self) -> None:
        """Does the work before a first start, which no measurement includes."""
        self.folder.mkdir(parents=True, exist_ok=True)

    def launch(self) -> Self:
        """Starts the process without waiting for it. The caller's variables do not configure it."""
        self.prepare()
        inherited = {key: value for key, value in os.environ.items() if not key.startswith(("KAFKA_", "OTTLA_"))}
        with open(self.folder / "node.log", "ab") as log:
            self.process = subprocess.Popen(
                self.command(), cwd=self.folder, env=inherited | self.variables, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )
        return self

    def start(self) -> Self:
        """Starts the process, and waits until it is ready. The voters of a cluster need `launch`: none is ready alone."""
        since = len(self.log)
        if not self.launch().line(r"^  cluster ", since):
            self.kill()
            raise RuntimeError("the node did not start:\n" + "".join(self.log[-20:]))
        self.addresses = dict(re.findall(r"^  (\w+) +(\S+:\d+)", "".join(self.log[since:]), re.MULTILINE))
        return self

    @property
    def address(self) -> str:
        """The address of the first listener."""
        return next(iter(self.addresses.values()))

    @property
    def pid(self) -> int:
        assert self.process, "the node was never started"
        return self.process.pid

    @property
    def log(self) -> list[str]:
        """All complete lines of standard output and standard error."""
        with contextlib.suppress(FileNotFoundError), open(self.folder / "node.log", "rb") as file:
            file.seek(self._bytes_read)
            lines = [line for line in file.read().splitlines(keepends=True) if line.endswith(b"\n")]
            self._bytes_read += sum(map(len, lines))
            self._lines += (line.decode(errors="replace") for line in lines)
        return self._lines

    def line(self, pattern: str, since: int = 0) -> str:
        """Waits for a line of the log. Empty if the node ends or the time is over."""
        deadline = time.monotonic() + LIMIT_SECONDS
        while True:
            is_last_look = not self.alive() or time.monotonic() > deadline
            lines = self.log[since:]
            found = next(filter(re.compile(pattern).search, lines), "")
            if found or is_last_look:
                return found
            since += len(lines)
            time.sleep(0.01)

    def alive(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()

    def stop(self) -> float:
        """Stops the node with SIGTERM, and returns the seconds that took. Fails if the node must be killed."""
        begin = time.monotonic()
        if self.process:
            self.process.terminate()
            try:
                self.process.wait(LIMIT_SECONDS)
            finally:
                self.kill()
        return time.monotonic() - begin

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()


def voter_settings(at: int, brokers: Sequence[str], controllers: Sequence[str], first_id: int = 1) -> dict[str, object]:
    """Settings of one node of a cluster in which every node is a broker and a voter. Apache Kafka takes them too."""
    return {
        "node.id": first_id + at,
        "process.roles": "broker,controller",
        "listeners": f"PLAINTEXT://{brokers[at]},CONTROLLER://{controllers[at]}",
        "controller.listener.names": "CONTROLLER",
        "controller.quorum.voters": ",".join(f"{node}@{address}" for node, address in enumerate(controllers, first_id)),
    }


def ottla_binary() -> str:
    return os.path.abspath(os.environ["OTTLA"])


def free_addresses(count: int) -> list[str]:
    return [f"127.0.0.1:{free_port()}" for _ in range(count)]


def free_port() -> int:
    """A port that stays ours while its node is down: a UDP socket on the next port marks it for all other tests."""
    for port in random.SystemRandom().sample(PORTS, len(PORTS)):
        mark = socket.socket(type=socket.SOCK_DGRAM)
        try:
            mark.bind(("127.0.0.1", port + 1))
            socket.create_server(("127.0.0.1", port)).close()
        except OSError:
            mark.close()
        else:
            PORT_MARKS.append(mark)
            return port
    raise OSError(f"no free port in {PORTS}")


def until(goal: str, is_reached: Callable[[], object]) -> None:
    """Repeats a question, also after errors of the network."""
    deadline = time.monotonic() + LIMIT_SECONDS
    while time.monotonic() < deadline:
        with contextlib.suppress(OSError):
            if is_reached():
                return
        time.sleep(0.05)
    raise TimeoutError(f"not within {LIMIT_SECONDS} s: {goal}")
