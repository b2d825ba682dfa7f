"""Installs and upgrades the Helm chart against Kubernetes' own API server and controllers, and uses its pods.

usage: chart.py OTTLA OTTLA_OF_0.3.0

Needs root, iproute2, openssl, helm, kubectl, etcd, kube-apiserver and kube-controller-manager. It runs in namespaces of
its own, without a way out. KEEP=1 keeps the folder with the logs.
"""

import base64
import json
import os
import re
import shlex
import socket
import ssl
import subprocess
import sys
import tempfile
from pathlib import Path

from control_plane import NAMESPACE, ControlPlane, fetch, host_of, sh, until

REPOSITORY = Path(__file__).resolve().parents[2]
CHART = REPOSITORY / "packaging/helm/ottla"
RELEASE_0_3_0 = "1608a588"
PODS = ["k-0", "k-1", "k-2", "k-3", "s-0", "s-1", "s-2"]
PASSWORD = "an-example"
SECURED = "auth.secretName=users,auth.acls=true,tls.secretName=tls"


class Trial:
    def __init__(self, plane: ControlPlane, binary: Path) -> None:
        self.plane, self.binary, self.release = plane, binary, "k"
        self.login: list[str] = []
        self.written = 0

    def helm(self, values: str, chart: Path = CHART) -> subprocess.CompletedProcess[str]:
        command = ["helm", "upgrade", "--install", "--reuse-values", self.release, str(chart), "-n", NAMESPACE, "--set", values]
        return subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)

    def upgrade(self, values: str, chart: Path = CHART, writes: bool = False) -> None:
        """Waits for the rolling update. With `writes`, each record that is sent meanwhile must be acknowledged."""
        done = self.helm(values, chart)
        assert done.returncode == 0, done.stderr

        def is_rolled() -> bool:
            if writes:
                self.write()
            nodes = self.plane.get(f"/apis/apps/v1/namespaces/{NAMESPACE}/statefulsets/{self.release}")
            status, count = nodes["status"], nodes["spec"]["replicas"]
            counts = {status.get(key) for key in ["replicas", "updatedReplicas", "readyReplicas"]}
            return status.get("observedGeneration") == nodes["metadata"]["generation"] and counts == {count}

        until(f"the pods run with {values}", is_rolled)

    def refusal(self, values: str, reason: str) -> str:
        before = self.plane.get(f"configmaps/{self.release}")
        done = self.helm(values)
        assert done.returncode != 0 and reason in done.stderr, (values, done.stderr)
        assert self.plane.get(f"configmaps/{self.release}") == before, "a refusal changes nothing"
        return done.stderr

    def run(self, words: str, text: str = "") -> subprocess.CompletedProcess[str]:
        brokers = ",".join(f"{host_of(f'{self.release}-{at}')}:9092" for at in range(3))
        command = [str(self.binary), *shlex.split(words), "--bootstrap-server", brokers, *self.login]
        return subprocess.run(command, input=text, capture_output=True, text=True, timeout=120, check=False)

    def ottla(self, words: str, text: str = "") -> str:
        done = self.run(words, text)
        assert done.returncode == 0, (words, done.stdout, done.stderr)
        return done.stdout

    def write(self) -> None:
        self.ottla("produce t", f"{self.written}\n")
        self.written += 1

    def expect_all_records(self) -> None:
        assert sorted(map(int, self.ottla("consume t --exit").split())) == list(range(self.written))

    def racks(self) -> list[str]:
        return [node["rack"] for node in json.loads(self.ottla("cluster status -o json"))["nodes"]]

    def settings(self) -> str:
        return self.plane.get(f"configmaps/{self.release}")["data"]["server.properties"]

    def http(self, path: str, has_login: bool = False, at: int = 0) -> tuple[int, str]:
        login = {"Authorization": "Basic " + base64.b64encode(f"admin:{PASSWORD}".encode()).decode()}
        return fetch(f"http://{host_of(f'{self.release}-{at}')}:9404{path}", headers=login if has_login else {})

    def issue_certificate(self, name: str) -> Path:
        """Writes the Secret as cert-manager does, and returns the CA's file."""
        folder = self.plane.folder / name
        hosts = ",".join(map(host_of, PODS))
        subprocess.run([self.binary, "cert", "dev", folder, "--host", hosts], check=True, capture_output=True, timeout=60)
        blocks = re.findall(r"-----BEGIN.*?-----END[^\n]*\n", (folder / "server.pem").read_text(), re.DOTALL)
        key, chain = ("".join(block for block in blocks if word in block) for word in ["PRIVATE KEY", "CERTIFICATE"])
        secret = {"stringData": {"tls.key": key, "tls.crt": chain, "ca.crt": (folder / "ca.pem").read_text()}}
        if self.plane.call("PATCH", "secrets/tls", secret)[0] == 404:
            self.plane.create("secrets", {"metadata": {"name": "tls"}, "type": "kubernetes.io/tls", **secret})
        (folder / "admin.properties").write_text(f"""security.protocol=SASL_SSL
            sasl.mechanism=PLAIN
            sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="{PASSWORD}";
            ssl.truststore.location={folder}/ca.pem""")
        self.login = ["--command-config", str(folder / "admin.properties")]
        return folder / "ca.pem"

    def evict(self, pod: str) -> int:
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}}
        return self.plane.call("POST", f"pods/{pod}/eviction?dryRun=All", eviction)[0]


