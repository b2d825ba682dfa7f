"""Brings up the Kafka and ZooKeeper services of a compose file on Ottla's image. Other services are left out.

All services share one network. Mounted files are copies; a path outside `top` becomes an empty volume.
"""

import graphlib
import os
import re
import shlex
import subprocess
from pathlib import Path
from typing import Any

import yaml
from containers import (
    GATEWAY,
    WAIT_SECONDS,
    Container,
    Failed,
    Host,
    Spec,
    expect,
    run,
    until,
)

READY = "Kafka Server started"
# The tag that takes the place of an image. The first match counts.
TAGS = {
    r"ottla:bitnami|bitnami\w*/(kafka|zookeeper)": "bitnami",
    r"ottla:zookeeper|zookeeper": "zookeeper",
    r"ottla|kafka|kafka-native|confluent-local|cp-(kafka|enterprise-kafka|server|zookeeper|schema-registry)": "latest",
}


class Project:
    """The services of one file."""

    def __init__(self, host: Host, file: Path, top: Path | None = None) -> None:
        self.host, self.folder = host, file.resolve().parent
        self.top = (top or self.folder).resolve()
        defaults = self.folder / ".env"
        variables = (read_variables(defaults) if defaults.exists() else {}) | dict(os.environ)
        services = interpolated(yaml.safe_load(file.read_bytes()), variables)["services"]
        self.services = {name: one for name, one in services.items() if tag_of(one) and not one.get("profiles")}
        self.containers: dict[str, Container] = {}

    def up(self) -> "Project":
        """Returns when each service is ready and healthy, or has ended with code 0."""
        self.containers = {name: Container(self.host, self.spec(name)) for name in self.services}
        needs = {name: set(one.get("depends_on", [])) & set(self.services) for name, one in self.services.items()}
        for name in graphlib.TopologicalSorter(needs).static_order():
            conditions = self.services[name].get("depends_on")
            for other in needs[name] if isinstance(conditions, dict) else []:
                if conditions[other]["condition"] == "service_healthy":
                    self._wait_for_health(other)
                elif conditions[other]["condition"] == "service_completed_successfully":
                    expect(self.containers[other].wait(), 0)
            self.containers[name].start()
        until("all services to be ready", self._have_settled, 0.02)
        for name in self.services:
            self._wait_for_health(name)
        return self

    def down(self) -> None:
        """Removes the containers and keeps the named volumes."""
        for container in reversed(self.containers.values()):
            expect(container.stop(), 0)
            container.remove()

    def spec(self, name: str) -> Spec:
        service = self.services[name]
        names = [name, service.get("container_name", name)]
        networks = service.get("networks")
        for network in networks.values() if isinstance(networks, dict) else []:
            names += (network or {}).get("aliases", [])
        links = [link for other in self.services.values() for link in other.get("links", [])]
        variables: dict[str, str] = {}
        for file in listed(service.get("env_file")):
            variables |= read_variables(self.folder / file)
        hosts = pairs(service.get("extra_hosts"), ":")
        mounts = listed(service.get("volumes")) + [path.split(":")[0] for path in listed(service.get("tmpfs"))]
        return Spec(
            tag=tag_of(service),
            names=names + [link.split(":")[1] for link in links if link.startswith(f"{name}:")],
            hostname=service.get("hostname", ""),
            variables=variables | pairs(service.get("environment"), "="),
            entrypoint=words(service.get("entrypoint")),
            command=words(service.get("command")),
            user=str(service.get("user", "")),
            folder=service.get("working_dir", ""),
            ports=[port_of(entry) for entry in service.get("ports", [])],
            volumes=dict(self._volume(name, entry) for entry in mounts),
            hosts={host: address.replace("host-gateway", GATEWAY) for host, address in hosts.items()},
            read_only=service.get("read_only", False),
            host_network=service.get("network_mode") == "host",
        )

    def _volume(self, service: str, entry: Any) -> tuple[str, str | Path]:
        if isinstance(entry, dict):
            source, target = entry.get("source", ""), entry["target"]
        else:
            source, target = entry.split(":")[:2] if ":" in entry else ("", entry)
        path = (self.folder / source).resolve()
        if not source.startswith((".", "/")) or not path.is_relative_to(self.top):
            return target, f"named-{source or service + target}"
        copy = self.host.scratch / "volumes" / str(path).replace("/", "-")
        copy.parent.mkdir(exist_ok=True)
        if not copy.exists():
            run(*(["cp", "-a", str(path)] if path.exists() else ["mkdir"]), copy)
        return target, copy

    def _have_settled(self) -> bool:
        for name, container in self.containers.items():
            if container.exit_code():
                raise Failed(f"{name} ended with code {container.exit_code()}: {container.log()[-600:]}")
        running = [one.log() for one in self.containers.values() if one.exit_code() != 0]
        return all(READY in log or "Ottla stands in for" in log for log in running)

    def _wait_for_health(self, name: str) -> None:
        test = self.services[name].get("healthcheck", {}).get("test", ["NONE"])
        kind, *command = ["CMD-SHELL", test] if isinstance(test, str) else map(str, test)

        def is_healthy() -> bool:
            line = self.containers[name].entering(command if kind == "CMD" else ["sh", "-c", *command])
            return (
                subprocess.run(line, input=b"", capture_output=True, timeout=WAIT_SECONDS, check=False).returncode == 0
            )

        if kind != "NONE":
            until(f"the health check of {name}: {command}", is_healthy, 0.1)


