"""Each client writes a large record and reads it back, by each way in, and reports each refusal by its own error.

A client's program reads a list of cases as JSON, runs them side by side, and prints `TOPIC OUTCOME` for each. It writes `value`, waits
`pauseMs`, writes it again, and reads the second record. Only the right user may use the topic.
"""

import concurrent.futures
import json
import subprocess
import sys
import time
from typing import Any

from . import report
from .issuer import CLIENT_SECRET
from .node import (
    CLIENTS,
    HERE,
    JAVA,
    LIMIT_SECONDS,
    LISTENERS,
    OTTLA,
    PASSWORD,
    SESSION_MS,
    Node,
    execute,
    jaas,
    login,
)

Case = dict[str, Any]
# Longer than many TLS records.
VALUE = ",".join(map(str, range(30000)))
WAYS = {
    "tls": ("TLS", ""),
    "mtls": ("MUTUAL", ""),
    "plain": ("LOGIN", "PLAIN"),
    "scram-256": ("SECURE", "SCRAM-SHA-256"),
    "scram-512": ("LOGIN", "SCRAM-SHA-512"),
    "oauth": ("SECURE", "OAUTHBEARER"),
    "reauth-scram": ("SHORT", "SCRAM-SHA-256"),
    "reauth-oauth": ("SHORT", "OAUTHBEARER"),
    "bad-plain": ("LOGIN", "PLAIN"),
    "bad-scram": ("SECURE", "SCRAM-SHA-512"),
    "bad-oauth": ("LOGIN", "OAUTHBEARER"),
    "bad-ca": ("TLS", ""),
    "bad-mtls": ("MUTUAL", ""),
}
# The errors for a refused login, for a broker whose CA is not trusted, and for a missing certificate.
ERRORS = {
    "kafkajs": ("KafkaJSSASLAuthenticationError", "certificate", "certificate required"),
    "java": ("SaslAuthenticationException", "SslAuthenticationException", "SslAuthenticationException"),
    "librdkafka": ("_AUTHENTICATION", "_SSL", "certificate required"),
    "kcat": ("SASL authentication error", "certificate verify failed", "certificate required"),
    "franz-go": ("SASL_AUTHENTICATION_FAILED", "unknown authority", "certificate required"),
    "kafka-python": ("SaslAuthenticationFailedError", "CERTIFICATE_VERIFY_FAILED", "CERTIFICATE_REQUIRED"),
    "ottla": ("SASL_AUTHENTICATION_FAILED", "not from a trusted CA", "wants a certificate"),
}


def run(node: Node) -> None:
    (node.folder / "second-ca.pem").write_bytes(node.second_ca.certificates())
    report.equal(
        "anonymous clients get their topics", node.ottla("acl allow ANONYMOUS --prefixed --topic tls- --group tls- --operation all")[0], 0
    )
    cases = {client: [new_case(node, client, way) for way in WAYS] for client in CLIENTS}
    topics = [case["topic"] for own in cases.values() for case in own if not case["isBad"]]
    report.equal("the topics are created", {node.ottla(f"topic create {topic}")[0] for topic in topics}, {0})
    with concurrent.futures.ThreadPoolExecutor(3) as pool:
        for client, text in zip(CLIENTS, pool.map(lambda client: outcomes(node, client, cases[client]), CLIENTS), strict=True):
            for way, case in zip(WAYS, cases[client], strict=True):
                line = next((line for line in text.splitlines() if line.startswith(case["topic"] + " ")), f"no outcome: {text}")
                report.contains(
                    f"{client}: {way}",
                    line,
                    ERRORS[client][{"bad-ca": 1, "bad-mtls": 2}.get(way, 0)] if case["isBad"] else f"{case['topic']} read back",
                )
                # The two others open a new connection instead.
                if case["pauseMs"] and client not in ("kcat", "ottla"):
                    renewal = node.line(f'session renewed user="{client}" mechanism="{case["mechanism"]}"')
                    report.contains(f"{client}: {way} keeps the connection", renewal, f"session_ms={SESSION_MS}")


