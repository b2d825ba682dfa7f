"""Runs containers of Ottla's image without an engine: an overlay on the root folder, namespaces and a bridge.

This is for tests, and no security boundary. Call `isolate` first: this process is then the containers' host, with no
way to the machine's network, and everything ends with it.
"""

import contextlib
import itertools
import json
import os
import secrets
import signal
import socket
import subprocess
import sys
import tarfile
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

GATEWAY = "172.30.0.1"
WAIT_SECONDS = 90
NAMESPACES = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]


class Skipped(Exception):
    """This machine lacks a tool that the case needs."""


class Failed(Exception):
    """A check has failed."""


def run(*command: str | Path, **options: Any) -> str:
    options.setdefault("timeout", WAIT_SECONDS)
    done = subprocess.run(command, capture_output=True, text=True, check=False, **options)
    if done.returncode:
        raise Failed(f"{' '.join(map(str, command))[-200:]}: code {done.returncode}\n{done.stdout}{done.stderr}")
    return str(done.stdout)


def expect(found: object, wanted: object) -> None:
    if found != wanted:
        raise Failed(f"expected {wanted!r}, found {found!r}")


def until(what: str, holds: Callable[[], object], pause: float = 0.005) -> None:
    deadline = time.monotonic() + WAIT_SECONDS
    while not holds():
        if time.monotonic() > deadline:
            raise Failed(f"waited {WAIT_SECONDS} s for {what}")
        time.sleep(pause)


def obstacle(scratch: Path) -> str | None:
    """The reason why this machine cannot run containers."""
    probe = "ip link add name probe type bridge && ip link add type veth && mkdir lower upper work && chown 1001 lower"
    probe += " && mount -t overlay -o lowerdir=lower,upperdir=upper,workdir=work overlay lower"
    try:
        run(*NAMESPACES, "sh", "-c", probe, cwd=scratch)
    except (Failed, OSError) as error:
        return str(error).strip().splitlines()[-1]
    return None


def isolate(scratch: Path) -> int:
    """Runs this program again in namespaces of its own, and returns its exit code."""
    setup = f"""mount -t tmpfs run /run; ip link set lo up; ip link add name bridge0 address 02:00:00:00:00:01 type bridge
        ip address add {GATEWAY}/16 dev bridge0; ip link set bridge0 up; exec "$@" """
    again = [sys.executable, sys.argv[0], f"--isolated={scratch}", *sys.argv[1:]]
    return subprocess.call([*NAMESPACES, "sh", "-ec", setup, "sh", *again])


@dataclass
class Spec:
    """The flags of `docker run`."""

    tag: str = "latest"
    names: list[str] = field(default_factory=list)
    hostname: str = ""
    variables: dict[str, str] = field(default_factory=dict)
    entrypoint: list[str] | None = None
    command: list[str] | None = None
    user: str = ""
    folder: str = ""
    # Pairs of the host's port, 0 for any, and the container's.
    ports: list[tuple[int, int]] = field(default_factory=list)
    # By the path in the container: the name of a volume, or a path of the host.
    volumes: dict[str, str | Path] = field(default_factory=dict)
    hosts: dict[str, str] = field(default_factory=dict)
    read_only: bool = False
    host_network: bool = False
    # The memory that /proc/meminfo shows. The kernel does not enforce it: compare with `Container.memory_kib`.
    memory_mib: int = 0


class Host:
    """The loaded image, the volumes and the containers."""

    def __init__(self, archive: Path, scratch: Path) -> None:
        self.scratch, self.root = scratch, scratch / "root"
        self.containers: list[Container] = []
        self.numbers = itertools.count(2)
        loaded = scratch / "image"
        with tarfile.open(archive) as files:
            files.extractall(loaded, filter="data")
        images = json.loads((loaded / "manifest.json").read_text())
        self.tags = {
            one["RepoTags"][0].split(":")[1]: json.loads((loaded / one["Config"]).read_text())["config"]
            for one in images
        }
        self.names = {name for one in images for name in one["RepoTags"]}
        self.root.mkdir()
        run("tar", "-xpf", loaded / images[0]["Layers"][0], "--numeric-owner", "-C", self.root)
        (self.root / "etc/hosts").write_text("127.0.0.1 localhost\n")

    def volume(self, name: str, like: Path) -> Path:
        """As in Docker, a new volume is a copy of the image's folder, or else belongs to root."""
        path = self.scratch / "volumes" / name.replace("/", "-") / "_data"
        path.parent.mkdir(parents=True, exist_ok=True)
        if not path.exists() and like.is_dir():
            run("cp", "-a", f"{like}/.", path)
        path.mkdir(exist_ok=True)
        return path

    def publish_names(self) -> None:
        lines = [f"127.0.0.1 localhost\n::1 localhost\n{GATEWAY} host.docker.internal"]
        lines += [f"{one.address} {one.hostname} {' '.join(one.spec.names)}" for one in self.containers]
        for container in self.containers:
            own = [f"{address} {name}" for name, address in container.spec.hosts.items()]
            # In place and without truncating first, because running containers read the file.
            with (container.folder / "hosts").open("r+") as hosts:
                hosts.write("\n".join([*own, *lines, ""]))
                hosts.truncate()

    def clear(self) -> None:
        for container in list(self.containers):
            container.remove()
        run("rm", "-rf", self.scratch / "volumes")


