"""SeaweedFS as a server of S3 on loopback. conda-forge has it as `seaweedfs`."""

from __future__ import annotations

import contextlib
import json
import os
import pathlib
import socket
import subprocess
import sys
import tempfile
import urllib.error
import urllib.request
from collections.abc import Iterator
from typing import Self

from .node import LIMIT_SECONDS, Node, free_port, ottla_binary, until

KEY, STORE_SECRET = "test-key", "secret-of-a-test"
PORTS = [f"{part}.port{kind}" for part in ("master", "volume", "filer", "s3") for kind in ("", ".grpc")] + ["s3.port.https"]
DIRECT = urllib.request.build_opener(urllib.request.ProxyHandler({}))
# Go's os.ModeDir
FOLDER_MODE = 1 << 31


class SeaweedNode(Node):
    """Has the bucket `bucket`. With `certificate`, a PEM file with a key and its chain, it also serves HTTPS."""

    def __init__(self, folder: pathlib.Path, certificate: pathlib.Path | None = None) -> None:
        super().__init__(folder)
        self.ports, self.certificate = {name: free_port() for name in PORTS if certificate or "https" not in name}, certificate

    def command(self) -> list[str]:
        identity = {"name": "test", "credentials": [{"accessKey": KEY, "secretKey": STORE_SECRET}], "actions": ["Admin", "Read", "Write", "List"]}
        (self.folder / "s3.json").write_text(json.dumps({"identities": [identity]}))
        words = ["weed", "server", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", f"-dir={self.folder}"]
        words += ["-volume.max=100", "-master.volumeSizeLimitMB=1024", "-volume.minFreeSpace=0", "-master.electionTimeout=1s"]
        words += ["-s3", "-s3.config=s3.json", "-s3.port.iceberg=0", "-s3.localSocket=s3.sock", "-filer.localSocket=filer.sock"]
        words += [f"-s3.key.file={self.certificate}", f"-s3.cert.file={self.certificate}"] if self.certificate else []
        return words + [f"-{name}={port}" for name, port in self.ports.items()]

    def wait(self) -> Self:
        """Waits after `launch` until the server answers."""
        self.wait_for_write()
        until("SeaweedFS serves S3", lambda: socket.create_connection(("127.0.0.1", self.ports["s3.port"])).close() is None)
        return self

    def wait_for_write(self) -> None:
        """After its first file SeaweedFS 4.18 holds all writes up for 15 s. A measurement calls this to wait them out."""
        request = urllib.request.Request(f"http://127.0.0.1:{self.ports['filer.port']}/buckets/bucket/ready", b"x" * 4096, method="PUT")
        until("SeaweedFS takes a file", lambda: DIRECT.open(request, timeout=LIMIT_SECONDS).status == 201)

    def objects(self, prefix: str) -> list[str]:
        """The names of all objects below a folder of the bucket."""
        url = f"http://127.0.0.1:{self.ports['filer.port']}/buckets/bucket/{prefix}/?limit=100000"
        try:
            with DIRECT.open(urllib.request.Request(url, headers={"Accept": "application/json"}), timeout=LIMIT_SECONDS) as answer:
                entries = json.load(answer)["Entries"] or []
        except urllib.error.HTTPError as error:
            if error.code == 404:
                return []
            raise
        names = {entry["FullPath"].removeprefix("/buckets/bucket/"): entry["Mode"] & FOLDER_MODE for entry in entries}
        return [inner for name, is_folder in names.items() for inner in (self.objects(name) if is_folder else [name])]

    @property
    def keys(self) -> dict[str, str]:
        """The variables of a client. rclone knows the server as `store:`."""
        url = f"http://127.0.0.1:{self.ports['s3.port']}"
        remote = {"TYPE": "s3", "PROVIDER": "SeaweedFS", "ACCESS_KEY_ID": KEY, "SECRET_ACCESS_KEY": STORE_SECRET, "ENDPOINT": url}
        rclone = {f"RCLONE_CONFIG_STORE_{key}": value for key, value in remote.items()} | {"RCLONE_CONFIG": os.devnull}
        return {"AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": STORE_SECRET, "AWS_ENDPOINT_URL": url} | rclone


@contextlib.contextmanager
def folder_and_store(store_in: str | None = None) -> Iterator[tuple[pathlib.Path, SeaweedNode]]:
    """Puts the store's keys in place of the caller's. Its CA is `tls/ca.pem`. A failure prints the end of each log in the folder."""
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        del os.environ[name]
    with tempfile.TemporaryDirectory(prefix="ottla-bucket-") as name, tempfile.TemporaryDirectory(dir=store_in or name) as apart:
        folder = pathlib.Path(name)
        subprocess.run([ottla_binary(), "cert", "dev", folder / "tls", "--host", "127.0.0.1"], capture_output=True, check=True)
        try:
            with SeaweedNode(pathlib.Path(apart) / "store", folder / "tls/server.pem").launch() as store:
                os.environ.update(store.wait().keys)
                yield folder, store
        except BaseException:
            for log in folder.glob("**/node.log"):
                print(f"--- {log.parent.relative_to(folder)}\n{log.read_text(errors='replace')[-2000:]}", file=sys.stderr)
            raise
