"""A person who logs in once, to the console and to the commands, and has rights only through a group.

The provider here approves every login. `conformance/console/sign-on.js` has real ones.
"""

from __future__ import annotations

import json
import threading
import time
import urllib.request
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qsl, urlencode

import jwt
from cryptography.hazmat.primitives.asymmetric import ec
from harness.commands import attempt, ottla

from harness import LIMIT_SECONDS

KEY = ec.generate_private_key(ec.SECP256R1())
# Most rests need a new token.
TOKEN_SECONDS = 30


class Provider(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        issuer = f"http://{self.headers['Host']}"
        path, _, query = self.path.partition("?")
        fields = dict(parse_qsl(query or self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()))
        now = int(time.time())
        # The code is the nonce, so that the provider needs no state.
        claims = {"iss": issuer, "aud": "ottla", "sub": "ann", "groups": ["ops"], "iat": now, "exp": now + TOKEN_SECONDS, "nonce": fields.get("code")}
        documents = {
            "authorization_endpoint": {},
            "jwks_uri": {"keys": [jwt.algorithms.ECAlgorithm.to_jwk(KEY.public_key(), as_dict=True)]},
            "token_endpoint": {"id_token": jwt.encode(claims, KEY, "ES256"), "refresh_token": "again"},
            "device_authorization_endpoint": {"verification_uri": issuer, "user_code": "1", "device_code": "2", "interval": 1},
        }
        self.send_response(303 if "state" in fields else 200)
        if "state" in fields:
            self.send_header("Location", f"{fields['redirect_uri']}?{urlencode({'state': fields['state'], 'code': fields['nonce']})}")
        self.end_headers()
        self.wfile.write(json.dumps(documents.get(path[1:], {"issuer": issuer} | {name: f"{issuer}/{name}" for name in documents})).encode())

    do_POST = do_GET

    def log_message(self, *_: object) -> None:
        pass


class Person:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        server = ThreadingHTTPServer(("127.0.0.1", 0), Provider)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.issuer = f"http://127.0.0.1:{server.server_port}"
        self.browser = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPCookieProcessor())

    def settings(self, http: str) -> dict[str, object]:
        return {
            "ottla.console.oidc.issuer": self.issuer,
            "ottla.console.oidc.client.id": "ottla",
            "ottla.console.oidc.url": f"http://{http}",
            "ottla.console.session.secret": "s" * 32,
            "ottla.console.session.ms": 86_400_000,
            "ottla.oauthbearer.groups.claim.name": "groups",
            "sasl.oauthbearer.jwks.endpoint.url": f"{self.issuer}/jwks_uri",
            "sasl.oauthbearer.expected.issuer": self.issuer,
            "sasl.oauthbearer.expected.audience": "ottla",
        }

    def log_in(self, http: str, bootstrap: str, truststore: Path) -> None:
        self.browser.open(f"http://{http}/console/login", timeout=LIMIT_SECONDS)
        file = self.folder / "person.properties"
        file.write_text(f"security.protocol=SASL_SSL\nssl.truststore.type=PEM\nssl.truststore.location={truststore}\n")
        for words in (f"profile set ann -b {bootstrap} --command-config {file}", f"login --profile ann --issuer {self.issuer} --client-id ottla"):
            ottla(words, XDG_CONFIG_HOME=str(self.folder))

    def difference(self, consoles: list[str], orders: int) -> str:
        for http in consoles:
            rows = json.load(self.browser.open(f"http://{http}/console/topics?format=json", timeout=LIMIT_SECONDS))["table"]["rows"]
            if [row["name"] for row in rows] != ["orders"]:
                return f"the console at {http} shows {rows}"
        done = attempt("consume orders -e -o jsonl --profile ann", XDG_CONFIG_HOME=str(self.folder))
        count = len(done.stdout.splitlines())
        return "" if (done.returncode, count) == (0, orders) else f"the command reads {count} of {orders} orders: {done.stderr}"
