"""Runs the tests of ottla-store against Azurite, the emulator of Azure's blob storage (`azurite-blob` on the PATH).

usage: python3 conformance/azurite.py
"""

from __future__ import annotations

import base64
import email.utils
import hmac
import os
import subprocess
import sys
import tempfile
import urllib.request
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(REPOSITORY / "harness" / "python"))

from harness import LIMIT_SECONDS, Node, free_addresses, until

ACCOUNT = "ottla"
CONTAINER = "tests"
SECRET = b"the key of a test's account"
KEY = base64.b64encode(SECRET).decode()
API_VERSION = "2023-11-03"


class AzuriteNode(Node):
    def __init__(self, folder: str) -> None:
        super().__init__(folder, variables={"AZURITE_ACCOUNTS": f"{ACCOUNT}:{KEY}"})
        [self.endpoint] = free_addresses(1)

    def command(self) -> list[str]:
        host, port = self.endpoint.split(":")
        return ["azurite-blob", "--blobHost", host, "--blobPort", port, "--inMemoryPersistence", "--disableTelemetry"]

    def create_container(self) -> bool:
        date = email.utils.formatdate(usegmt=True)
        # The eleven standard headers of the signature are empty.
        signed = "PUT" + "\n" * 12 + f"x-ms-date:{date}\nx-ms-version:{API_VERSION}\n/{ACCOUNT}/{ACCOUNT}/{CONTAINER}\nrestype:container"
        signature = base64.b64encode(hmac.digest(SECRET, signed.encode(), "sha256")).decode()
        headers = {"x-ms-date": date, "x-ms-version": API_VERSION, "Authorization": f"SharedKey {ACCOUNT}:{signature}"}
        request = urllib.request.Request(f"http://{self.endpoint}/{ACCOUNT}/{CONTAINER}?restype=container", headers=headers, method="PUT")
        without_proxy = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        return bool(without_proxy.open(request, timeout=LIMIT_SECONDS).status == 201)


def main() -> None:
    with tempfile.TemporaryDirectory() as folder, AzuriteNode(folder).launch() as azurite:
        until("Azurite has created the container", azurite.create_container)
        variables = {
            "AZURE_STORAGE_ACCOUNT_NAME": ACCOUNT,
            "AZURE_STORAGE_ACCOUNT_KEY": KEY,
            "AZURE_STORAGE_ENDPOINT": f"http://{azurite.endpoint}/{ACCOUNT}",
            "AZURE_ALLOW_HTTP": "true",
            "STORE_UNDER_TEST": f"az://{CONTAINER}/contract",
        }
        tests = ["cargo", "test", "--locked", "--workspace", "--test", "it", "a_real_store"]
        subprocess.run(tests, cwd=REPOSITORY, env=os.environ | variables, check=True)


if __name__ == "__main__":
    main()
