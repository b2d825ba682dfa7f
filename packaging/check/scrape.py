"""Starts one pod of a secured release as a process on loopback, and asks it as its probes and its ServiceMonitor do."""

import base64
import http.client
import os
import re
import socket
import ssl
import sys
from pathlib import Path
from typing import Any

import yaml
from containers import WAIT_SECONDS, Failed, expect, run, until

PACKAGING = Path(__file__).resolve().parent.parent
sys.path.insert(0, str(PACKAGING.parent / "harness/python"))

from harness.node import Node, free_port

VALUES = "nodes=1,controllers=1,auth.secretName=users,auth.acls=true,tls.secretName=tls,secureNodes=true,serviceMonitor.enabled=true"
PASSWORDS = {"password": "first-word", "node-password": "second-word", "metrics-password": "third-word"}
Manifest = dict[str, Any]


def check(folder: Path, binary: Path) -> None:
    manifests = render(folder)
    secrets = {"users": PASSWORDS, "tls": issue_certificate(folder / "etc/kafka/tls", binary)}
    secrets["k-metrics"] = manifests["Secret k-metrics"]["stringData"]

    def secret(reference: dict[str, str]) -> str:
        return secrets[reference["name"]][reference["key"]]

    (folder / "etc/ottla").mkdir()
    for name, text in manifests["ConfigMap k"]["data"].items():
        (folder / "etc/ottla" / name).write_text(text)
    container = manifests["StatefulSet k"]["spec"]["template"]["spec"]["containers"][0]
    variables = {"HOSTNAME": "k-0", "PATH": f"{binary.parent}:{os.environ['PATH']}"}
    for variable in container["env"]:
        reference = variable.get("valueFrom", {}).get("secretKeyRef")
        variables[variable["name"]] = secret(reference) if reference else variable.get("value", "")
    ports = {port["name"]: port["port"] for port in manifests["Service k-nodes"]["spec"]["ports"]}
    (folder / "admin.properties").write_text(f"""security.protocol=SASL_SSL
        sasl.mechanism=PLAIN
        sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="{PASSWORDS["password"]}";
        ssl.truststore.location={folder}/etc/kafka/tls/ca.crt""")
    as_admin = ["-b", f"localhost:{ports['kafka']}", "--command-config", folder / "admin.properties"]

    with Pod(folder, container["args"], variables) as pod:
        if not pod.launch().line("^  cluster "):
            raise Failed("the pod did not start:\n" + "".join(pod.log[-20:]))
        for probe in (container["readinessProbe"]["httpGet"], container["livenessProbe"]["httpGet"]):
            until(probe["path"], lambda probe=probe: get(ports[probe["port"]], probe["path"])[0] == 200, pause=0.1)
        run(binary, "produce", "orders", *as_admin, input="one\n")
        # The command must find the registry's port that takes its login.
        run(binary, "schema", "list", *as_admin)
        for endpoint in manifests["ServiceMonitor k"]["spec"]["endpoints"]:
            path = endpoint["path"] + "".join(f"?{name}={values[0]}" for name, values in endpoint.get("params", {}).items())
            login = ":".join(secret(endpoint["basicAuth"][part]) for part in ("username", "password"))
            expect(endpoint["scheme"], "https")
            tls = (secret(endpoint["tlsConfig"]["ca"]["secret"]), endpoint["tlsConfig"]["serverName"])
            scrape = (ports[endpoint["port"]], path, login, tls)
            until(f"the topic's series in {path}", lambda scrape=scrape: 'topic="orders"' in get(*scrape)[1], pause=0.1)
            expect(withheld(get(*scrape)[1]), 0)
            status, page = get(ports["http"], path)
            expect((path, status, "orders" in page, withheld(page) > 0), (path, 200, False, True))
            expect((path, get(ports["http"], path, login)[0]), (path, 403))
        expect(get(ports["http"], "/subjects", f"admin:{PASSWORDS['password']}")[0], 403)
        expect("\nottla_certificate_expiry_timestamp_seconds{" in get(ports["http"], "/metrics")[1], True)


class Pod(Node):
    def __init__(self, folder: Path, words: list[str], variables: dict[str, str]) -> None:
        super().__init__(folder, variables=variables)
        self.words = words

    def command(self) -> list[str]:
        return [word.replace("exec ottla server", f"exec ottla server --with-parent={os.getpid()}") for word in self.words]


def render(folder: Path) -> dict[str, Manifest]:
    """The release's objects by kind and name, with free ports on loopback and with all paths below `folder`."""
    text = run("helm", "template", "k", PACKAGING / "helm/ottla", "-n", "n", "--set", VALUES)
    text = re.sub(r"(k-0|\$HOSTNAME)\.k-nodes[\w.]*", "localhost", text)
    text = re.sub(r",(https://)?\[::\]:\d+", "", text).replace("0.0.0.0:", "127.0.0.1:").replace("://:", "://127.0.0.1:")
    ports = {port: str(free_port()) for port in ("9092", "9093", "9094", "9404", "9443")}
    text = re.sub(rf"\b({'|'.join(ports)})\b", lambda port: ports[port[0]], text)
    text = re.sub(r"/etc/ottla|/etc/kafka|/var/lib/kafka", lambda path: f"{folder}{path[0]}", text)
    return {f"{one['kind']} {one['metadata']['name']}": one for one in yaml.safe_load_all(text) if one}


def issue_certificate(folder: Path, binary: Path) -> dict[str, str]:
    """Mounts and returns a Secret as cert-manager writes it."""
    folder.mkdir(parents=True)
    issued = folder.with_name("issued")
    run(binary, "cert", "dev", issued, "--host", "localhost,k.n.svc")
    blocks = re.findall(r"-----BEGIN.*?-----END[^\n]*\n", (issued / "server.pem").read_text(), re.DOTALL)
    key, chain = ("".join(block for block in blocks if word in block) for word in ["PRIVATE KEY", "CERTIFICATE"])
    files = {"tls.key": key, "tls.crt": chain, "ca.crt": (issued / "ca.pem").read_text()}
    for name, text in files.items():
        (folder / name).write_text(text)
    return files


def get(port: int, path: str, login: str = "", tls: tuple[str, str] | None = None) -> tuple[int, str]:
    """`login` is USER:PASSWORD. `tls` has the CA's certificate and the name that the server must have."""
    connection = http.client.HTTPConnection("localhost", port)
    try:
        connection.sock = socket.create_connection(("127.0.0.1", port), WAIT_SECONDS)
        if tls:
            connection.sock = ssl.create_default_context(cadata=tls[0]).wrap_socket(connection.sock, server_hostname=tls[1])
        connection.request("GET", path, headers={"Authorization": f"Basic {base64.b64encode(login.encode()).decode()}"} if login else {})
        answer = connection.getresponse()
        return answer.status, answer.read().decode()
    finally:
        connection.close()


def withheld(page: str) -> float:
    return sum(map(float, re.findall(r"^ottla_metrics_withheld_series\S* (\S+)$", page, re.MULTILINE)))
