"""Kubernetes' own API server and controllers, with a stand-in for scheduler and kubelet that runs pods as processes.

The caller is root in a network and mount namespace of its own. Each pod gets a network namespace on one bridge.
"""

import base64
import json
import os
import secrets
import signal
import ssl
import subprocess
import threading
import time
import urllib.error
import urllib.request
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

API = "https://127.0.0.1:6443"
NAMESPACE = "n"
ZONE = "topology.kubernetes.io/zone"
CONTROLLERS = "statefulset,disruption,garbagecollector,serviceaccount"
Object = dict[str, Any]


def sh(script: str) -> None:
    subprocess.run(["sh", "-ec", script], check=True, timeout=60)


def until(what: str, holds: Callable[[], object], seconds: float = 240) -> None:
    end = time.monotonic() + seconds
    while not holds():
        if time.monotonic() > end:
            raise TimeoutError(what)
        time.sleep(0.5)


def fetch(url: str, **request: Any) -> tuple[int, str]:
    """Status and body. The status is 0 without an answer."""
    https = urllib.request.HTTPSHandler(context=request.pop("context", None))
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), https)
    try:
        with opener.open(urllib.request.Request(url, **request), timeout=30 if "method" in request else 3) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()
    except OSError as error:
        return 0, str(error)


@dataclass
class RunningPod:
    process: subprocess.Popen[bytes]
    is_ready: bool | None = None
    is_stopping: bool = False
    successes: int = 0


