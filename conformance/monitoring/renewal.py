#!/usr/bin/env python3
"""Gives three nodes with TLS and SCRAM a new CA and new certificates while a producer writes."""
import ssl
import subprocess

from confluent_kafka import Producer
from nodes import LIMIT, Nodes, binary, until

with Nodes() as nodes:
    nodes.start(3, secured=True)
    old, new = nodes.folder, nodes.folder / "new"
    subprocess.run([binary(), "cert", "dev", new], check=True, capture_output=True, timeout=LIMIT)
    (new / "both.pem").write_text((old / "ca.pem").read_text() + (new / "ca.pem").read_text())
    (new / "both.pem").replace(old / "ca.pem")
    nodes.ottla("topic create t --partitions 3 --replication-factor 3")
    producer = Producer({**nodes.client, "enable.idempotence": True})
    errors: list[object] = []

    def produce() -> None:
        for number in range(len(errors), len(errors) + 300):
            producer.produce("t", str(number), partition=number % 3, on_delivery=lambda error, _: errors.append(error))
        assert producer.flush(LIMIT) == 0

    def is_renewed() -> bool:
        produce()
        ports = (int(address.split(":")[1]) for address in nodes.brokers)
        return all(ssl.get_server_certificate(("127.0.0.1", port), ca_certs=str(new / "ca.pem")) for port in ports)

    produce()
    (new / "server.pem").replace(old / "server.pem")
    until("all nodes show the new certificate", is_renewed)
    # The other nodes then open new connections to each other.
    nodes.nodes[0].kill()
    produce()
    assert not any(errors), errors
    stored = sorted(map(int, nodes.ottla("consume t --exit").split()))
    assert stored == list(range(len(errors))), f"{len(stored)} of {len(errors)} records"
    print(f"ok three nodes renew their certificates, and keep all {len(stored)} records")