def new_case(node: Node, client: str, way: str) -> Case:
    listener, mechanism = WAYS[way]
    is_bad = way.startswith("bad")
    # Debian's kcat has no other tokens than unsecured ones.
    if client == "kcat" and mechanism == "OAUTHBEARER" and not is_bad:
        listener = "UNSIGNED"
    ca_file = f"{node.folder}/second-ca.pem" if way == "bad-ca" else node.ca_file
    case: Case = {
        "topic": f"{way}-{client}",
        "broker": node.addresses[listener],
        "protocol": LISTENERS[listener],
        "ca": ca_file if "SSL" in LISTENERS[listener] else "",
        "certificate": f"{node.folder}/client.pem" if way == "mtls" else "",
        "mechanism": mechanism,
        "user": client,
        "password": "wrong canary" if is_bad else PASSWORD,
        "token": node.issuer.token(sub=client, aud="strangers") if is_bad else node.issuer.token(sub=client),
        "pauseMs": SESSION_MS + 200 if way.startswith("reauth") else 0,
        "isBad": is_bad,
        "value": VALUE,
    }
    return case | {"java": java_settings(node, case), "librdkafka": librdkafka_settings(case)}


def java_settings(node: Node, case: Case) -> dict[str, str]:
    settings = login(case["user"], case["mechanism"], case["password"]) if case["mechanism"] else {}
    if case["mechanism"] == "OAUTHBEARER":
        file = node.folder / case["topic"]
        file.write_text(case["token"] + "\n")
        options = {
            "clientId": case["user"],
            "clientSecret": CLIENT_SECRET,
            "extension_topic": case["topic"],
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": node.ca_file,
        }
        settings |= {
            "sasl.jaas.config": jaas("OAUTHBEARER", options),
            "sasl.oauthbearer.token.endpoint.url": file.as_uri() if case["isBad"] else f"{node.issuer.https}/token",
            "sasl.login.callback.handler.class": "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler",
        }
    for store, path in ("truststore", case["ca"]), ("keystore", case["certificate"]):
        if path:
            settings |= {f"ssl.{store}.type": "PEM", f"ssl.{store}.location": path}
    return settings | {"security.protocol": case["protocol"], "bootstrap.servers": case["broker"]}


def librdkafka_settings(case: Case) -> dict[str, str]:
    names = {
        "bootstrap.servers": "broker",
        "security.protocol": "protocol",
        "ssl.ca.location": "ca",
        "ssl.certificate.location": "certificate",
        "ssl.key.location": "certificate",
        "sasl.mechanism": "mechanism",
    }
    if case["mechanism"] not in ("", "OAUTHBEARER"):
        names |= {"sasl.username": "user", "sasl.password": "password"}
    return {key: case[name] for key, name in names.items() if case[name]}


def outcomes(node: Node, client: str, cases: list[Case]) -> str:
    if client in ("kcat", "ottla"):
        with concurrent.futures.ThreadPoolExecutor(len(cases)) as pool:
            return "\n".join(pool.map(lambda case: f"{case['topic']} {by_commands(node, client, case)}", cases))
    urls = ",".join(filter(None, (case["java"].get("sasl.oauthbearer.token.endpoint.url") for case in cases)))
    programs = {
        "kafkajs": ["node", f"{HERE}/kafkajs/secured.js"],
        "java": [*JAVA, f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={urls}", f"{HERE}/java/Secured.java"],
        "franz-go": [f"{HERE}/franz-go/franz-go", "secured"],
    }
    return execute(programs.get(client, [sys.executable, f"{HERE}/python/secured.py", client]), json.dumps(cases))[1]


def by_commands(node: Node, client: str, case: Case) -> str:
    if client == "kcat":
        settings = case["librdkafka"]
        if case["mechanism"] == "OAUTHBEARER":
            settings |= {"enable.sasl.oauthbearer.unsecure.jwt": "true", "sasl.oauthbearer.config": "principal=kcat"}
        # Without -E, kcat ends when it loses its last connection.
        kcat = [
            "kcat",
            "-t",
            case["topic"],
            "-m60",
            *(f"-X{key}={value}" for key, value in settings.items()),
            *([] if case["isBad"] else ["-E"]),
        ]
        produce, consume = [*kcat, "-P"], [*kcat, "-C", "-o1", "-c1"]
    else:
        at = [case["topic"], "-b", case["broker"], "--command-config", node.write(case["topic"], case["java"])]
        produce, consume = [OTTLA, "produce", *at], [OTTLA, "consume", *at, "--from", "1", "-n1"]
    if case["isBad"]:
        return repr(execute(produce, "refused\n")[1])
    with subprocess.Popen(
        ["timeout", str(LIMIT_SECONDS), *produce], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    ) as producer:
        print(VALUE, file=producer.stdin, flush=True)
        time.sleep(case["pauseMs"] / 1000)
        text = producer.communicate(VALUE + "\n")[0]
    code, text = (producer.returncode, text) if producer.returncode else execute(consume)
    return "read back" if VALUE in text else f"exit code {code}: {text!r}"
