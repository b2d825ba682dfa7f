"""SeaweedFS as a server of S3 on loopback. conda-forge has it as `seaweedfs`."""

from __future__ import annotations

import json
import pathlib
import socket
import urllib.request
from typing import Self

from .node import LIMIT_SECONDS, Node, free_port, until

KEY, STORE_SECRET = "test-key", "secret-of-a-test"
PORTS = [f"{part}.port{kind}" for part in ("master", "volume", "filer", "s3") for kind in ("", ".grpc")] + ["s3.port.https"]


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
        """Waits after `launch` until the server takes objects."""
        filer = f"http://127.0.0.1:{self.ports['filer.port']}"
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        request = urllib.request.Request(f"{filer}/buckets/bucket/ready", b"x" * 4096, method="PUT")
        until("SeaweedFS takes a file", lambda: direct.open(request, timeout=LIMIT_SECONDS).status == 201)
        until("SeaweedFS serves S3", lambda: socket.create_connection(("127.0.0.1", self.ports["s3.port"])).close() is None)
        return self

    @property
    def keys(self) -> dict[str, str]:
        """The variables of a client."""
        return {"AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": STORE_SECRET, "AWS_ENDPOINT_URL": f"http://127.0.0.1:{self.ports['s3.port']}"}
