"""Logs in by Kerberos, with MIT's KDC: real clients, bad tickets, a cluster whose tickets expire, and Apache Kafka as the server.

usage: conformance/kerberos/run BINARY [--kafka VERSION] [--cpu]

It needs Java, Go, and Debian's krb5-kdc, krb5-admin-server, krb5-user, kcat, libsasl2-modules-gssapi-mit and libkrb5-dev.
--kafka adds `ottla mirror` from a Kafka that has only GSSAPI. With it, --cpu measures a login on both, and checks nothing else.
"""

import argparse
import contextlib
import os
import shutil
import socket
import struct
import subprocess
import sys
import tempfile
import time
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parents[1] / "harness" / "python"))

import gssapi
from harness.commands import COORDINATORS, QUIET, SMALL, attempt, cluster, ottla
from harness.kdc import TYPES, KdcNode, login_module
from kafka import KafkaConsumer

from harness import (
    LIMIT_SECONDS,
    KafkaNode,
    Node,
    free_addresses,
    kafka_jars,
    raw,
    until,
    voter_settings,
)

REALM, OTHER_REALM = "A.TEST", "B.TEST"
CLOCK_SKEW_SECONDS = 4
AUTHENTICATION_FAILED = 58
CLOSED = "closed"


def local(address):
    """A service's principal has the name of its host."""
    return address.replace("127.0.0.1", "localhost")


def client_file(path, **settings):
    settings = {"security_protocol": "SASL_PLAINTEXT", "sasl_mechanism": "GSSAPI", "sasl_kerberos_service_name": "kafka"} | settings
    path.write_text("".join(f"{key.replace('_', '.')}={value}\n" for key, value in settings.items()))
    return path


def run_java(count, files):
    jars = kafka_jars("server", "4.4.0")
    line = ["java", "-XX:TieredStopAtLevel=1", f"-Djava.security.krb5.conf={os.environ['KRB5_CONFIG']}", "-cp", f"{jars}/*", HERE / "Logins.java", str(count), *files]
    return subprocess.check_output(line, text=True, timeout=10 * LIMIT_SECONDS).splitlines()


