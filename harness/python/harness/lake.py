"""`ottla lake` as a process, and two outside readers of its tables. They take a bucket's address and keys from the variables `AWS_*`."""

from __future__ import annotations

import json
import os
import sysconfig
import urllib.request
from pathlib import Path

import duckdb
from pyiceberg.table import StaticTable

from .node import LIMIT_SECONDS, Node, ottla_binary
from .seaweed import DIRECT


class LakeProcess(Node):
    def __init__(self, folder: Path, words: str) -> None:
        super().__init__(folder)
        self.words = words

    def command(self) -> list[str]:
        return [ottla_binary(), "lake", *self.words.split(), "--with-parent", str(os.getpid())]


def open_duckdb() -> duckdb.DuckDBPyConnection:
    """The extensions come from their packages, so DuckDB downloads nothing."""
    database = duckdb.connect(config={"autoinstall_known_extensions": False})
    for name in ("avro", "httpfs", "iceberg"):
        database.load_extension(str(next(Path(sysconfig.get_path("purelib")).glob(f"duckdb_extension_{name}/**/{name}.duckdb_extension"))))
    database.execute("SET TimeZone = 'UTC'; SET http_proxy = ''")
    if endpoint := os.environ.get("AWS_ENDPOINT_URL"):
        keys = [os.environ["AWS_ACCESS_KEY_ID"], os.environ["AWS_SECRET_ACCESS_KEY"], endpoint.removeprefix("http://")]
        database.execute("CREATE SECRET (TYPE s3, KEY_ID ?, SECRET ?, ENDPOINT ?, URL_STYLE 'path', USE_SSL false, REGION 'us-east-1')", keys)
    return database


def open_pyiceberg(url: str) -> StaticTable:
    if not url.startswith("s3:"):
        return StaticTable.from_metadata(url)
    os.environ["AWS_EC2_METADATA_DISABLED"] = "true"
    names = {"s3.endpoint": "AWS_ENDPOINT_URL", "s3.access-key-id": "AWS_ACCESS_KEY_ID", "s3.secret-access-key": "AWS_SECRET_ACCESS_KEY"}
    return StaticTable.from_metadata(url, {key: os.environ[name] for key, name in names.items()} | {"s3.region": "us-east-1", "s3.resolve-region": "false"})


def register(node: Node, subject: str, schema: str, kind: str = "AVRO") -> bytes:
    """Returns the prefix of the records with this schema."""
    url = f"http://{node.settings['ottla.http.listen']}/subjects/{subject}/versions"
    request = urllib.request.Request(url, json.dumps({"schema": schema, "schemaType": kind}).encode(), {"Content-Type": "application/json"})
    with DIRECT.open(request, timeout=LIMIT_SECONDS) as answer:
        return int(json.load(answer)["id"]).to_bytes(5)
