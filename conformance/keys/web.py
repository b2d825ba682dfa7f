"""A client of the routes for keys, on Python's own HTTP client."""

from __future__ import annotations

import http.client
import json
from typing import Any, Self
from urllib.parse import urlsplit

from harness import LIMIT_SECONDS, Node


class Web:
    def __init__(self, node: Node) -> None:
        self.connection = http.client.HTTPConnection(str(node.settings["ottla.http.listen"]), timeout=LIMIT_SECONDS)

    def get(self, url: str, headers: dict[str, str] | None = None) -> tuple[int, Any]:
        return self.ask("GET", url, headers=headers)

    def ask(self, method: str, url: str, text: str = "", headers: dict[str, str] | None = None) -> tuple[int, Any]:
        parts = urlsplit(url)
        try:
            self.connection.request(method, f"{parts.path}?{parts.query}", text or None, headers or {})
            response = self.connection.getresponse()
            body = response.read()
        except (OSError, http.client.HTTPException) as error:
            self.connection.close()
            raise ConnectionError from error
        self.tag = response.getheader("etag", "")
        return response.status, json.loads(body or "null")

    def value(self, topic: str, key: str) -> Any:
        """The value, or else the status."""
        status, record = self.get(f"/topics/{topic}/keys/{key}")
        return record["value"] if status == 200 else status

    def records(self, topic: str, query: str = "") -> list[dict[str, Any]]:
        records = []
        url = f"/topics/{topic}/keys?{query}"
        while url:
            status, page = self.get(url)
            assert status == 200, page
            records += page["records"]
            url = page["next"]
        return records

    def table(self, topic: str, query: str = "") -> dict[Any, Any]:
        return {record["key"]: record["value"] for record in self.records(topic, query)}


class Stream:
    """Folds the events of a stream, as a page does."""

    def __init__(self, node: Node, path: str, last_id: str = "") -> None:
        self.connection = Web(node).connection
        self.connection.request("GET", path, headers={"last-event-id": last_id})
        self.response = self.connection.getresponse()
        assert self.response.status == 200, self.response.read()
        self.table: dict[Any, Any] = {}
        self.names: list[str] = []
        self.last_id = last_id

    def next(self) -> tuple[str, dict[str, Any]]:
        fields: dict[str, str] = {}
        while (line := self.response.readline().decode()) != "\n" or "data" not in fields:
            assert line, "the stream has ended"
            name, _, value = line.rstrip("\n").partition(": ")
            fields[name] = value
            self.last_id = fields.get("id", self.last_id)
        name, data = fields.get("event", "message"), json.loads(fields["data"])
        self.names.append(name)
        if name == "reset":
            self.table.clear()
        elif name == "gone":
            self.table.pop(data["key"], None)
        elif name == "message":
            self.table[data["key"]] = data["value"]
        return name, data

    def until(self, wanted: str | dict[Any, Any]) -> Self:
        """Reads up to an event of this name, or until the fold equals this table."""
        while self.table != wanted:
            name, data = self.next()
            if name == wanted:
                break
            assert name != "failure", data
        return self

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.connection.close()
