"""Makes certificates, right and wrong."""

import dataclasses
import datetime
import ipaddress
import pathlib
from collections.abc import Sequence
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
)

IS_CA = x509.BasicConstraints(ca=True, path_length=None)
LOOPBACK = x509.SubjectAlternativeName([x509.DNSName("localhost"), x509.IPAddress(ipaddress.ip_address("127.0.0.1"))])


@dataclasses.dataclass
class Identity:
    key: Any
    chain: list[x509.Certificate]

    def certificates(self) -> bytes:
        return b"".join(one.public_bytes(Encoding.PEM) for one in self.chain)

    def save(self, path: pathlib.Path) -> str:
        path.write_bytes(self.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()) + self.certificates())
        return str(path)


def issue(
    signer: Identity | None,
    name: str = "CN=ann",
    extensions: Sequence[x509.ExtensionType] = (LOOPBACK,),
    days: tuple[int, int] = (-1, 1),
    key: Any = None,
    digest: Any = None,
) -> Identity:
    """A certificate with critical extensions. Without a signer it signs itself. Its chain has no root."""
    key = key or ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name.from_rfc4514_string(name)
    first, last = (datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=day) for day in days)
    builder = x509.CertificateBuilder().subject_name(subject).issuer_name(signer.chain[0].subject if signer else subject)
    builder = builder.public_key(key.public_key()).serial_number(x509.random_serial_number()).not_valid_before(first).not_valid_after(last)
    for extension in extensions:
        builder = builder.add_extension(extension, critical=True)
    own = builder.sign(signer.key if signer else key, digest or hashes.SHA256())
    return Identity(key, [own, *(one for one in (signer.chain if signer else []) if one.issuer != one.subject)])
