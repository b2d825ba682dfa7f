"""Just enough of Kafka's protocol to send messages that no client would. It shares no code with Ottla.

A layout has one letter for each field: those of `struct`, `s` for a string, `y` for bytes, and a list for an array of structures.
"""

import base64
import hashlib
import hmac
import io
import socket
import struct
from collections.abc import Callable, Sequence
from typing import Any

from . import raw
from .node import LIMIT_SECONDS

Layout = Sequence[Any]
API_VERSIONS = struct.pack(">ihhih", 10, 18, 0, 0, -1)


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def read_varint(source: io.BytesIO) -> int:
    byte = source.read(1)[0]
    return byte if byte < 128 else byte & 127 | read_varint(source) << 7


def encode(layout: Layout, values: Sequence[Any]) -> bytes:
    """A structure of a flexible version."""
    out = b""
    for kind, value in zip(layout, values, strict=True):
        if value is None:
            out += b"\0"
        elif isinstance(kind, list):
            out += varint(len(value) + 1) + b"".join(encode(kind, one) for one in value)
        elif kind in "sy":
            content = value.encode() if kind == "s" else value
            out += varint(len(content) + 1) + content
        else:
            out += struct.pack(">" + kind, value)
    return out + b"\0"


def decode(layout: Layout, source: io.BytesIO) -> list[Any]:
    values: list[Any] = []
    for kind in layout:
        if isinstance(kind, list):
            values.append([decode(kind, source) for _ in range(read_varint(source) - 1)])
        elif kind in "sy":
            content = source.read(max(read_varint(source) - 1, 0))
            values.append(content.decode() if kind == "s" else content)
        else:
            values += struct.unpack(">" + kind, source.read(struct.calcsize(kind)))
    assert source.read(1) == b"\0", "no tagged fields"
    return values


class Connection:
    """After a login, `code`, `message` and `session_ms` hold the last answer."""

    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), LIMIT_SECONDS)
        self.code, self.message, self.session_ms = 0, "", 0

    def exchange(self, key: int, version: int, rest: bytes) -> bytes:
        """Empty if the node closes the connection."""
        try:
            return bytes(raw.call(self.socket, key, version, rest, "wire"))
        except raw.Closed:
            return b""

    def call(self, key: int, version: int, body: bytes, answer: Layout) -> list[Any]:
        return decode(answer, io.BytesIO(self.exchange(key, version, b"\0" + body)[1:]))

    def choose(self, mechanism: str) -> int:
        return int.from_bytes(self.exchange(17, 1, raw.string(mechanism))[:2])

    def authenticate(self, message: str) -> str:
        body = encode("y", [message.encode(errors="surrogateescape")])
        self.code, self.message, answer, self.session_ms = self.call(36, 2, body, "hssq")
        return str(answer)

    def send(self, mechanism: str, message: str) -> "Connection":
        assert self.choose(mechanism) == 0
        self.authenticate(message)
        return self

    def plain(self, user: str, password: str) -> "Connection":
        return self.send("PLAIN", f"\0{user}\0{password}")

    def bearer(self, token: str, acts_for: str = "") -> "Connection":
        return self.send("OAUTHBEARER", f"n,{acts_for},\1auth=Bearer {token}\1\1")

    def scram(self, user: str, password: str, extension: str = "", change: Callable[[str], str] = str) -> "Connection":
        """SCRAM-SHA-256. `change` edits the last message before its proof is computed."""
        assert self.choose("SCRAM-SHA-256") == 0
        first = f"n={user},r=nonce{extension}"
        challenge = self.authenticate(f"n,,{first}")
        if self.code == 0:
            nonce, salt, iterations = (part[2:] for part in challenge.split(","))
            salted = hashlib.pbkdf2_hmac("sha256", password.encode(), base64.b64decode(salt), int(iterations))
            key, last = hmac.digest(salted, b"Client Key", "sha256"), change(f"c=biws,r={nonce}")
            signature = hmac.digest(hashlib.sha256(key).digest(), f"{first},{challenge},{last}".encode(), "sha256")
            proof = bytes(a ^ b for a, b in zip(key, signature, strict=True))
            self.authenticate(f"{last},p={base64.b64encode(proof).decode()}")
        return self

    def alter(self, *resources: tuple[int, str, dict[str, str]], is_incremental: bool = True) -> dict[str, tuple[int, str]]:
        """Sets keys. Returns the error of each resource."""
        key, version, entry, operation = (44, 1, "sbs", [0]) if is_incremental else (33, 2, "ss", [])
        asked = [(kind, name, [(setting, *operation, value) for setting, value in settings.items()]) for kind, name, settings in resources]
        results = self.call(key, version, encode([["b", "s", [*entry]], "b"], [asked, 0]), ["i", [*"hsbs"]])[1]
        return {name: (code, message) for code, message, _, name in results}