def a_release_of_the_old_chart_upgrades_under_writes(trial: Trial) -> None:
    sh(f"git -C {REPOSITORY} archive {RELEASE_0_3_0}:packaging/helm ottla | tar -x -C {trial.plane.folder}")
    trial.upgrade("image.tag=", trial.plane.folder / "ottla")
    trial.ottla("topic create t --partitions 6")
    trial.refusal("auth.secretName=users", "upgrade without that change first")
    trial.upgrade("settings.log.retention.hours=720", writes=True)
    trial.expect_all_records()
    assert "720" in trial.ottla("config get log.retention.hours")
    assert "ottla.balance" not in trial.settings()
    assert trial.racks() == ["zone-0", "zone-1", "zone-2"]
    assert (trial.http("/console/cluster")[0], trial.http("/subjects")) == (200, (200, "[]"))


def the_budget_and_may_stop_agree_about_a_pod_that_is_behind(trial: Trial) -> None:
    def speakers() -> list[int]:
        return [at for at in range(3) if "kafka_brokers" in trial.http("/metrics/cluster?once=true", at=at)[1]]

    slow = "-c follower.replication.throttled.replicas=* -c leader.replication.throttled.replicas=*"
    trial.ottla(f"topic create backlog {slow}")
    trial.ottla("config set follower.replication.throttled.rate=1000 leader.replication.throttled.rate=1000")
    until("any pod may go", lambda: trial.evict("k-2") == 201 and trial.run("cluster may-stop 2").returncode == 0)
    assert speakers() == [0]
    sh("ip link set k-0 down")
    until("another pod reports the lag", lambda: speakers() == [1])
    trial.ottla("produce backlog", ("x" * 999 + "\n") * 5000)
    sh("ip link set k-0 up")
    until("the pod serves again", lambda: "no other" in trial.http("/readyz?synced=true")[1])
    asked = trial.run("cluster may-stop 2")
    assert "would refuse acks=all" in asked.stdout and asked.returncode == 1, asked
    answers = trial.http("/readyz")[0], trial.evict("k-2")
    assert answers == (200, 429), answers
    trial.ottla("config unset follower.replication.throttled.rate leader.replication.throttled.rate")
    until("any pod may go again", lambda: trial.evict("k-2") == 201 and trial.run("cluster may-stop 2").returncode == 0)


def an_upgrade_turns_on_logins_tls_acls_and_outside_access(trial: Trial) -> None:
    trial.refusal("auth.acls=true", "cannot tell nodes from clients")
    trial.refusal("external.type=NodePort", "would let everybody in")
    trial.refusal(f"{SECURED},secureNodes=true", "protocol between nodes cannot change")
    trial.plane.create("secrets", {"metadata": {"name": "users"}, "stringData": {"password": PASSWORD, "node-password": "another"}})
    context = ssl.create_default_context(cafile=trial.issue_certificate("first"))
    addresses = ",".join(f"{host_of(pod)}:9095" for pod in PODS[:4])
    trial.upgrade(f"{SECURED},secureNodes=false,external.type=NodePort,external.addresses={{{addresses}}}")
    trial.expect_all_records()
    assert [trial.http("/subjects", has_login)[0] for has_login in [False, True]] == [403, 403]
    login = {"Authorization": "Basic " + base64.b64encode(f"admin:{PASSWORD}".encode()).decode()}
    assert [fetch(f"https://{host_of('k-0')}:9443/subjects", headers=one, context=context)[0] for one in [{}, login]] == [401, 200]
    status = [str(trial.binary), "cluster", "status", "-b", f"{host_of('k-0')}:9095", *trial.login]
    assert subprocess.check_output(status, text=True, timeout=60).count(":9095") == 3
    trial.ottla("user set ann", "her-word\n")
    admin, ann = trial.login, trial.plane.folder / "ann.properties"
    ann.write_text(Path(admin[1]).read_text().replace("=PLAIN", "=SCRAM-SHA-512").replace("admin", "ann").replace(PASSWORD, "her-word"))
    trial.login = ["--command-config", str(ann)]
    assert trial.run("consume t --exit").returncode == 4
    trial.login = admin


