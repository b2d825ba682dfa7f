"""The container image: a few Debian packages, the binary, and the paths of the images that it stands in for.

Needs no registry, no container engine and no root. Owners are set only in the archive.
"""

import gzip
import hashlib
import io
import json
import os
import subprocess
import tarfile
from pathlib import Path
from typing import Any

from binary import PACKAGING, REPOSITORY, SUMMARY, Binary, fresh, output, put

# No engine looks for the first name on another machine. The second is for files that were written for releases up to 0.6.0. The
# project does not own it on Docker Hub, so nothing of ours may pull it.
NAMES = ["localhost/ottla", "docker.io/ottla/ottla"]
# Busybox's nc lacks -z, and it has no pgrep. Health checks use both.
PACKAGES = "libc6 libgcc-s1 bash libtinfo6 busybox netcat-openbsd libbsd0 libmd0 toybox libcrypt1 tini ca-certificates"
APPLETS = """[ awk base64 basename cat chgrp chmod chown clear cmp cp cut date dd df diff dirname du echo egrep env expr
false fgrep find free grep gunzip gzip head hostname id ip kill less ln ls md5sum mkdir mkfifo mktemp mv netstat nproc
nslookup od paste pidof printf ps pwd readlink realpath rm rmdir sed seq setsid sha256sum sleep sort stat sync tail tar
tee test timeout top touch tr true uname uniq vi watch wc wget which whoami xargs yes"""
UNUSED = "*/share/locale */share/man */share/info */share/lintian */share/doc/*/www */gconv */changelog* */tini-static"
# Any user may write here. A new volume takes the permissions of its folder.
OPEN_FOLDERS = """bitnami bitnami/kafka bitnami/kafka/data bitnami/kafka/config bitnami/zookeeper var/lib/kafka
var/lib/kafka/data var/log/kafka tmp/kafka-logs tmp/kraft-combined-logs kafka home/appuser opt/kafka etc/kafka/secrets
mnt/shared/config backups lake tier"""
# The image's users may change these, as start scripts do.
OWNED = ("etc/confluent", "etc/kafka", "opt/kafka", "opt/bitnami/kafka")
# Copies, because a file that is mounted at a link would hide its target.
SCRIPTS = {
    "run": "etc/confluent/docker/run opt/bitnami/scripts/kafka/run.sh run.sh",
    "launch": "etc/confluent/docker/launch",
    "hook": "etc/confluent/docker/configure etc/confluent/docker/ensure etc/confluent/docker/bash-config "
    "etc/confluent/docker/configureDefaults opt/bitnami/scripts/kafka/setup.sh",
    "entrypoint": "opt/bitnami/scripts/kafka/entrypoint.sh entrypoint.sh",
    "ottla-entrypoint": "usr/libexec/ottla-entrypoint",
    "zkServer": "usr/bin/zkServer.sh",
}
SETTINGS = """etc/kafka/kafka etc/kafka/server etc/kafka/zookeeper opt/kafka/config/server opt/kafka/config/kraft/server
opt/kafka/config/zookeeper opt/bitnami/kafka/config/server opt/bitnami/kafka/config/kraft/server"""
LINKS = {
    "usr/bin/sh": "usr/bin/bash",
    "usr/bin/schema-registry-start": "usr/bin/ottla",
    "usr/bin/nc": "usr/bin/nc.openbsd",
    "etc/kafka/docker": "etc/confluent/docker",
    "opt/kafka/bin": "usr/bin",
    "opt/bitnami/kafka/bin": "usr/bin",
    "opt/bitnami/zookeeper/bin": "usr/bin",
    **{f"usr/bin/{name}": "usr/bin/busybox" for name in APPLETS.split()},
    **{f"usr/bin/{name}": "usr/bin/toybox" for name in ["pgrep", "pkill", "nohup", "printenv"]},
}


def build(binary: Binary, out: Path, level: int) -> Path:
    archive = out / f"ottla-{binary.version}-{binary.architecture}.image.tar"
    write_archive(archive, layer_of(build_root(binary, out)), binary, level)
    return archive