class ControlPlane(ExitStack):
    def __init__(self, folder: Path, pods: list[str], binary_of: Callable[[str], Path]) -> None:
        """`pods` are all names that pods may have. `binary_of` gives the binary of an image."""
        super().__init__()
        self.folder, self.binary_of, self.token = folder, binary_of, secrets.token_hex()
        self.addresses = {pod: f"172.30.0.{10 + at}" for at, pod in enumerate(pods)}
        self.processes: list[subprocess.Popen[bytes]] = []
        self.callback(self.kill_all)
        self.running: dict[str, RunningPod] = {}
        self.kubelet: Future[None] | None = None

    def start(self) -> None:
        self.lay_network()
        folder = self.folder
        (folder / "tokens").write_text(f"{self.token},owner,1,system:masters\n")
        sh(f"openssl genrsa -out {folder}/accounts.key 2048 2> /dev/null")
        self.spawn("etcd", ["etcd", f"--data-dir={folder}/etcd", "--unsafe-no-fsync"])
        server = f"""kube-apiserver --etcd-servers=http://127.0.0.1:2379 --bind-address=127.0.0.1 --advertise-address=172.30.0.1
            --cert-dir={folder} --token-auth-file={folder}/tokens --authorization-mode=RBAC --service-account-issuer={API}
            --service-account-key-file={folder}/accounts.key --service-account-signing-key-file={folder}/accounts.key
            --service-cluster-ip-range=172.31.0.0/24 --feature-gates=PodTopologyLabelsAdmission=true"""
        self.spawn("apiserver", server.split())
        until("the API server has a certificate", (folder / "apiserver.key").exists)
        self.context = ssl.create_default_context(cafile=folder / "apiserver.crt")
        until("the API server is ready", lambda: self.call("GET", "/readyz")[0] == 200)
        os.environ["KUBECONFIG"] = config = self.kubeconfig("owner", self.token)
        flags = [f"--kubeconfig={config}", f"--controllers={CONTROLLERS}", "--leader-elect=false", "--secure-port=0"]
        self.spawn("controllers", ["kube-controller-manager", *flags])
        self.create("/api/v1/namespaces", {"metadata": {"name": NAMESPACE}})
        for at in range(3):
            self.create("/api/v1/nodes", {"metadata": {"name": f"machine-{at}", "labels": {ZONE: f"zone-{at}"}}})
        usual = {"name": "usual", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}
        self.create("/apis/storage.k8s.io/v1/storageclasses", {"metadata": usual, "provisioner": "folders", "allowVolumeExpansion": True})
        ended = threading.Event()
        self.kubelet = self.enter_context(ThreadPoolExecutor(1)).submit(self.keep_pods, ended)
        self.callback(ended.set)

    def lay_network(self) -> None:
        names = "".join(f"{address} {host_of(pod)}\n" for pod, address in self.addresses.items())
        (self.folder / "hosts").write_text(f"127.0.0.1 localhost\n{names}")
        (self.folder / "nsswitch").write_text("passwd: files\ngroup: files\nhosts: files\n")
        sh(f"""mount -t tmpfs run /run; mount --bind {self.folder}/hosts /etc/hosts; mount --bind {self.folder}/nsswitch /etc/nsswitch.conf
            ip link set lo up; ip link add br0 type bridge; ip addr add 172.30.0.1/24 dev br0; ip link set br0 up""")
        for pod, address in self.addresses.items():
            sh(f"""ip netns add {pod}; ip link add {pod} type veth peer name eth0 netns {pod}; ip link set {pod} master br0 up
                ip -n {pod} addr add {address}/24 dev eth0; ip -n {pod} link set eth0 up; ip -n {pod} link set lo up""")

    def kubeconfig(self, name: str, token: str) -> str:
        cluster = {"server": API, "certificate-authority": f"{self.folder}/apiserver.crt"}
        config = {
            "clusters": [{"name": "c", "cluster": cluster}],
            "users": [{"name": "u", "user": {"token": token}}],
            "contexts": [{"name": "x", "context": {"cluster": "c", "user": "u", "namespace": NAMESPACE}}],
            "current-context": "x",
        }
        path = self.folder / f"{name}.kubeconfig"
        path.touch(0o600)
        path.write_text(json.dumps(config))
        return str(path)

    def spawn(self, name: str, command: list[str], env: dict[str, str] | None = None) -> subprocess.Popen[bytes]:
        with open(self.folder / f"{name}.log", "a") as log:
            process = subprocess.Popen(command, stdout=log, stderr=log, env=env)
        self.processes.append(process)
        return process

    def kill_all(self) -> None:
        for process in reversed(self.processes):
            process.kill()
            process.wait()

    def call(self, method: str, path: str, body: Object | None = None) -> tuple[int, str]:
        """A path without a leading slash is one in the namespace."""
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": kind}
        url = API + (path if path.startswith("/") else f"/api/v1/namespaces/{NAMESPACE}/{path}")
        return fetch(url, method=method, headers=headers, data=body and json.dumps(body).encode(), context=self.context)

    def get(self, path: str) -> Object:
        """Also raises the failure of the kubelet, so that no wait outlasts it."""
        if self.kubelet and self.kubelet.done():
            self.kubelet.result()
        return self.succeeds("GET", path)

    def create(self, path: str, body: Object) -> Object:
        return self.succeeds("POST", path, body)

    def succeeds(self, method: str, path: str, body: Object | None = None) -> Object:
        status, text = self.call(method, path, body)
        if status // 100 != 2:
            raise RuntimeError(f"{method} {path}: {status} {text}")
        return json.loads(text)

    def keep_pods(self, ended: threading.Event) -> None:
        while not ended.wait(0.5):
            for pod in self.get("pods")["items"]:
                self.keep(pod)

    def keep(self, pod: Object) -> None:
        name, uid = pod["metadata"]["name"], pod["metadata"]["uid"]
        running = self.running.get(name)
        if "nodeName" not in pod["spec"]:
            machine = f"machine-{int(name.rsplit('-', 1)[1]) % 3}"
            self.create(f"pods/{name}/binding", {"metadata": {"name": name}, "target": {"kind": "Node", "name": machine}})
            self.succeeds("PATCH", f"persistentvolumeclaims/data-{name}/status", {"status": {"phase": "Bound"}})
        elif "deletionTimestamp" in pod["metadata"]:
            if running is None or running.process.poll() is not None:
                self.running.pop(name, None)
                self.call("DELETE", f"pods/{name}", {"gracePeriodSeconds": 0, "preconditions": {"uid": uid}})
            elif not running.is_stopping:
                running.is_stopping = True
                running.process.send_signal(signal.SIGTERM)
        elif running is None:
            self.running[name] = RunningPod(self.launch(pod))
        elif running.process.poll() is not None:
            raise RuntimeError(f"pod {name} has ended:\n{(self.folder / f'{name}.log').read_text()[-2000:]}")
        else:
            self.mount(pod, only_secrets=True)
            self.probe(pod, running)

    def probe(self, pod: Object, running: RunningPod) -> None:
        name, probe = pod["metadata"]["name"], pod["spec"]["containers"][0]["readinessProbe"]
        status, _ = fetch(f"http://{self.addresses[name]}:9404{probe['httpGet']['path']}")
        running.successes = running.successes + 1 if status == 200 else 0
        is_ready = running.successes >= probe["successThreshold"]
        if is_ready != running.is_ready:
            running.is_ready = is_ready
            now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
            ready = {"type": "Ready", "status": str(is_ready), "lastTransitionTime": now}
            self.call("PATCH", f"pods/{name}/status", {"status": {"phase": "Running", "conditions": [ready]}})

    def mount(self, pod: Object, only_secrets: bool = False) -> None:
        """Writes the volumes into folders. Like a kubelet, it changes all files of a volume in one step."""
        for volume in pod["spec"]["volumes"]:
            folder, files = self.volume(pod, volume["name"]), {}
            folder.mkdir(parents=True, exist_ok=True)
            if "secret" in volume:
                files = self.secret(volume["secret"]["secretName"])
            elif "configMap" in volume and not only_secrets:
                files = self.get(f"configmaps/{volume['configMap']['name']}")["data"]
                files = {name: self.placed(pod, text) for name, text in files.items()}
            if any(not (folder / name).exists() or (folder / name).read_text() != text for name, text in files.items()):
                (fresh := folder / f"..{time.monotonic_ns()}").mkdir()
                for name, text in files.items():
                    (fresh / name).write_text(text)
                    if not (folder / name).is_symlink():
                        (folder / name).symlink_to(f"..data/{name}")
                (folder / "..next").symlink_to(fresh.name)
                (folder / "..next").replace(folder / "..data")

    def volume(self, pod: Object, name: str) -> Path:
        return self.folder / pod["metadata"]["name"] / name

    def secret(self, name: str) -> dict[str, str]:
        return {key: base64.b64decode(text).decode() for key, text in self.get(f"secrets/{name}")["data"].items()}

    def placed(self, pod: Object, text: str) -> str:
        """The text with the folders of the volumes in the place of their paths."""
        for mount in pod["spec"]["containers"][0]["volumeMounts"]:
            text = text.replace(mount["mountPath"], str(self.volume(pod, mount["name"])))
        return text

    def variables(self, pod: Object, container: Object) -> dict[str, str]:
        fields = {
            "spec.nodeName": pod["spec"]["nodeName"],
            "status.hostIP": "172.30.0.1",
            f"metadata.labels['{ZONE}']": pod["metadata"]["labels"].get(ZONE, ""),
        }
        variables = {"HOSTNAME": pod["metadata"]["name"], "OTTLA_IMAGE": "1", "KUBERNETES_SERVICE_HOST": "127.0.0.1"}
        for variable in container.get("env", []):
            match variable.get("valueFrom"):
                case {"fieldRef": {"fieldPath": path}}:
                    variables[variable["name"]] = fields[path]
                case {"secretKeyRef": {"name": name, "key": key}}:
                    variables[variable["name"]] = self.secret(name)[key]
                case _:
                    variables[variable["name"]] = variable["value"]
        return variables

    def launch(self, pod: Object) -> subprocess.Popen[bytes]:
        name, container = pod["metadata"]["name"], pod["spec"]["containers"][0]
        self.mount(pod)
        for first in pod["spec"].get("initContainers", []):
            token = self.create(f"serviceaccounts/{pod['spec']['serviceAccountName']}/token", {"spec": {}})["status"]["token"]
            access = {"PATH": os.environ["PATH"], "HOME": str(self.folder), "KUBECONFIG": self.kubeconfig(name, token)}
            command = [self.placed(pod, word) for word in first["command"]]
            subprocess.run(command, env=self.variables(pod, first) | access, check=True, timeout=60)
        (programs := self.volume(pod, "bin")).mkdir(exist_ok=True)
        (programs / "ottla").unlink(missing_ok=True)
        (programs / "ottla").symlink_to(self.binary_of(container["image"]))
        command = ["ip", "netns", "exec", name, *(self.placed(pod, word) for word in container["args"])]
        return self.spawn(name, command, self.variables(pod, container) | {"PATH": f"{programs}:{os.environ['PATH']}"})


def host_of(pod: str) -> str:
    return f"{pod}.{pod.rsplit('-', 1)[0]}-nodes.{NAMESPACE}.svc"