def a_renewed_certificate_is_served(trial: Trial) -> None:
    context = ssl.create_default_context(cafile=trial.issue_certificate("second"))

    def is_trusted(pod: str) -> bool:
        try:
            with socket.create_connection((host_of(pod), 9092), 5) as plain, context.wrap_socket(plain, server_hostname=host_of(pod)):
                return True
        except ssl.SSLCertVerificationError:
            return False

    until("all pods serve it", lambda: all(map(is_trusted, PODS[:3])), 30)
    until("HTTPS serves it", lambda: fetch(f"https://{host_of('k-0')}:9443/readyz", context=context)[0] == 200, 30)
    trial.write()


def a_node_goes_only_after_its_replicas(trial: Trial) -> None:
    trial.upgrade("nodes=4")
    trial.ottla("topic create wide --partitions 4")
    trial.refusal("nodes=3", "ottla cluster decommission 3")
    until("all nodes answer", lambda: trial.run("cluster may-stop 3").returncode == 0)
    trial.ottla("cluster decommission 3")
    trial.upgrade("nodes=3,decommissioned={3}")
    trial.ottla("cluster decommission 3")
    trial.expect_all_records()


def the_printed_commands_enlarge_the_volumes(trial: Trial) -> None:
    trial.refusal("storage.size=1Gi", "cannot shrink")
    trial.upgrade("storage.size=20480Mi")
    processes = {name: pod.process for name, pod in trial.plane.running.items()}
    steps = re.findall(r"^ +(kubectl .*)$", trial.refusal("storage.size=30Gi", "has changed nothing"), re.MULTILINE)
    sh("\n".join(f"{step} > /dev/null" for step in steps))
    trial.upgrade("storage.size=30Gi")
    assert trial.plane.get("persistentvolumeclaims/data-k-2")["spec"]["resources"]["requests"]["storage"] == "30Gi"
    assert processes == {name: pod.process for name, pod in trial.plane.running.items()}, "no pod has stopped"


def a_new_release_secures_its_nodes_and_balances(trial: Trial) -> None:
    subprocess.run(["helm", "uninstall", trial.release], check=True, capture_output=True, timeout=120)
    trial.release = "s"
    trial.upgrade(f"{SECURED},secureNodes=true,rack.kubectlImage=kubectl")
    trial.ottla("topic create t")
    assert trial.racks() == ["zone-0", "zone-1", "zone-2"]
    assert trial.ottla("cluster advise").startswith("no advice")
    trial.upgrade("nodes=3")
    assert "ottla.balance=on" in trial.settings() and "ANONYMOUS" not in trial.settings()


STEPS = [
    a_release_of_the_old_chart_upgrades_under_writes,
    the_budget_and_may_stop_agree_about_a_pod_that_is_behind,
    an_upgrade_turns_on_logins_tls_acls_and_outside_access,
    a_renewed_certificate_is_served,
    a_node_goes_only_after_its_replicas,
    the_printed_commands_enlarge_the_volumes,
    a_new_release_secures_its_nodes_and_balances,
]


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    if not os.environ.get("IN_NAMESPACES"):
        os.execvpe("unshare", ["unshare", "--net", "--mount", sys.executable, *sys.argv], {**os.environ, "IN_NAMESPACES": "1"})
    new, old = Path(sys.argv[1]).resolve(), Path(sys.argv[2]).resolve()
    with tempfile.TemporaryDirectory() as scratch:
        folder = Path(tempfile.mkdtemp(prefix="chart-") if os.environ.get("KEEP") else scratch)
        os.environ |= {"HOME": str(folder), "no_proxy": "*", "NO_PROXY": "*"}
        with ControlPlane(folder, PODS, lambda image: old if image.endswith(":0.3.0") else new) as plane:
            plane.start()
            trial = Trial(plane, new)
            for step in STEPS:
                step(trial)
                print("ok", step.__name__.replace("_", " "), flush=True)


if __name__ == "__main__":
    main()