def try_file(host: Host, file: Path, top: Path | None) -> str:
    """Brings a file up, and sends a record to a consumer group through a listener without TLS or login."""
    nodes = [one for one in Project(host, file, top).up().containers.values() if READY in one.log()]
    if not nodes:
        raise Failed("no service runs a broker")
    clusters: dict[str, set[str]] = {}
    for node in nodes:
        meets = [value for name, value in node.spec.variables.items() if name.endswith("ZOOKEEPER_CONNECT")]
        clusters.setdefault(next(iter(meets), node.id), set()).update(re.findall(r"(?m)^  cluster +(\S+)", node.log()))
    expect({len(ids) for ids in clusters.values()}, {1})
    for node in nodes:
        settings = node.shell("ottla config explain listener.security.protocol.map | grep '^  value'")
        for name, address in re.findall(r"(?m)^  ([A-Z][-\w]*) +(\S+:\d+)$", node.log()):
            if "CONTROLLER" not in name and re.search(f"[ ,]{name}:PLAINTEXT", settings):
                flags = f"compose-check -b {address.replace('0.0.0.0', '127.0.0.1')} --timeout 15"
                job = f"ottla topic create {flags} >&2; echo one | ottla produce {flags}; "
                job += f"ottla consume {flags} --group check --from beginning --num 1"
                outside = node.published.get(int(address.rsplit(":")[-1]))
                advertised = [
                    value for key, value in node.spec.variables.items() if key.endswith("ADVERTISED_LISTENERS")
                ]
                if outside and re.search(rf"\b{name}://(localhost|127)", str(advertised)):
                    job = job.replace(flags, f"compose-check -b 127.0.0.1:{outside} --timeout 15")
                    expect(run("chroot", node.root, "sh", "-ec", job), "one\n")
                else:
                    expect(node.shell(job), "one\n")
                return f"{len(nodes)} nodes, a record went through"
    return f"{len(nodes)} nodes, no listener without TLS or login"


def tag_of(service: dict[str, Any]) -> str:
    image = str(service.get("image"))
    return next((tag for pattern, tag in TAGS.items() if re.search(f"(^|/)({pattern})(:|@|$)", image)), "")


def interpolated(value: Any, variables: dict[str, str]) -> Any:
    def replacement(found: re.Match[str]) -> str:
        return "$" if found[0] == "$$" else variables.get(found[1] or found[2]) or found[3] or ""

    if isinstance(value, dict):
        return {key: interpolated(inner, variables) for key, inner in value.items()}
    if isinstance(value, list):
        return [interpolated(inner, variables) for inner in value]
    pattern = r"\$\$|\$(\w+)|\$\{(\w+)(?::?-([^}]*)|:?\?[^}]*)?\}"
    return re.sub(pattern, replacement, value) if isinstance(value, str) else value


def read_variables(file: Path) -> dict[str, str]:
    lines = [line for line in file.read_text("utf-8-sig").splitlines() if not line.startswith("#")]
    return {name: value.strip("\"'") for name, value in pairs(lines, "=").items()}


def pairs(given: Any, separator: str) -> dict[str, str]:
    if not isinstance(given, dict):
        return dict(entry.split(separator, 1) for entry in given or [] if separator in entry)
    return {
        name: str(value).lower() if isinstance(value, bool) else str(value)
        for name, value in given.items()
        if value is not None
    }


def listed(given: Any) -> list[Any]:
    return [given] if isinstance(given, str) else given or []


def words(given: str | list[str] | None) -> list[str] | None:
    return shlex.split(given) if isinstance(given, str) else given


def port_of(entry: Any) -> tuple[int, int]:
    if isinstance(entry, dict):
        return int(entry.get("published", 0)), int(entry["target"])
    outside, inside = f":{entry}".split("/")[0].split(":")[-2:]
    return int(outside or 0), int(inside)
