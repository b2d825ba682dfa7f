"""A cluster of the binary $OTTLA on free ports of the loopback interface, and its metrics."""
import base64
import contextlib
import pathlib
import subprocess
import sys
import tempfile
import urllib.request
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "harness/python"))
from harness import LIMIT_SECONDS as LIMIT
from harness import Node, free_addresses, until, voter_settings
from harness import ottla_binary as binary

LOGIN = 'org.apache.kafka.common.security.scram.ScramLoginModule required username="node" password="n";'


class Nodes(contextlib.ExitStack):
    """Leaving it stops all of its processes and deletes their files."""

    def start(self, count: int, secured: bool = False, has_tier: bool = False) -> None:
        """With `secured`, all listeners want TLS and a login, and only the user `node` has rights."""
        self.folder = pathlib.Path(self.enter_context(tempfile.TemporaryDirectory()))
        self.spare, *free = free_addresses(1 + 3 * count)
        self.brokers, controllers, self.http = free[::3], free[1::3], free[2::3]
        self.flags = ["-b", ",".join(self.brokers), "--timeout", str(LIMIT)]
        self.client: dict[str, Any] = {"bootstrap.servers": ",".join(self.brokers), "log_level": 0}
        protocol = "SASL_SSL" if secured else "PLAINTEXT"
        shared = dict(one.split("=", 1) for one in (self.secure() if secured else [])) | {
            "inter.broker.listener.name": "CLIENTS",
            "listener.security.protocol.map": f"CLIENTS:{protocol},CONTROLLER:{protocol}",
            "offsets.topic.num.partitions": 6,
            "offsets.topic.replication.factor": min(count, 3),
            "transaction.state.log.num.partitions": 1,
            "group.initial.rebalance.delay.ms": 0,
            # On a busy machine a follower would leave the ISR at times, and the checks compare it.
            "ottla.replica.delay.max.ms": 10_000,
        }
        shared |= {"ottla.tier.url": self.folder / "tier"} if has_tier else {}
        self.nodes = []
        for at in range(count):
            own = {"listeners": f"CLIENTS://{self.brokers[at]},CONTROLLER://{controllers[at]}", "ottla.http.listen": self.http[at]}
            settings = voter_settings(at, self.brokers, controllers, first_id=0) | shared | own
            self.nodes.append(self.enter_context(Node(self.folder / f"node-{at}", settings).launch()))
        try:
            until("all nodes are ready", lambda: all(get(address, "/readyz") for address in self.http))
        except TimeoutError as error:
            # The logs are deleted with the folder, and a failed run is reported by its last line.
            raise TimeoutError(f"{error}; their logs end with {[node.log[-2:] for node in self.nodes]}") from error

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

    def ottla(self, words: str) -> str:
        return subprocess.run([binary(), *words.split(), *self.flags], check=True, stdout=subprocess.PIPE, text=True, timeout=2 * LIMIT).stdout


def get(address: str, path: str, has_login: bool = False) -> bytes:
    headers = {"Authorization": f"Basic {base64.b64encode(b'node:n').decode()}"} if has_login else {}
    request = urllib.request.Request(f"http://{address}{path}", headers=headers)
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=LIMIT) as response:
        return bytes(response.read())


def series(address: str, path: str, has_login: bool = False) -> dict[str, float]:
    lines = [line.rsplit(" ", 1) for line in get(address, path, has_login).decode().split("\n") if line and line[0] != "#"]
    found = {name: float(value) for name, value in lines}
    assert len(found) == len(lines), f"{path} repeats a series"
    return found
