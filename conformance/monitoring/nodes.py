"""A cluster of the binary $OTTLA on free ports of the loopback interface, and its metrics."""
import contextlib
import os
import pathlib
import socket
import subprocess
import tempfile
import time
import urllib.request
from collections.abc import Callable
from typing import Any

LIMIT = 120
LOGIN = 'org.apache.kafka.common.security.scram.ScramLoginModule required username="node" password="n";'


class Nodes(contextlib.ExitStack):
    """Leaving it stops all of its processes and deletes their files."""

    def start(self, count: int, secured: bool = False) -> None:
        """With `secured`, all listeners want TLS and a login, and only the user `node` has rights."""
        self.folder = pathlib.Path(self.enter_context(tempfile.TemporaryDirectory()))
        self.spare, *free = free_addresses(1 + 3 * count)
        self.brokers, controllers, self.http = free[::3], free[1::3], free[2::3]
        self.flags = ["-b", ",".join(self.brokers), "--timeout", str(LIMIT)]
        self.client: dict[str, Any] = {"bootstrap.servers": ",".join(self.brokers), "log_level": 0}
        protocol = "SASL_SSL" if secured else "PLAINTEXT"
        shared = (self.secure() if secured else []) + [
            "process.roles=broker,controller",
            "controller.listener.names=CONTROLLER",
            "inter.broker.listener.name=CLIENTS",
            f"listener.security.protocol.map=CLIENTS:{protocol},CONTROLLER:{protocol}",
            "controller.quorum.voters=" + ",".join(f"{at}@{address}" for at, address in enumerate(controllers)),
            "offsets.topic.num.partitions=6",
            f"offsets.topic.replication.factor={min(count, 3)}",
            "transaction.state.log.num.partitions=1",
            "group.initial.rebalance.delay.ms=0",
        ]
        self.nodes = []
        for at in range(count):
            listeners = f"listeners=CLIENTS://{self.brokers[at]},CONTROLLER://{controllers[at]}"
            settings = [*shared, f"node.id={at}", listeners, f"ottla.http.listen={self.http[at]}"]
            self.nodes.append(self.spawn(binary(), "-d", f"data-{at}", *(f"--set={one}" for one in settings)))
        until("all nodes are ready", lambda: all(get(address, "/readyz") for address in self.http))

    def secure(self) -> list[str]:
        subprocess.run([binary(), "cert", "dev", self.folder], check=True, capture_output=True, timeout=LIMIT)
        trust = ["ssl.truststore.type=PEM", f"ssl.truststore.location={self.folder}/ca.pem", f"sasl.jaas.config={LOGIN}"]
        (self.folder / "login").write_text("\n".join([*trust, "security.protocol=SASL_SSL", "sasl.mechanism=SCRAM-SHA-512"]))
        self.flags += ["--command-config", f"{self.folder}/login"]
        self.client |= {"security.protocol": "SASL_SSL", "ssl.ca.location": f"{self.folder}/ca.pem"}
        self.client |= {"sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "node", "sasl.password": "n"}
        return [
            *trust,
            "ssl.keystore.type=PEM",
            f"ssl.keystore.location={self.folder}/server.pem",
            "sasl.enabled.mechanisms=SCRAM-SHA-512",
            "sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512",
            "sasl.mechanism.controller.protocol=SCRAM-SHA-512",
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users=User:node",
        ]

    def spawn(self, *command: str) -> subprocess.Popen[bytes]:
        process = subprocess.Popen(command, cwd=self.folder, stdout=subprocess.DEVNULL, env={**os.environ, "OTTLA_LOG": "error"})
        self.callback(process.wait)
        self.callback(process.kill)
        return process

    def ottla(self, words: str) -> str:
        return subprocess.run([binary(), *words.split(), *self.flags], check=True, stdout=subprocess.PIPE, text=True, timeout=2 * LIMIT).stdout


def binary() -> str:
    return os.path.abspath(os.environ["OTTLA"])


def free_addresses(count: int) -> list[str]:
    with contextlib.ExitStack() as held:
        return [f"127.0.0.1:{held.enter_context(socket.create_server(('127.0.0.1', 0))).getsockname()[1]}" for _ in range(count)]


def get(address: str, path: str) -> bytes:
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{address}{path}", timeout=LIMIT) as response:
        return bytes(response.read())


def series(address: str, path: str) -> dict[str, float]:
    lines = [line.rsplit(" ", 1) for line in get(address, path).decode().split("\n") if line and line[0] != "#"]
    found = {name: float(value) for name, value in lines}
    assert len(found) == len(lines), f"{path} repeats a series"
    return found


def until(goal: str, is_reached: Callable[[], object]) -> None:
    deadline = time.monotonic() + LIMIT
    while time.monotonic() < deadline:
        with contextlib.suppress(OSError):
            if is_reached():
                return
        time.sleep(0.05)
    raise TimeoutError(f"not within {LIMIT} s: {goal}")