def check_clients(folder, kdc):
    """Each type has its own listeners, and a user who may see only the topic with that user's name."""
    ottla(f"cert dev {folder}/tls")
    ca = f"{folder}/tls/ca.pem"
    listeners = {f"L{index}{tls}": (index, protocol) for index in range(len(TYPES)) for tls, protocol in (("", "SASL_PLAINTEXT"), ("S", "SASL_SSL"))}
    addresses = dict(zip(["PLAINTEXT", *listeners], free_addresses(1 + len(listeners)), strict=True))
    services = [login_module(f"kafka{index}/localhost", kdc.add(f"kafka{index}/localhost", name)) for index, name in enumerate(TYPES)]
    users = [kdc.add(f"user{index}/office", name) for index, name in enumerate(TYPES)]
    settings = QUIET | {
        "listeners": ",".join(f"{name}://{address}" for name, address in addresses.items()),
        "advertised.listeners": ",".join(f"{name}://{local(address)}" for name, address in addresses.items()),
        "listener.security.protocol.map": ",".join(["PLAINTEXT:PLAINTEXT", *(f"{name}:{protocol}" for name, (_, protocol) in listeners.items())]),
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": folder / "tls/server.pem",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS",
        **{f"listener.name.{name.lower()}.gssapi.sasl.jaas.config": services[index] for name, (index, _) in listeners.items()},
    }
    with Node(folder / "clients", settings).start():
        for index in range(len(TYPES)):
            ottla(f"produce user{index} -b {addresses['PLAINTEXT']}", "a record\n")
            ottla(f"acl allow User:user{index} --topic user{index} --operation read --operation write -b {addresses['PLAINTEXT']}")
        files = []
        for name, (index, protocol) in listeners.items():
            address, user, service = local(addresses[name]), f"user{index}", f"kafka{index}"
            own = {"security_protocol": protocol, "sasl_kerberos_service_name": service, "bootstrap_servers": address}
            own |= {"ssl_truststore_type": "PEM", "ssl_truststore_location": ca} if protocol == "SASL_SSL" else {}
            files.append(client_file(folder / name, sasl_jaas_config=login_module(f"{user}/office", users[index]), **own))
            kdc.kinit(f"{user}/office", users[index])
            for file in (files[-1], client_file(folder / "by-kinit", **own)):
                assert ottla(f"consume {user} --from-beginning --exit -b {address} --command-config {file}") == "a record\n"
            options = [f"security.protocol={protocol}", f"sasl.kerberos.service.name={service}", "sasl.kerberos.min.time.before.relogin=0", f"ssl.ca.location={ca}"]
            line = ["kcat", "-Ceq", "-b", address, "-t", user, "-X", "fetch.wait.max.ms=10", *(word for option in options for word in ("-X", option))]
            assert subprocess.check_output(line, timeout=LIMIT_SECONDS) == b"a record\n"
            options = {"security_protocol": protocol, "sasl_mechanism": "GSSAPI", "sasl_kerberos_service_name": service, "ssl_cafile": ca}
            with contextlib.closing(KafkaConsumer(bootstrap_servers=address, **options)) as consumer:
                assert consumer.topics() == {user}
        assert run_java(1, files) == [f"user{index}" for index, _ in listeners.values()]
        # These clients come last, because they add records. Their library asks for keys with SHA-2 only if its file names them.
        types = "".join(f"default_{request}_enctypes = {' '.join(TYPES)}\n" for request in ("tkt", "tgs"))
        (folder / "go.conf").write_text(Path(os.environ["KRB5_CONFIG"]).read_text().replace("[realms]", f"{types}[realms]"))
        variables = os.environ | {"KRB5_CONFIG": str(folder / "go.conf")}
        for name, (index, protocol) in listeners.items():
            line = [HERE / "go/logins", f"-broker={local(addresses[name])}", f"-service=kafka{index}", f"-topic=user{index}"]
            line += [f"-user=user{index}/office", f"-realm={REALM}", f"-keytab={users[index]}", f"-ca={ca if protocol == 'SASL_SSL' else ''}"]
            for client in ("sarama", "franz-go"):
                assert subprocess.check_output([*line, client], env=variables, text=True, timeout=LIMIT_SECONDS) == f"{client}\n"
    print(f"Java, kcat, kafka-python, sarama, franz-go and Ottla log in with {len(TYPES)} types of keys, with and without TLS")


def new_context(service="kafka/localhost", is_mutual=True):
    flags = gssapi.RequirementFlag.mutual_authentication if is_mutual else gssapi.RequirementFlag.integrity
    return gssapi.SecurityContext(name=gssapi.Name(service, gssapi.NameType.kerberos_principal), flags=flags, usage="initiate")


def log_in(address, context, token=None, is_bare=False, is_sealed=False):
    """Returns the error code, or CLOSED. With `is_bare`, the tokens have no header."""
    with socket.create_connection(("127.0.0.1", int(address.split(":")[1])), LIMIT_SECONDS) as connection:
        assert raw.call(connection, 17, int(not is_bare), raw.string("GSSAPI"))[:2] == b"\0\0"

        def send(token, has_answer=True):
            counted = struct.pack(">i", len(token)) + token
            if is_bare:
                connection.sendall(counted)
                return 0, has_answer and raw.read_exactly(connection, int.from_bytes(raw.read_exactly(connection, 4)))
            answer = raw.call(connection, 36, 0, counted)
            code, length = struct.unpack_from(">hh", answer)
            return code, answer[8 + max(length, 0) :]

        try:
            code, answer = send(token or context.step())
            if code == 0 and not context.complete:
                code, answer = send(context.step(answer) or b"")
            if code == 0:
                assert context.unwrap(answer).message[0] & 1
                code, _ = send(context.wrap(b"\1\0\0\0anybody", is_sealed).message, has_answer=False)
            assert code or raw.call(connection, 18, 0, b"")[:2] == b"\0\0"
            return code
        except raw.Closed:
            return CLOSED


