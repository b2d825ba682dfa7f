"""One node with a listener for each way in. Every secret has the word "canary" in it."""

import json
import os
import pathlib
import subprocess

import harness

from . import issuer, pki

HERE = pathlib.Path(__file__).resolve().parent.parent
OTTLA = harness.ottla_binary()
JAVA = ["java", "-XX:TieredStopAtLevel=1", f"-Dlog4j2.configurationFile={HERE}/java/log.properties", "-cp", f"{HERE}/java/target/libs/*"]
LIMIT_SECONDS = 240
SESSION_MS = 3000
PASSWORD = 'canary\'s, "pass=word"'
TOKEN_SECRET = "canary-token-secret"
CLIENTS = ["kafkajs", "java", "librdkafka", "kcat", "franz-go", "kafka-python", "ottla"]
MODULES = {"PLAIN": "plain.Plain", "SCRAM": "scram.Scram", "OAUTHBEARER": "oauthbearer.OAuthBearer"}
LISTENERS = {
    "OPEN": "PLAINTEXT",
    "TLS": "SSL",
    "MUTUAL": "SSL",
    "SECURE": "SASL_SSL",  # TLS 1.2, the issuer's keys by https
    "LOGIN": "SASL_PLAINTEXT",  # the issuer's keys by http
    "SHORT": "SASL_PLAINTEXT",  # short sessions, the issuer's keys from a file
    "UNSIGNED": "SASL_PLAINTEXT",
}


def jaas(mechanism: str, options: dict[str, str]) -> str:
    words = " ".join(f"{name}={json.dumps(value)}" for name, value in options.items())
    return f"org.apache.kafka.common.security.{MODULES[mechanism.split('-')[0]]}LoginModule required {words};"


def login(user: str, mechanism: str = "PLAIN", password: str = PASSWORD) -> dict[str, str]:
    """Java's settings for a login without TLS."""
    module = jaas(mechanism, {"username": user, "password": password})
    return {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": mechanism, "sasl.jaas.config": module}


def execute(command: list[str], text: str = "", variables: dict[str, str] | None = None) -> tuple[int, str]:
    """Returns the exit code and all output."""
    done = subprocess.run(
        command, input=text, env=os.environ | (variables or {}), capture_output=True, text=True, timeout=LIMIT_SECONDS, check=False
    )
    return done.returncode, done.stdout + done.stderr


class Node(harness.Node):
    def __init__(self, folder: pathlib.Path) -> None:
        self.folder = folder
        subprocess.run([OTTLA, "cert", "dev", str(folder)], check=True, capture_output=True)
        self.ca_file = str(folder / "ca.pem")
        self.second_ca = pki.issue(None, "CN=second CA", [pki.IS_CA])
        (folder / "trusted.pem").write_bytes((folder / "ca.pem").read_bytes() + self.second_ca.certificates())
        self.issuer = issuer.Issuer(folder / "server.pem")
        (folder / "keys.json").write_text(self.issuer.key_set(), encoding="utf-16")
        users = jaas("PLAIN", {f"user_{name}": PASSWORD for name in ["admin", "ann", "bob", "eve", *CLIENTS]})
        (folder / "jaas.conf").write_text(f"KafkaServer {{ {users} }};\nKafkaClient {{ {login('admin')['sasl.jaas.config']} }};")
        variables = {"KAFKA_OPTS": f"-Xmx1g -Djava.security.auth.login.config={folder}/jaas.conf", "OTTLA_LOG": "trace"}
        super().__init__(folder, config=self.write("node", self.properties()), variables=variables)
        self.secrets = ["canary"]

    def properties(self) -> dict[str, str]:
        keys = "sasl.oauthbearer.jwks.endpoint.url"
        return {
            "log.dirs": f"{self.folder}/data",
            "listeners": ",".join(f"{name}://127.0.0.1:0" for name in LISTENERS),
            "listener.security.protocol.map": ",".join(map(":".join, LISTENERS.items())),
            "inter.broker.listener.name": "OPEN",
            "group.initial.rebalance.delay.ms": "0",
            "offsets.topic.num.partitions": "1",
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": ";".join(f"User:{name}" for name in ["admin", "client", *CLIENTS]),
            "ssl.keystore.location": f"{self.folder}/server.pem",
            "ssl.key.password": "canary-key-password",
            "ssl.truststore.location": f"{self.folder}/trusted.pem",
            "ssl.principal.mapping.rules": "RULE:^CN=(.*)$/$1/",
            "listener.name.mutual.ssl.client.auth": "required",
            "listener.name.secure.ssl.enabled.protocols": "TLSv1.2",
            "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
            "ottla.scram.first.users": " ".join(f"user_{name}={json.dumps(PASSWORD)}" for name in ["ann", *CLIENTS]),
            "delegation.token.secret.key": TOKEN_SECRET,
            "sasl.oauthbearer.expected.issuer": issuer.NAME,
            "sasl.oauthbearer.expected.audience": f"others,{issuer.AUDIENCE}",
            f"listener.name.login.{keys}": self.issuer.http,
            f"listener.name.short.{keys}": f"file://{self.folder}/keys.json",
            f"listener.name.secure.oauthbearer.{keys}": f"{self.issuer.https}/keys",
            "listener.name.secure.oauthbearer.sasl.jaas.config": jaas("OAUTHBEARER", {"ssl.truststore.location": self.ca_file}),
            "listener.name.short.connections.max.reauth.ms": str(SESSION_MS),
            "listener.name.unsigned.oauthbearer.connections.max.reauth.ms": str(SESSION_MS),
            "listener.name.unsigned.ottla.oauthbearer.allow.unsecured": "true",
            "listener.name.unsigned.sasl.oauthbearer.expected.issuer": "",
            "listener.name.unsigned.sasl.oauthbearer.expected.audience": "",
        }

    @property
    def ports(self) -> dict[str, int]:
        # The banner also names the console, if its port was free.
        return {name: int(address.split(":")[1]) for name, address in self.addresses.items() if name != "console"}

    def write(self, name: str, settings: dict[str, str]) -> str:
        path = self.folder / f"{name}.properties"
        path.write_text("".join(f"{key}={value}\n" for key, value in settings.items()).replace("\\", "\\\\"))
        return str(path)

    def ottla(self, words: str, settings: dict[str, str] | None = None) -> tuple[int, str]:
        """Runs `ottla`, as the administrator unless there are settings."""
        config = self.write("command", settings or login("admin"))
        return execute([OTTLA, *words.split(), "-b", self.addresses["LOGIN"], "--command-config", config])