def build_layer(binary: Binary, out: Path) -> Path:
    """The image's files with their owners, which the Dockerfile unpacks."""
    layer = out / f"ottla-{binary.version}-{binary.architecture}.layer.tar"
    layer.write_bytes(layer_of(build_root(binary, out)))
    return layer


def build_root(binary: Binary, out: Path) -> Path:
    root = fresh(out / "ottla-root")
    unpack_debian(root, out / f"apt-{binary.architecture}", binary.architecture)
    if binary.glibc and f"GLIBC_2.{binary.glibc}".encode() not in next(root.glob("usr/lib/*/libc.so.6")).read_bytes():
        raise SystemExit(f"the binary needs glibc 2.{binary.glibc}, which apt does not have here; use a static one")
    lay_out(root, binary)
    return root


def unpack_debian(root: Path, cache: Path, architecture: str) -> None:
    """Uses this machine's apt sources, with lists of its own."""
    (cache / "lists/partial").mkdir(parents=True, exist_ok=True)
    options = [f"Dir::State::lists={cache}/lists", f"Dir::Cache={cache}", "Dir::State::status=/dev/null"]
    options += [f"APT::Architecture={architecture}", f"APT::Architectures={architecture}", "APT::Sandbox::User=root"]
    apt = ["apt-get", "-qq", *(f"-o{option}" for option in options)]
    # A source that has none of our packages may fail.
    subprocess.run([*apt, "update"], check=False)
    output(*apt, "download", *PACKAGES.split(), folder=fresh(cache / "debs"))
    for name in ["bin", "sbin", "lib", "lib64"]:
        (root / "usr" / name).mkdir(parents=True)
        (root / name).symlink_to(f"usr/{name}")
    for package in sorted((cache / "debs").iterdir()):
        files = subprocess.check_output(["dpkg-deb", "--fsys-tarfile", package])
        unused = [f"--exclude={pattern}" for pattern in UNUSED.split()]
        subprocess.run(["tar", "-x", "--keep-directory-symlink", "-C", root, *unused], input=files, check=True)
        # Security scanners read the versions here.
        put(root / "var/lib/dpkg/status.d" / package.name.split("_")[0], output("dpkg-deb", "--field", package))
    put(root / "etc/os-release", Path("/etc/os-release").read_bytes())
    authorities = sorted(root.glob("usr/share/ca-certificates/*/*.crt"))
    put(root / "etc/ssl/certs/ca-certificates.crt", b"\n".join(path.read_bytes() for path in authorities))


def lay_out(root: Path, binary: Binary) -> None:
    put(root / "usr/bin/ottla", binary.content, 0o755)
    put(root / "usr/share/doc/ottla/LICENSE", (REPOSITORY / "LICENSE").read_text("utf-8"))
    binary.link_scripts(root / "usr/bin", "ottla")
    for script, paths in SCRIPTS.items():
        for path in paths.split():
            # Reading as text turns the CRLF of a checkout on Windows into LF.
            put(root / path, (PACKAGING / "image" / script).read_text("utf-8"), 0o755)
    for path in SETTINGS.split():
        put(root / f"{path}.properties", "# Ottla needs no settings here. Environment variables win over this file.\n")
    for path, target in LINKS.items():
        (root / path).parent.mkdir(parents=True, exist_ok=True)
        (root / path).symlink_to(os.path.relpath(root / target, (root / path).parent))
    users = [("root", 0, 0), ("appuser", 1000, 1000), ("kafka", 1001, 0)]
    put(
        root / "etc/passwd",
        "".join(f"{name}:x:{user}:{group}::/home/appuser:/bin/bash\n" for name, user, group in users),
    )
    put(root / "etc/group", "root:x:0:\nappuser:x:1000:\n")
    put(root / "etc/nsswitch.conf", "hosts: files dns\n")
    for folder in ["proc", "sys", "dev", "run", "docker-entrypoint-initdb.d", *OPEN_FOLDERS.split()]:
        (root / folder).mkdir(parents=True, exist_ok=True)
    for folder in OPEN_FOLDERS.split():
        (root / folder).chmod(0o777)
    (root / "tmp").chmod(0o1777)