def check_tickets(folder, kdc, service_keytab, ann):
    address, key = free_addresses(1)[0], "listener.name.sasl_plaintext.gssapi.sasl.jaas.config"
    settings = QUIET | {"listeners": f"SASL_PLAINTEXT://{address}", "advertised.listeners": f"SASL_PLAINTEXT://{local(address)}"}
    settings |= {"security.inter.broker.protocol": "SASL_PLAINTEXT", key: login_module("kafka/localhost", service_keytab)}
    for wrong, fault in [({key: login_module("kafka/other", service_keytab)}, "it has keys for kafka/localhost@A.TEST"), ({"sasl.kerberos.principal.to.local.rules": "RULE:[1"}, "write DEFAULT or RULE")]:
        (folder / "wrong.properties").write_text("".join(f"{key}={value}\n" for key, value in (settings | wrong).items()))
        done = attempt(f"config check -c {folder}/wrong.properties")
        assert done.returncode and fault in done.stdout + done.stderr, done
    (folder / "strict.conf").write_text(f"[libdefaults]\nclockskew = {CLOCK_SKEW_SECONDS}\ninclude {os.environ['KRB5_CONFIG']}\n")
    with Node(folder / "tickets", settings, variables={"KRB5_CONFIG": str(folder / "strict.conf")}).start() as node:

        def refuses(reason, context, token=None, code=AUTHENTICATION_FAILED):
            since = len(node.log)
            assert log_in(address, context, token) == code, reason
            assert node.line(reason, since), reason

        kdc.kinit("ann", ann)
        repeated, stale = new_context(), new_context()
        stale_token = stale.step()
        assert [log_in(address, new_context(is_mutual=mutual), is_bare=bare, is_sealed=bare) for mutual in (True, False) for bare in (True, False)] == [0] * 4
        token = repeated.step()
        assert log_in(address, repeated, token) == 0
        refuses("sent a second time", repeated, token, CLOSED)
        kdc.kinit("ann", ann)
        for at, reason in [(200, "no key of the keytab opens"), (-20, "authenticator is not of that ticket"), (1, "no Kerberos ticket")]:
            token = bytearray(new_context().step())
            token[at] ^= 1
            refuses(reason, new_context(), bytes(token))
        kdc.add("http/localhost")
        refuses("the ticket is for http/localhost@A.TEST", new_context("http/localhost"))

        for realm in (REALM, OTHER_REALM):
            kdc.admin(f"addprinc -pw trust +requires_preauth krbtgt/{REALM}@{OTHER_REALM}", realm)
        bob = f"bob@{OTHER_REALM}"
        stranger = client_file(folder / "bob", sasl_jaas_config=login_module(bob, keytab := kdc.add(bob)))
        kdc.kinit(bob, keytab)
        refuses(f"no rule maps {bob}", new_context(f"kafka/localhost@{REALM}"))
        assert f"as {bob} to kafka/localhost@{REALM}" in ottla(f"topic list -b {local(address)} --command-config {stranger}", code=4)
        own = client_file(folder / "ann", sasl_jaas_config=login_module("ann", ann))
        rules = "listener.name.sasl_plaintext.sasl.kerberos.principal.to.local.rules=RULE:[1:$1@$0](.*[.]TEST)s/@.*//"
        lockout = rules.replace(".*[.]TEST", "bob@.*")
        assert "nodes log in to each other here" in ottla(f"config set --broker 1 {lockout} -b {local(address)} --command-config {own}", code=1)
        renaming = rules.partition("=")[0] + "=RULE:[2:$1_$2],DEFAULT"
        assert "would make them User:kafka_localhost" in ottla(f"config set --broker 1 {renaming} -b {local(address)} --command-config {own}", code=1)
        ottla(f"config set --broker 1 {rules},DEFAULT -b {local(address)} --command-config {own}")
        until("the new rule admits the other realm", lambda: attempt(f"topic list -b {local(address)} --command-config {stranger}").returncode == 0)

        # The next ticket has the new key at once. An old ticket stays valid, also while the KDC is away.
        kdc.kinit("ann", ann)
        assert log_in(address, new_context()) == 0
        kdc.admin(f"ktadd -k {service_keytab} -e {TYPES[1]}:normal kafka/localhost")
        ottla(f"topic list -b {local(address)} --command-config {own}")
        kdc.kill()
        assert log_in(address, new_context()) == 0
        ottla(f"topic list -b {local(address)} --command-config {client_file(folder / 'by-kinit')}")
        assert "no KDC of A.TEST answers" in ottla(f"topic list -b {local(address)} --command-config {own} --timeout 1", code=3)
        kdc.start()
        cache = Path(os.environ["KRB5CCNAME"].removeprefix("FILE:"))
        tickets_of_old_key = cache.read_bytes()

        def has_expired():
            since = len(node.log)
            return log_in(address, new_context()) == AUTHENTICATION_FAILED and node.line("has expired . s ago", since)

        kdc.kinit("ann", ann, "-l", "2s")
        assert log_in(address, new_context()) == 0
        # MIT's client would not send an expired ticket, so its cache gets later times than the ticket has.
        now = int(time.time())
        for second in range(now, now + 4):
            cache.write_bytes(cache.read_bytes().replace(second.to_bytes(4) + bytes(4), (now + 600).to_bytes(4) + bytes(4)))
        until("a ticket expires", has_expired)
        refuses("s behind this node's", stale, stale_token)

        cache.write_bytes(tickets_of_old_key)
        assert log_in(address, new_context()) == 0
        kdc.admin(f"ktremove -k {service_keytab} kafka/localhost old")
        until("the node reads the keytab again", lambda: log_in(address, new_context()) == AUTHENTICATION_FAILED)
        refuses("no key of the keytab opens", new_context())
        ottla(f"topic list -b {local(address)} --command-config {own}")
    print("tickets that are altered, expired, repeated, for a removed key, or for another service or realm are refused")


