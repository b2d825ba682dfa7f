"""The part of Docker's API that Testcontainers calls, so that its released modules can start Ottla's image."""

import contextlib
import json
import os
import re
import secrets
import signal
import socketserver
import struct
import subprocess
import threading
import time
from collections.abc import Callable
from functools import partial
from http.server import BaseHTTPRequestHandler
from typing import Any
from urllib.parse import parse_qs, urlparse

from containers import GATEWAY, Container, Host, Spec

DATE = "2020-01-01T00:00:00Z"
FIXED: dict[str, Any] = {
    "/_ping": "OK",
    "/version": {"ApiVersion": "1.44", "Version": "25.0.0", "Os": "linux", "Components": []},
    "/info": {
        "ServerVersion": "25.0.0",
        "OSType": "linux",
        "OperatingSystem": "Linux",
        "MemTotal": 1 << 30,
        "Labels": [],
        "Runtimes": {},
    },
    "/networks": [{"Name": "bridge"}],
    "/networks/bridge": {"Name": "bridge", "IPAM": {"Config": [{"Gateway": GATEWAY}]}},
    "/volumes": {"Volumes": []},
    "/networks/prune": {},
    "/volumes/prune": {},
    "/images/json": [],
    "/containers/json": [],
}


def run_with_engine(host: Host, command: list[str]) -> int:
    """Runs a command whose DOCKER_HOST starts Ottla's image under any name."""
    Call.host, path = host, host.scratch / "engine.sock"
    server = socketserver.ThreadingUnixStreamServer(str(path), Call)
    server.daemon_threads = True
    threading.Thread(target=server.serve_forever, daemon=True).start()
    variables = {
        "RYUK_DISABLED": "true",
        "CHECKS_DISABLE": "true",
        "HOST_OVERRIDE": "127.0.0.1",
        "CONNECTION_MODE": "docker_host",
    }
    variables = {f"TESTCONTAINERS_{name}": value for name, value in variables.items()}
    return subprocess.call(command, env={**os.environ, **variables, "DOCKER_HOST": f"unix://{path}"})


EXECS: dict[str, dict[str, Any]] = {}


class Call(BaseHTTPRequestHandler):
    """One request. The end of the connection ends the answer."""

    host: Host
    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        address = urlparse(re.sub(r"^/v[\d.]+", "", self.path))
        query = {name: values[0] for name, values in parse_qs(address.query).items()}
        body = self.body()
        kind, name, verb = [*address.path.split("/")[1:], "", ""][:3]
        container = next((one for one in self.host.containers if one.id == name), None)
        with contextlib.suppress(ConnectionError, FileNotFoundError):
            if address.path in FIXED:
                self.answer(200, FIXED[address.path])
            elif kind == "images":
                self.answer(200, {"Id": "sha256:0", "Created": DATE, "Os": "linux", "Config": self.host.tags["latest"]})
            elif address.path == "/containers/create":
                self.answer(201, {"Id": Container(self.host, spec_of(json.loads(body))).id})
            elif kind == "exec":
                self.execute(EXECS[name], verb)
            elif container:
                self.act(container, verb, query, body)
            else:
                self.answer(404, {"message": f"{address.path} is not served"})

    do_POST = do_PUT = do_DELETE = do_HEAD = do_GET

    def act(self, container: Container, verb: str, query: dict[str, str], body: bytes) -> None:
        if verb == "json":
            self.answer(200, inspected(container))
        elif verb == "logs":
            self.logs(container, query)
        elif verb == "exec":
            name = secrets.token_hex(6)
            EXECS[name] = {"line": container.entering(json.loads(body)["Cmd"]), "Running": False}
            self.answer(201, {"Id": name})
        elif verb == "archive":
            unpack = "-xzp" if body.startswith(b"\x1f\x8b") else "-xp"
            subprocess.run(
                ["tar", unpack, "-C", f"{container.root}/{query['path']}"], input=body, capture_output=True, check=True
            )
            self.answer(200)
        else:
            # The modules make a shell the first process. It ignores SIGTERM, so Docker also ends with a kill.
            kill = partial(container.stop, signal.SIGKILL)
            steps: dict[str, Callable[[], object]] = {
                "start": container.start,
                "stop": kill,
                "kill": kill,
                "": container.remove,
            }
            steps[verb]()
            self.answer(204)

    def execute(self, execution: dict[str, Any], verb: str) -> None:
        if verb == "json":
            self.answer(200, execution)
            return
        self.answer(101 if "Upgrade" in self.headers else 200)
        done = subprocess.run(execution["line"], input=b"", capture_output=True, check=False)
        execution["ExitCode"] = done.returncode
        self.frame(done.stdout + done.stderr)

    def logs(self, container: Container, query: dict[str, str]) -> None:
        self.answer(200)
        with (container.folder / "log").open("rb") as log:
            self.frame(log.read())
            while query.get("follow") in ("1", "true") and container.exit_code() is None:
                time.sleep(0.02)
                self.frame(log.read())

    def frame(self, output: bytes) -> None:
        if output:
            self.wfile.write(struct.pack(">BxxxI", 1, len(output)) + output)

    def body(self) -> bytes:
        if self.headers.get("Transfer-Encoding") != "chunked":
            return self.rfile.read(int(self.headers.get("Content-Length", 0)))
        whole = b""
        while chunk := self.rfile.read(int(self.rfile.readline(), 16) + 2)[:-2]:
            whole += chunk
        return whole

    def answer(self, status: int, document: Any = None) -> None:
        self.send_response_only(status)
        headers = {"Connection": "Upgrade", "Upgrade": "tcp"} if status == 101 else {"Connection": "close"}
        kind = "vnd.docker.multiplexed-stream" if document is None else "json"
        for name, value in {**headers, "Api-Version": "1.44", "Content-Type": f"application/{kind}"}.items():
            self.send_header(name, value)
        self.end_headers()
        self.close_connection = True
        if document is not None and self.command != "HEAD":
            self.wfile.write(json.dumps(document).encode())


def spec_of(request: dict[str, Any]) -> Spec:
    return Spec(
        hostname=request.get("Hostname") or "",
        variables=dict(entry.split("=", 1) for entry in request.get("Env") or []),
        entrypoint=request.get("Entrypoint") or None,
        command=request.get("Cmd"),
        user=request.get("User") or "",
        ports=[(0, int(port.split("/")[0])) for port in request.get("ExposedPorts") or {}],
    )


def inspected(container: Container) -> dict[str, Any]:
    is_running = container.process is not None and container.exit_code() is None
    status = "running" if is_running else "exited" if container.process else "created"
    ports = {
        f"{inside}/tcp": [{"HostIp": "0.0.0.0", "HostPort": str(outside)}]
        for inside, outside in container.published.items()
    }
    state = {"Status": status, "Running": is_running, "ExitCode": container.exit_code() or 0}
    network = {"IPAddress": container.address, "Gateway": GATEWAY, "NetworkID": "bridge"}
    return {
        "Id": container.id,
        "Name": f"/{container.id}",
        "State": {**state, "StartedAt": DATE, "FinishedAt": "0001-01-01T00:00:00Z"},
        "Config": {**container.image, "Hostname": container.hostname, "Tty": False},
        "HostConfig": {"PortBindings": ports, "NetworkMode": "bridge"},
        "NetworkSettings": {"Ports": ports, "Networks": {"bridge": network}},
    }
