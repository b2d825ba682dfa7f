"""MIT's KDC on loopback. Debian has it in `krb5-kdc`, `krb5-admin-server` and `krb5-user`."""

from __future__ import annotations

import os
import socket
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Self

from .node import LIMIT_SECONDS, Node, free_port, until

TYPES = ("aes128-cts-hmac-sha1-96", "aes256-cts-hmac-sha1-96", "aes128-cts-hmac-sha256-128", "aes256-cts-hmac-sha384-192")
SYSTEM_PATH = f"{os.environ['PATH']}:/usr/sbin"


class KdcNode(Node):
    """Serves several realms, of which the first is the default. It points `KRB5_CONFIG` and `KRB5CCNAME` of this process at its folder."""

    def __init__(self, folder: Path, realms: Sequence[str]) -> None:
        super().__init__(folder)
        self.realms, self.port = realms, free_port()
        self.folder.mkdir(parents=True)
        self.variables = {"KRB5_KDC_PROFILE": str(self.folder / "kdc.conf"), "PATH": SYSTEM_PATH}
        os.environ.update(KRB5_CONFIG=str(self.folder / "krb5.conf"), KRB5CCNAME=f"FILE:{self.folder}/tickets", KRB5RCACHEDIR=str(self.folder))
        defaults = f"default_realm = {realms[0]}\ndns_lookup_kdc = false\ndns_lookup_realm = false\ndns_canonicalize_hostname = false\nrdns = false\n"
        defaults += f'qualify_shortname = ""\nudp_preference_limit = 1\npermitted_enctypes = {" ".join(TYPES)}\n'
        kdcs = "".join(f"{realm} = {{\nkdc = 127.0.0.1:{self.port}\n}}\n" for realm in realms)
        (self.folder / "krb5.conf").write_text(f"[libdefaults]\n{defaults}[realms]\n{kdcs}[domain_realm]\nlocalhost = {realms[0]}\n")
        own = "database_name = {0}\nkey_stash_file = {0}.stash\nsupported_enctypes = " + " ".join(f"{name}:normal" for name in TYPES)
        stores = "".join(f"{realm} = {{\n{own.format(self.folder / realm)}\n}}\n" for realm in realms)
        listeners = f"kdc_listen = 127.0.0.1:{self.port}\nkdc_tcp_listen = 127.0.0.1:{self.port}\n"
        (self.folder / "kdc.conf").write_text(f"[kdcdefaults]\n{listeners}[realms]\n{stores}[logging]\ndefault = STDERR\n")
        for realm in realms:
            self.run("kdb5_util", "create", "-s", "-r", realm, "-P", "master")

    def command(self) -> list[str]:
        return ["krb5kdc", "-n", *(word for realm in self.realms for word in ("-r", realm))]

    def start(self) -> Self:
        self.launch()
        until("the KDC listens", self.is_listening)
        return self

    def is_listening(self) -> bool:
        with socket.create_connection(("127.0.0.1", self.port)):
            return True

    def run(self, *words: str) -> None:
        done = subprocess.run(words, env=os.environ | self.variables, capture_output=True, text=True, timeout=LIMIT_SECONDS, check=False)
        assert done.returncode == 0, f"{words}: {done.stdout}{done.stderr}"

    def admin(self, words: str, realm: str | None = None) -> None:
        self.run("kadmin.local", "-r", realm or self.realms[0], *words.split())

    def add(self, name: str, key_type: str = TYPES[1], options: str = "") -> Path:
        """Creates a principal that needs preauthentication, and returns a keytab that has only a key of this type."""
        realm = name.partition("@")[2] or None
        keytab = self.folder / f"{name.replace('/', '_')}.keytab"
        self.admin(f"addprinc -randkey +requires_preauth {options} {name}", realm)
        self.admin(f"ktadd -k {keytab} -e {key_type}:normal {name}", realm)
        self.admin(f"setstr {name} session_enctypes {key_type}", realm)
        return keytab

    def kinit(self, name: str, keytab: Path, *options: str) -> None:
        self.run("kinit", *options, "-k", "-t", str(keytab), name)


def login_module(name: str, keytab: Path) -> str:
    return f'com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true keyTab="{keytab}" principal="{name}";'