def check_cluster(folder, kdc, ann):
    """The nodes' tickets last 3 s and their sessions 1 s. Their key changes in the middle."""
    keytab = kdc.add("node/localhost", options="-maxlife 3sec")
    settings = SMALL | {
        "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
        "inter.broker.listener.name": "PLAINTEXT",
        "sasl.kerberos.service.name": "node",
        "connections.max.reauth.ms": 1000,
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:node;User:ann",
    }
    (folder / "jaas.conf").write_text(f"KafkaServer {{\n{login_module('node/localhost', keytab)}\n}};\n")

    def adapt(node):
        node.settings |= {key: local(node.settings[key]) for key in ("listeners", "controller.quorum.voters")}
        node.variables["KAFKA_OPTS"] = f"-Djava.security.auth.login.config={folder}/jaas.conf"

    with cluster(folder / "cluster", settings, adapt) as (nodes, brokers):
        own = client_file(folder / "ann", sasl_kerberos_service_name="node", sasl_jaas_config=login_module("ann", ann))
        flags = f"-b {local(brokers)} --command-config {own}"
        ottla(f"topic create load -p 3 {flags}")
        first_line, sent, began = len(kdc.log), [], time.monotonic()

        def tickets_of_nodes():
            return sum("TGS_REQ" in line and "ISSUE" in line and f"node/localhost@{REALM} for node/" in line for line in kdc.log[first_line:])

        for tickets in (9, 18):
            while tickets_of_nodes() < tickets:
                assert time.monotonic() - began < LIMIT_SECONDS, "the nodes get no new tickets"
                sent += (lines := [f"{len(sent) + index}\n" for index in range(100)])
                ottla(f"produce load {flags}", "".join(lines))
            kdc.admin(f"ktadd -k {keytab} -e {TYPES[1]}:normal node/localhost")
        check_late_keytab(folder, kdc, local(brokers))
        check_stored_settings(nodes, kdc, keytab, own, flags)
        check_hanging_kdc(folder, flags)
        check_other_kinit(folder, kdc, local(brokers), ann)
        assert sorted(ottla(f"consume load --from-beginning --exit {flags}").splitlines(keepends=True)) == sorted(sent)
        ottla(f"cluster health {flags}")
        complaints = [line for node in nodes for line in node.log if "left the in-sync" in line or "ERROR" in line]
        assert not complaints, complaints
    print(f"three nodes take {len(sent)} records in {time.monotonic() - began:.0f} s, with tickets of 3 s and a new key")


