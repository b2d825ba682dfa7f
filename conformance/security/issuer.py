"""An issuer of OAuth tokens, over http and https. PyJWT signs, so that Ottla is not checked against itself."""

import base64
import http.server
import json
import pathlib
import ssl
import threading
import time
from typing import Any

import jwt
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

NAME = "https://issuer.example"
AUDIENCE = "brokers"
CLIENT_SECRET = "canary-client-secret"


class Issuer:
    """Has one key for each algorithm. The key's id is the algorithm's name."""

    def __init__(self, certificate: pathlib.Path) -> None:
        self.keys: dict[str, Any] = dict.fromkeys(
            ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512"], rsa.generate_private_key(65537, 2048)
        )
        self.keys["ES256"] = ec.generate_private_key(ec.SECP256R1())
        self.keys["ES384"] = ec.generate_private_key(ec.SECP384R1())
        self.keys["ES512"] = ec.generate_private_key(ec.SECP521R1())
        self.keys["EdDSA"] = ed25519.Ed25519PrivateKey.generate()
        self.issued: list[str] = []
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(certificate)
        self.http = f"http://127.0.0.1:{self.serve(None)}"
        self.https = f"https://127.0.0.1:{self.serve(tls)}"

    def key_set(self) -> str:
        keys = [
            jwt.get_algorithm_by_name(name).to_jwk(key.public_key(), as_dict=True) | {"kid": name, "alg": name}
            for name, key in self.keys.items()
        ]
        return json.dumps({"keys": keys})

    def token(self, algorithm: str = "RS256", key: Any = None, header: dict[str, Any] | None = None, **changes: Any) -> str:
        """A valid token for Ann, with changes. `None` removes a claim."""
        now = int(time.time())
        claims = {"sub": "ann", "iss": NAME, "aud": AUDIENCE, "iat": now, "exp": now + 3600} | changes
        content = json.dumps({name: value for name, value in claims.items() if value is not None}).encode()
        signer: Any = key or self.keys.get(algorithm)
        token: str = jwt.PyJWS().encode(content, signer, algorithm, {"kid": algorithm} if header is None else header)
        self.issued.append(token)
        return token

    def serve(self, tls: ssl.SSLContext | None) -> int:
        issuer = self

        class Handler(http.server.BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def do_GET(self) -> None:
                self.send_response(200)
                self.send_header("Transfer-Encoding", "chunked")
                self.end_headers()
                body = issuer.key_set().encode()
                for chunk in body[:100], body[100:], b"":
                    self.wfile.write(b"%x\r\n%s\r\n" % (len(chunk), chunk))

            def do_POST(self) -> None:
                form = self.rfile.read(int(self.headers["Content-Length"]))
                user, secret = base64.b64decode(self.headers["Authorization"].split()[1]).decode().split(":")
                is_right = secret == CLIENT_SECRET and b"grant_type=client_credentials" in form
                body = json.dumps({"access_token": issuer.token(sub=user)} if is_right else {"error": secret}).encode()
                self.send_response(200 if is_right else 401)
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            def log_message(self, format: str, *args: Any) -> None:
                pass

        server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        return server.server_port