class Container:
    """A created container."""

    def __init__(self, host: Host, spec: Spec) -> None:
        self.host, self.spec, self.image = host, spec, host.tags[spec.tag]
        self.id = secrets.token_hex(6)
        self.hostname = spec.hostname or self.id
        self.name = next(iter(spec.names), self.id)
        self.address = GATEWAY if spec.host_network else "172.30.{}.{}".format(*divmod(next(host.numbers), 256))
        self.folder = host.scratch / self.id
        self.root = self.folder / "root"
        self.process: subprocess.Popen[bytes] | None = None
        self.doors: list[socket.socket] = []
        self.published: dict[int, int] = {}
        self._mount()
        host.containers.append(self)
        host.publish_names()
        if not spec.host_network:
            self._connect()

    def start(self) -> "Container":
        spec = self.spec
        if spec.entrypoint is None:
            command = self.image["Entrypoint"] + (spec.command or self.image["Cmd"])
        else:
            command = spec.entrypoint + (spec.command or [])
        network = [] if spec.host_network else ["nsenter", f"--net=/run/netns/{self.id}"]
        setup = 'hostname "$1"; mount -t proc proc root/proc; shift; '
        if spec.memory_mib:
            (self.folder / "meminfo").write_text(f"MemTotal: {spec.memory_mib * 1024} kB\n")
            setup += "mount --bind meminfo root/proc/meminfo; "
        apart = [
            "unshare",
            "--uts",
            "--mount",
            "--pid",
            "--fork",
            "sh",
            "-ec",
            setup + 'exec "$@"',
            "sh",
            self.hostname,
        ]
        inside = ["unshare", "--root=root", f"--wd={spec.folder or self.image['WorkingDir']}", *self._as_user(command)]
        with (self.folder / "log").open("wb") as log:
            self.process = subprocess.Popen(
                network + apart + inside, cwd=self.folder, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )
        until("the first process", self._has_entered, 0.001)
        return self

    def exit_code(self) -> int | None:
        return self.process.poll() if self.process else None

    def log(self) -> str:
        return (self.folder / "log").read_text(errors="replace")

    def wait_for(self, text: str) -> "Container":
        until(f"{text!r} in the log of {self.name}", lambda: self.exit_code() is not None or text in self.log())
        if text not in self.log():
            raise Failed(f"{self.name} ended with code {self.exit_code()} without {text!r}: {self.log()[-600:]}")
        return self

    def wait(self) -> int | None:
        until(f"the end of {self.name}", lambda: self.exit_code() is not None)
        return self.exit_code()

    def entering(self, command: list[str]) -> list[str]:
        """The host's command line for `docker exec`."""
        first = self._first_process()
        if not first:
            raise Failed(f"{self.name} does not run: {self.log()[-600:]}")
        return [
            "nsenter",
            f"--target={first}",
            "--mount",
            "--uts",
            "--net",
            "--pid",
            "--root",
            "--wd",
            *self._as_user(command),
        ]

    def shell(self, script: str) -> str:
        return run(*self.entering(["sh", "-ec", script]), input="")

    def memory_kib(self, kind: str) -> int:
        """A line of the broker's /proc/PID/status: VmRSS, VmHWM or RssAnon."""
        return int(self.shell(f"grep {kind} /proc/$(pgrep -of 'kafka-[s]erver-start')/status").split()[1])

    def stop(self, by: signal.Signals = signal.SIGTERM) -> int | None:
        if first := self._first_process():
            with contextlib.suppress(ProcessLookupError):
                os.kill(first, by)
        return self.wait() if self.process else None

    def remove(self) -> None:
        self.stop(signal.SIGKILL)
        for door in self.doors:
            door.shutdown(socket.SHUT_RDWR)
            door.close()
        self.host.containers.remove(self)
        self.host.publish_names()
        run("umount", "--lazy", self.root)
        run("rm", "-rf", "--one-file-system", self.folder)
        if not self.spec.host_network:
            run("ip", "netns", "delete", self.id)

    def _first_process(self) -> int | None:
        if self.process and self.exit_code() is None:
            for status in Path("/proc").glob("[0-9]*"):
                with contextlib.suppress(OSError):
                    if f"\nPPid:\t{self.process.pid}\n" in (status / "status").read_text():
                        return int(status.name)
        return None

    def _has_entered(self) -> bool:
        with contextlib.suppress(OSError):
            return self.exit_code() is not None or self.root.samefile(f"/proc/{self._first_process()}/root")
        return False

    def _as_user(self, command: list[str]) -> list[str]:
        ids = (self.spec.user or self.image["User"]).replace("root", "0").replace("appuser", "1000")
        user, _, group = ids.partition(":")
        variables = [f"{name}={value}" for name, value in {"HOSTNAME": self.hostname, **self.spec.variables}.items()]
        return [
            f"--setuid={user}",
            f"--setgid={group or 0}",
            "/usr/bin/env",
            "-i",
            *self.image["Env"],
            *variables,
            *command,
        ]

    def _mount(self) -> None:
        for name in ["root", "upper", "work"]:
            (self.folder / name).mkdir(parents=True)
        for name in ["hosts", "log"]:
            (self.folder / name).touch()
        layers = f"lowerdir={self.host.root},upperdir={self.folder}/upper,workdir={self.folder}/work"
        run("mount", "-t", "overlay", "-o", layers, "overlay", self.root)
        for name, minor in [("null", 3), ("zero", 5), ("urandom", 9)]:
            os.mknod(self.root / "dev" / name, 0o20000, os.makedev(1, minor))
            (self.root / "dev" / name).chmod(0o666)
        (self.root / "dev/fd").symlink_to("/proc/self/fd")
        # Docker names an anonymous volume with 64 hexadecimal digits, by which a node recognizes it.
        mounts: dict[str, str | Path] = {path: secrets.token_hex(32) for path in self.image["Volumes"]}
        for path, source in sorted({**mounts, "/etc/hosts": self.folder / "hosts", **self.spec.volumes}.items()):
            target = (self.root / path.lstrip("/")).resolve()
            if not target.is_relative_to(self.root):
                raise Failed(f"{path} leads out of the container")
            found = self.host.volume(source, target) if isinstance(source, str) else source
            (target if found.is_dir() else target.parent).mkdir(parents=True, exist_ok=True)
            target.touch()
            run("mount", "--bind", found, target)
        if self.spec.read_only:
            run("mount", "-o", "remount,bind,ro", self.root)

    def _connect(self) -> None:
        outside = (
            f"netns add {self.id}\nlink add v{self.id} up master bridge0 type veth peer name eth0 netns {self.id}\n"
        )
        inside = f"link set lo up\nlink set eth0 up\naddress add {self.address}/16 dev eth0\nroute add default via {GATEWAY}\n"
        run("ip", "-batch", "-", input=outside)
        run("ip", "-n", self.id, "-batch", "-", input=inside)
        for wanted, port in self.spec.ports:
            door = socket.create_server(("", wanted))
            self.doors.append(door)
            self.published[port] = door.getsockname()[1]
            threading.Thread(target=forward, args=(door, (self.address, port)), daemon=True).start()


def forward(door: socket.socket, target: tuple[str, int]) -> None:
    """Publishes a port as docker-proxy does: the container sees the gateway's address."""

    def copy(source: socket.socket, sink: socket.socket) -> None:
        with contextlib.suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while chunk := source.recv(1 << 16):
                sink.sendall(chunk)
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_WR)

    def relay(client: socket.socket) -> None:
        with contextlib.suppress(OSError), client, socket.create_connection(target) as server:
            threading.Thread(target=copy, args=(client, server), daemon=True).start()
            copy(server, client)

    with contextlib.suppress(OSError):
        while True:
            threading.Thread(target=relay, args=(door.accept()[0],), daemon=True).start()