def check_stored_settings(nodes, kdc, keytab, own, flags):
    """A controller stores rules without asking the node. The node must not use them if they rename the nodes."""
    controllers = ",".join(voter.partition("@")[2] for voter in nodes[0].settings["controller.quorum.voters"].split(","))
    key = "sasl.kerberos.principal.to.local.rules"
    ottla(f"kafka-configs --bootstrap-controller {controllers} --command-config {own} --alter --entity-type brokers --entity-name 1 --add-config {key}=[RULE:[2:$1_$2],DEFAULT]")
    assert nodes[0].line("settings cannot be used: .* would make them User:node_localhost")
    ottla(f"config unset --broker 1 {key} {flags}")
    assert "to the service node, and not" in ottla(f"config set --broker 1 sasl.kerberos.service.name=mistyped {flags}", code=1)
    copy = shutil.copy(keytab, keytab.with_suffix(".copy"))
    moved = f"listener.name.controller.gssapi.sasl.jaas.config={login_module('node/localhost', copy)}"
    done = subprocess.run([os.environ["OTTLA"], "config", "set", moved, *f"--broker 1 {flags}".split()], capture_output=True, text=True, timeout=LIMIT_SECONDS, check=False)
    assert done.returncode == 1 and f"and not as node/localhost with {copy}" in done.stderr, done
    # While a stored service name is refused, stored rules that are valid go on.
    alter = f"kafka-configs --bootstrap-controller {controllers} --command-config {own} --alter --entity-type brokers --entity-name 1"
    since = len(nodes[0].log)
    ottla(f"{alter} --add-config sasl.kerberos.service.name=mistyped,{key}=[RULE:[1:$1@$0](guest@.*)s/@.*//,DEFAULT]")
    assert nodes[0].line("settings cannot be used: .* to the service mistyped", since)
    kdc.kinit(f"guest@{OTHER_REALM}", kdc.add(f"guest@{OTHER_REALM}"))
    first_broker = flags.split()[1].split(",")[0]
    assert log_in(first_broker, new_context(f"node/localhost@{REALM}")) == 0
    ottla(f"{alter} --delete-config sasl.kerberos.service.name,{key}")


def check_hanging_kdc(folder, flags):
    """The time that the first KDC wastes must not count against the brokers."""
    (folder / "more" / "old").mkdir(parents=True)
    (folder / "more" / "link").symlink_to("old")
    with socket.create_server(("127.0.0.1", 0)) as hanging:
        realms = f"[realms]\n{REALM} = {{\nkdc = 127.0.0.1:{hanging.getsockname()[1]}\n}}\n"
        (folder / "two.conf").write_text(f"includedir {folder}/more\n{realms}include {os.environ['KRB5_CONFIG']}\n")
        (folder / "one.conf").write_text(f"[libdefaults]\ndefault_realm = {REALM}\n{realms}")
        done = attempt(f"cluster health {flags}", KRB5_CONFIG=str(folder / "two.conf"))
        assert done.returncode == 0, done
        done = attempt(f"cluster health {flags.replace('localhost', '127.0.0.1', 1)}", KRB5_CONFIG=str(folder / "one.conf"))
        assert done.returncode == 3 and "no KDC" in done.stderr and "still starting" not in done.stderr, done


