"""A receiver of webhooks on loopback. The reference library of Standard Webhooks verifies each request."""

from __future__ import annotations

import contextlib
import socket
import ssl
import threading
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Self

from standardwebhooks import Webhook, WebhookVerificationError

SECRET = "whsec_b3R0bGEgc2lnbnMgZWFjaCByZXF1ZXN0IQ=="


@dataclass
class Request:
    path: str
    headers: dict[str, str]
    body: str
    at: float
    is_verified: bool

    @property
    def id(self) -> str:
        return self.headers["webhook-id"]


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: Server

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["content-length"])).decode()
        headers = {name.lower(): value for name, value in self.headers.items()}
        request = Request(self.path, headers, body, time.time(), is_signed(body, headers, SECRET))
        self.server.receiver.requests.append(request)
        self.server.receiver.answer(self, request)

    do_GET = do_PUT = do_POST

    def reply(self, status: int, headers: Mapping[str, str] | None = None) -> None:
        """The body repeats the path, as the error pages of many frameworks do."""
        fields = "".join(f"{name}: {value}\r\n" for name, value in (headers or {}).items())
        self.wfile.write(f"HTTP/1.1 {status} X\r\n{fields}content-length: {len(self.path)}\r\n\r\n{self.path}".encode())

    def log_message(self, *_: object) -> None:
        pass


class Server(ThreadingHTTPServer):
    request_queue_size = 128
    receiver: Receiver

    def verify_request(self, request: socket.socket, _: object) -> bool:  # type: ignore[override]
        self.receiver.sockets.append(request)
        return not self.receiver.closes_at_once

    def handle_error(self, *_: object) -> None:
        """The worker closes the connections whose answers it does not want."""


class Receiver:
    """It keeps its port when it is stopped and started again."""

    def __init__(self, port: int, tls: ssl.SSLContext | None = None) -> None:
        self.port = port
        self.tls = tls
        self.answer: Callable[[Handler, Request], None] = lambda handler, _: handler.reply(200)
        # A published port of Docker does this while its container is down.
        self.closes_at_once = False
        self.requests: list[Request] = []
        self.sockets: list[socket.socket] = []
        self.server: Server | None = None

    def start(self) -> Self:
        self.server = Server(("127.0.0.1", self.port), Handler)
        self.server.receiver = self
        if self.tls:
            self.server.socket = self.tls.wrap_socket(self.server.socket, server_side=True)
        threading.Thread(target=self.server.serve_forever, args=[0.05], daemon=True).start()
        return self

    def stop(self) -> None:
        if self.server:
            self.server.shutdown()
            self.server.server_close()
            self.server = None
        while self.sockets:
            with contextlib.suppress(OSError):
                self.sockets.pop().shutdown(socket.SHUT_RDWR)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()


def is_signed(body: str, headers: dict[str, str], secret: str) -> bool:
    try:
        Webhook(secret).verify(body, headers, json_parse=False)
    except WebhookVerificationError:
        return False
    return True
