"""Nodes of the binary $OTTLA with a schema registry, and calls to it."""

import base64
import json
import pathlib
import sys
import urllib.error
import urllib.request
from collections.abc import Mapping
from typing import Any

HERE = pathlib.Path(__file__).resolve().parent
sys.path[:0] = [str(HERE.parents[1] / "harness/python"), str(HERE.parent / "python")]
import checks

from harness import (
    LIMIT_SECONDS,
    Node,
    free_addresses,
    ottla_binary,
    until,
    voter_settings,
)

check = checks.check
__all__ = ["HERE", "LIMIT_SECONDS", "Node", "check", "checks", "free_addresses", "ottla_binary", "until", "voter_settings"]


class Registry:
    """The routes at one address, as one user."""

    def __init__(self, address: str, login: str = "") -> None:
        self.url = f"http://{address}"
        self.headers = {"Content-Type": "application/vnd.schemaregistry.v1+json"}
        if login:
            self.headers["Authorization"] = "Basic " + base64.b64encode(login.encode()).decode()

    def call(self, method: str, path: str, body: object = None) -> Any:
        """The answer, also that of a refusal."""
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(self.url + path, data, self.headers, method=method)
        try:
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=LIMIT_SECONDS) as answer:
                return json.loads(answer.read() or "null")
        except urllib.error.HTTPError as refusal:
            return json.load(refusal)

    def get(self, path: str) -> Any:
        return self.call("GET", path)

    def code(self, method: str, path: str, body: object = None) -> int:
        """The `error_code` of the answer, or 0."""
        answer = self.call(method, path, body)
        return int(answer.get("error_code", 0)) if isinstance(answer, dict) else 0

    def register(self, subject: str, schema: str) -> Any:
        return self.call("POST", f"/subjects/{subject}/versions", {"schema": schema})


class LoneRegistry(Node):
    """A process that is only a registry."""

    def command(self) -> list[str]:
        return [ottla_binary(), "schema-registry-start"]


def with_http(folder: pathlib.Path, settings: Mapping[str, object] | None = None) -> tuple[Node, str]:
    """A node that has not started, and its address for HTTP."""
    (address,) = free_addresses(1)
    return Node(folder, {"ottla.http.listen": address, **(settings or {})}), address


def record(field: str) -> str:
    """An Avro schema. Each can read the records of every other."""
    fields = [{"name": field, "type": "string", "default": ""}]
    return json.dumps({"type": "record", "name": "Order", "fields": fields}, separators=(",", ":"))


def same(found: object, expected: object) -> None:
    assert found == expected, f"{found!r} instead of {expected!r}"