def check_other_kinit(folder, kdc, brokers, ann):
    """A `kinit` for a user without rights must not change the user of a running command. Its sessions last 1 s."""
    flags = f"-b {brokers} --command-config {client_file(folder / 'by-kinit', sasl_kerberos_service_name='node')}"
    kdc.kinit("ann", ann)
    ottla(f"produce same {flags}", "first\n")
    line = [os.environ["OTTLA"], *f"consume same --from-beginning -n 2 {flags}".split()]
    with subprocess.Popen(["timeout", str(LIMIT_SECONDS), *line], stdout=subprocess.PIPE, text=True) as consumer:
        assert consumer.stdout.readline() == "first\n"
        kdc.kinit("eve", kdc.add("eve"))
        since = len(kdc.log)
        until("the command gets two more tickets", lambda: sum(f"ann@{REALM} for node/" in line for line in kdc.log[since:]) > 1)
        ottla(f"produce same -b {brokers} --command-config {folder}/ann", "second\n")
        assert consumer.stdout.read() == "second\n"


def check_ticket_cache(folder, kdc):
    """The file of `kinit` may have a ticket for a key that the broker no longer has, and be newer than a keytab."""
    keytab, outdated = kdc.add("fresh/localhost"), kdc.add("carl")
    address = free_addresses(1)[0]
    settings = {"listeners": f"SASL_PLAINTEXT://{local(address)}", "security.inter.broker.protocol": "SASL_PLAINTEXT", "sasl.jaas.config": login_module("fresh/localhost", keytab)}
    kdc.admin(f"ktadd -k {folder}/carl.keytab -e {TYPES[1]}:normal carl")
    kdc.kinit("carl", folder / "carl.keytab")
    kdc.run("kvno", "fresh/localhost")
    keytab.unlink()
    kdc.admin(f"ktadd -k {keytab} -e {TYPES[1]}:normal fresh/localhost")
    both = login_module("carl", outdated).replace("required", "required useTicketCache=true")
    with Node(folder / "cache", QUIET | settings).start():
        for more in ({}, {"sasl_jaas_config": both}):
            ottla(f"topic list -b {local(address)} --command-config {client_file(folder / 'carl', sasl_kerberos_service_name='fresh', **more)}")
    print("a stale ticket is replaced, and kinit comes before a keytab")


def check_late_keytab(folder, kdc, brokers):
    """The key of a running consumer changes at the KDC. It must wait for its keytab, and not lock its principal meanwhile."""
    keytab, newer = kdc.add("ann/late", options="-maxlife 2sec"), folder / "newer.keytab"
    own = client_file(folder / "late", sasl_kerberos_service_name="node", sasl_jaas_config=login_module("ann/late", keytab))
    flags = f"-b {brokers} --command-config {own}"
    ottla(f"produce late {flags}", "first\n")
    line = [os.environ["OTTLA"], *f"consume late -g late --from-beginning -n 2 {flags}".split()]
    with subprocess.Popen(["timeout", str(LIMIT_SECONDS), *line], stdout=subprocess.PIPE, text=True) as consumer:
        assert consumer.stdout.readline() == "first\n"
        kdc.admin(f"ktadd -k {newer} -e {TYPES[1]}:normal ann/late")
        assert kdc.line("PREAUTH_FAILED: ann/late")
        since = len(kdc.log)
        until("the nodes' tickets expire twice", lambda: sum("AS_REQ" in line and "ISSUE" in line for line in kdc.log[since:]) > 12)
        newer.replace(keytab)
        ottla(f"produce late {flags}", "second\n")
        assert consumer.stdout.read() == "second\n"
    assert sum("PREAUTH_FAILED: ann/late" in line for line in kdc.log) == 1


@contextlib.contextmanager
def single_node(folder, keytab, kafka_version=None, session_ms=0):
    """Its only listener for clients has only GSSAPI."""
    address, controller = free_addresses(2)
    settings = voter_settings(0, [local(address)], [controller]) | SMALL | {f"{topic}.replication.factor": 1 for topic in COORDINATORS}
    settings |= {"listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT", "inter.broker.listener.name": "PLAINTEXT"}
    settings |= {"sasl.kerberos.service.name": "kafka", "listener.name.plaintext.gssapi.sasl.jaas.config": login_module(f"kafka/localhost@{REALM}", keytab)}
    settings |= {"connections.max.reauth.ms": session_ms}
    variables = {"JAVA_TOOL_OPTIONS": f"-Djava.security.krb5.conf={os.environ['KRB5_CONFIG']}"}
    node = KafkaNode(folder, settings, binary=kafka_jars("server", kafka_version), variables=variables) if kafka_version else Node(folder, settings | QUIET)
    with node.launch():
        until("the node answers", lambda: attempt(f"topic list -b {local(address)} --command-config {folder.parent}/ann").returncode == 0)
        yield node, local(address)