def layer_of(root: Path) -> bytes:
    def normalized(entry: tarfile.TarInfo) -> tarfile.TarInfo:
        entry.uid = entry.gid = entry.mtime = 0
        entry.uname = entry.gname = ""
        if entry.name.startswith(OWNED):
            entry.uid, entry.mode = 1000, entry.mode | 0o020
        return entry

    layer = io.BytesIO()
    with tarfile.open(fileobj=layer, mode="w") as archive:
        for path in sorted(root.iterdir()):
            archive.add(path, path.name, filter=normalized)
    return layer.getvalue()


def variants(version: str) -> dict[str, dict[str, Any]]:
    """The settings of each tag. All tags have the same files. The Dockerfile repeats these settings."""
    variables = ["PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "OTTLA_IMAGE=1"]
    labels = {"title": "Ottla", "description": SUMMARY, "version": version, "licenses": "Apache-2.0"}
    plain = {
        "User": "1000:1000",
        "Env": variables,
        # Tini runs any command, passes signals on, and collects the processes that init scripts leave behind.
        "Entrypoint": ["tini", "-s", "--", "/usr/libexec/ottla-entrypoint"],
        "Cmd": ["/etc/kafka/docker/run"],
        "WorkingDir": "/opt/kafka",
        "ExposedPorts": {"9092/tcp": {}},
        "Volumes": {"/var/lib/kafka/data": {}},
        "Labels": {f"org.opencontainers.image.{name}": value for name, value in labels.items()},
    }
    bitnami = {**plain, "User": "1001:0"}
    zookeeper = {**plain, "Env": [*variables, "OTTLA_ROLE=zookeeper"], "ExposedPorts": {"2181/tcp": {}}, "Volumes": {}}
    named = {"bitnami": bitnami, "zookeeper": zookeeper}
    return {"latest": plain, version: plain, **named, **{f"{version}-{tag}": one for tag, one in named.items()}}


def write_archive(path: Path, layer: bytes, binary: Binary, level: int) -> None:
    """Writes an OCI layout with Docker's manifest.json beside it, as `docker save` does."""
    files: dict[str, bytes] = {}

    def blob(kind: str, content: bytes) -> dict[str, Any]:
        digest = hashlib.sha256(content).hexdigest()
        files[f"blobs/sha256/{digest}"] = content
        return {"mediaType": f"application/vnd.oci.image.{kind}", "digest": f"sha256:{digest}", "size": len(content)}

    def place(described: dict[str, Any]) -> str:
        return f"blobs/{described['digest'].replace(':', '/')}"

    packed = blob("layer.v1.tar+gzip", gzip.compress(layer, level, mtime=0))
    layers = {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(layer).hexdigest()}"]}
    index, docker = [], []
    for tag, settings in variants(binary.version).items():
        whole: dict[str, Any] = {
            "architecture": binary.architecture,
            "os": "linux",
            "config": settings,
            "rootfs": layers,
        }
        # A fixed date, so that the same files give the same digest.
        whole |= {"created": "1970-01-01T00:00:00Z", "history": [{"created_by": "packaging/build image"}]}
        config = blob("config.v1+json", json.dumps(whole).encode())
        kind = "application/vnd.oci.image.manifest.v1+json"
        manifest = {"schemaVersion": 2, "mediaType": kind, "config": config, "layers": [packed]}
        for name in NAMES:
            names = {"io.containerd.image.name": f"{name}:{tag}", "org.opencontainers.image.ref.name": tag}
            index.append({**blob("manifest.v1+json", json.dumps(manifest).encode()), "annotations": names})
        tags = [f"{name.removeprefix('docker.io/')}:{tag}" for name in NAMES]
        docker.append({"Config": place(config), "RepoTags": tags, "Layers": [place(packed)]})
    files["oci-layout"] = b'{"imageLayoutVersion": "1.0.0"}'
    files["index.json"] = json.dumps({"schemaVersion": 2, "manifests": index}).encode()
    files["manifest.json"] = json.dumps(docker).encode()
    with tarfile.open(path, "w") as archive:
        for name, content in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            archive.addfile(entry, io.BytesIO(content))