def check_reauthentication(folder, kdc, address):
    """A queue's worker logs in again on its connection. If it has found no KDC in the middle of that, Kafka takes no second handshake there."""
    own = client_file(folder / "worker", sasl_jaas_config=login_module("worker", kdc.add("worker", options="-maxlife 3sec")))
    flags = f"-b {address} --command-config {folder}/ann"
    ottla(f"produce jobs {flags}", "first\n")
    line = [os.environ["OTTLA"], *f"queue work jobs -b {address} --command-config {own} -- sh -c".split(), "cat; echo"]
    with subprocess.Popen(["timeout", str(2 * LIMIT_SECONDS), *line], stdout=subprocess.PIPE, text=True) as worker:
        jobs = filter(None, map(str.strip, worker.stdout))
        assert next(jobs, None) == "first"
        kdc.kill()
        with socket.create_server(("127.0.0.1", kdc.port)) as hanging_up:
            hanging_up.settimeout(LIMIT_SECONDS)
            for _ in range(4):
                hanging_up.accept()[0].close()
        kdc.start()
        ottla(f"produce jobs {flags}", "second\n")
        assert "second" in jobs
        worker.terminate()


def check_mirror(folder, kdc, keytab, version):
    with single_node(folder / "kafka", keytab, version, session_ms=3000) as (_, source), Node(folder / "target", QUIET).start() as target:
        ottla(f"produce orders -b {source} --command-config {folder}/ann", "one\ntwo\n")
        ottla(f"mirror orders --from {source} --from-config {folder}/ann --to {target.address} --exit")
        assert ottla(f"consume orders --from-beginning --exit -b {target.address}") == "one\ntwo\n"
        check_reauthentication(folder, kdc, source)
    print(f"the mirror reads from Kafka {version}, which has only GSSAPI")


def measure_logins(folder, keytab, version):
    """A login includes the connection, and one request after it. The first round warms the JVM up."""
    logins = 5000
    for name, kafka_version in (("Ottla", None), (f"Kafka {version}", version)):
        with single_node(folder / f"cpu-{kafka_version}", keytab, kafka_version) as (node, address):

            def cpu_seconds(pid=node.pid):
                return sum(map(int, Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:13])) / os.sysconf("SC_CLK_TCK")

            rounds = []
            for _ in range(4):
                before = cpu_seconds()
                assert not any(log_in(address, new_context()) for _ in range(logins))
                rounds.append(f"{(cpu_seconds() - before) / logins * 1e6:.0f}")
            print(f"{name}: {', '.join(rounds)} microseconds of CPU for a login, in rounds of {logins}")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("--kafka")
    parser.add_argument("--cpu", action="store_true")
    flags = parser.parse_args()
    os.environ["OTTLA"] = os.path.abspath(flags.binary)
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        try:
            with KdcNode(folder / "kdc", [REALM, OTHER_REALM]).start() as kdc:
                service_keytab, ann = kdc.add("kafka/localhost"), kdc.add("ann")
                client_file(folder / "ann", sasl_jaas_config=login_module("ann", ann))
                if flags.cpu:
                    kdc.kinit("ann", ann)
                    return measure_logins(folder, service_keytab, flags.kafka)
                if flags.kafka:
                    check_mirror(folder, kdc, service_keytab, flags.kafka)
                check_clients(folder, kdc)
                check_tickets(folder, kdc, service_keytab, ann)
                check_ticket_cache(folder, kdc)
                check_cluster(folder, kdc, ann)
        except BaseException:
            for log in folder.glob("**/node.log"):
                print(f"--- {log.parent.relative_to(folder)}\n{log.read_text(errors='replace')[-2000:]}", file=sys.stderr)
            raise


if __name__ == "__main__":
    main()
