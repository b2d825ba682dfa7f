"""The packages, installed in a temporary folder and used there."""

import gzip
import importlib.util
import os
import select
import shutil
import socket
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

from containers import WAIT_SECONDS, Skipped, expect, run, until

PACKAGING = Path(__file__).resolve().parent.parent
KAFKAJS = PACKAGING.parent / "conformance/kafkajs"
MAIN_JOB = """ottla topic create test-topic >&2
echo 'Hello Ottla user!' | ottla produce test-topic
ottla consume test-topic --exit"""
# An application's variable that would stop a broker.
HOSTILE = {"KAFKA_NUM_PARTITIONS": "many"}
NPM_SECONDS = 600
EXTEND = b"EXTEND_TIMEOUT_USEC=60000000"

IN_NODE = """
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { binary, start } from 'ottla'
const kafka = await start({ topics: { orders: 3 }, settings: { 'auto.create.topics.enable': false } })
execFileSync(binary, ['produce', 'orders', '-b', kafka.bootstrapServers], { input: 'one' })
process.stdout.write(execFileSync(binary, ['consume', 'orders', '--exit', '-b', kafka.bootstrapServers]))
await kafka.stop()
assert.match(kafka.log(), /stopped/)
await assert.rejects(start({ settings: { 'num.partitions': 'few' } }), /few/)
await assert.rejects(start({ topics: { 'no spaces': 1 } }), /no spaces/)
"""
IN_PYTHON = """
import concurrent.futures, json, subprocess, unittest, urllib.request, ottla
with concurrent.futures.ThreadPoolExecutor() as threads:
    started = threads.submit(ottla.Broker, {"auto.create.topics.enable": False}, {"orders": 3})
with started.result() as kafka:
    subprocess.run([ottla.BINARY, "produce", "orders", "-b", kafka.bootstrap_servers], input=b"one", check=True)
    subprocess.run([ottla.BINARY, "consume", "orders", "--exit", "-b", kafka.bootstrap_servers], check=True)
assert "stopped" in kafka.log()
unittest.TestCase().assertRaisesRegex(ottla.StartError, "few", ottla.Broker, {"num.partitions": "few"})
with ottla.Broker(topics={"a": 1}, http=True) as first, ottla.Broker(topics={"b": 1}, http=True) as second:
    for broker, topics in [(first, ["a"]), (second, ["b"])]:
        assert broker.http_url.startswith("http://127.0.0.1:"), broker.http_url
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        assert json.load(direct.open(f"{broker.http_url}/topics")) == topics
with unittest.TestCase().assertRaisesRegex(ottla.StartError, "no HTTP address"):
    ottla.Broker({"ottla.console.enable": False}, http=True)
"""


def the_debian_package_does_the_main_job_and_reports_to_systemd(scratch: Path) -> None:
    root = unpacked_debian_package(scratch)
    expect(b"partitions" in gzip.decompress((root / "usr/share/man/man1/ottla-topic-create.1.gz").read_bytes()), True)
    changes = gzip.decompress((root / "usr/share/doc/ottla/changelog.gz").read_bytes()).decode()
    version = run("dpkg-deb", "--field", next(scratch.glob("*.deb")), "Version").strip()
    expect(changes.split()[:2], ["ottla", f"({version})"])
    unit = (root / "usr/lib/systemd/system/ottla.service").read_text()
    command = [
        f"{root}{word}" if word[0] == "/" else word for word in unit.split("ExecStart=")[1].splitlines()[0].split()
    ]
    command += ["--data=data", "--listen=127.0.0.1:0", "--set=ottla.http.listen=off"]
    systemd = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    systemd.bind(f"{root}/notify")
    systemd.settimeout(WAIT_SECONDS)
    variables = {"NOTIFY_SOCKET": f"{root}/notify", "WATCHDOG_USEC": "1500000"}
    with systemd, (root / "log").open("w") as log:
        node = subprocess.Popen(command, cwd=root, env=variables, stdout=log, stderr=subprocess.DEVNULL)
        try:
            expect(systemd.recv(64), EXTEND)
            while (message := systemd.recv(64)) == EXTEND:
                pass
            expect([message, systemd.recv(64)], [b"READY=1", b"WATCHDOG=1"])
            use_commands(root, (root / "log").read_text().splitlines()[1].split()[1])
            # The socket holds about ten messages, and the node drops those that do not fit.
            while select.select([systemd], [], [], 0)[0]:
                expect(systemd.recv(64), b"WATCHDOG=1")
            node.terminate()
            while (message := systemd.recv(64)) == b"WATCHDOG=1":
                pass
            expect((message, node.wait(WAIT_SECONDS)), (b"STOPPING=1", 0))
        finally:
            node.kill()


def unpacked_debian_package(scratch: Path) -> Path:
    root = scratch / "debian"
    if not root.exists():
        run("dpkg-deb", "--extract", next(scratch.glob("*.deb")), root)
    return root


def use_commands(root: Path, address: str) -> None:
    def shell(script: str) -> str:
        variables = {"PATH": f"{root}/usr/bin:{root}/usr/lib/ottla/bin:/usr/bin:/bin", "OTTLA_BOOTSTRAP": address}
        return run("bash", "-c", script, cwd=root, env=variables)

    def completed(line: str) -> str:
        typed = f"COMP_WORDS=({line}); COMP_CWORD={len(line.split()) - 1}; COMP_TYPE=9"
        asked = f"_clap_complete_ottla ottla {line.split()[-1]}; echo ${{COMPREPLY[@]}}"
        return shell(f". usr/share/bash-completion/completions/ottla; {typed}; {asked}").strip()

    def answered(line: str) -> str:
        """The completion offers no names if the node takes longer than a second."""
        offers: list[str] = []
        until(f"names for `{line}`", lambda: offers.append(completed(line)) or offers[-1], pause=0.2)
        return offers[-1]

    expect(shell(MAIN_JOB), "Hello Ottla user!\n")
    expect(shell(f"kafka-topics.sh --list --bootstrap-server {address}"), "test-topic\n")
    shell("ottla consume test-topic -n 1 -g readers; ottla consume test-topic -n 1 -g 'read; exit'")
    expect(completed("ottla prod"), "produce")
    lines = [f"ottla consume -b {address.replace(':', ' : ')} te", "ottla group describe re"]
    expect([answered(line) for line in lines], ["test-topic", "readers"])


def the_npm_package_runs_a_broker(scratch: Path) -> None:
    folder = scratch / "node"
    run(
        "npm",
        "install",
        "--offline",
        "--no-audit",
        "--cache",
        folder / "cache",
        "--prefix",
        folder,
        next(scratch.glob("*.tgz")),
    )
    use_in(folder, "node", "--input-type=module", "--eval", IN_NODE)


def the_npm_package_has_types_and_follows_live_state(scratch: Path) -> None:
    """Runs the tests of packaging/npm/test in a project that has only their tools and the package."""
    folder = scratch / "typescript"
    shutil.copytree(PACKAGING / "npm/test", folder, ignore=shutil.ignore_patterns("node_modules"))
    options = ["--no-audit", "--no-fund", "--ignore-scripts", "--prefer-offline"]
    run("npm", "ci", *options, cwd=folder, timeout=NPM_SECONDS)
    run("npm", "install", "--no-save", *options, next(scratch.glob("*.tgz")), cwd=folder, timeout=NPM_SECONDS)
    run("npm", "test", cwd=folder, timeout=NPM_SECONDS)


def the_wheel_runs_a_broker(scratch: Path) -> None:
    folder = scratch / "python"
    run(sys.executable, "-m", "pip", "install", "--no-index", "--target", folder, next(scratch.glob("*.whl")))
    use_in(folder, sys.executable, "-c", IN_PYTHON)


def use_in(folder: Path, *command: str) -> None:
    (folder / "temporary").mkdir()
    expect(run(*command, cwd=folder, env={**os.environ, **HOSTILE, "TMPDIR": f"{folder}/temporary"}), "one\n")
    expect(os.listdir(folder / "temporary"), [])


def the_helm_chart_is_well_formed(_scratch: Path) -> str:
    if not shutil.which("helm"):
        raise Skipped("helm is not installed")
    return run("helm", "lint", "--strict", PACKAGING / "helm/ottla").splitlines()[-1]


def the_chart_applies_its_values_or_refuses_them(_scratch: Path) -> None:
    if not shutil.which("helm"):
        raise Skipped("helm is not installed")
    for values, expected in [
        ("settings.log.retention.hours=720", "\n    log.retention.hours=720\n"),
        ("settings.ottla.balance=false", "\n    ottla.balance=off\n"),
        ("settings.ottla.balance=true", "\n    ottla.balance=on\n"),
        ("auth.secretName=a,auth.acls=true", "state secureNodes"),
        ("auth.secretName=a,auth.acls=true,secureNodes=true", "\n    super.users=User:admin;User:node\n"),
        ("tls.secretName=t", "\n    ottla.http.plaintext.login.enable=false\n"),
        ("auth.secretName=a,settings.authorizer.class.name=x", "state secureNodes"),
        (
            "auth.secretName=a,auth.acls=true,secureNodes=true,serviceMonitor.enabled=true,settings.ottla.apply.file=/own.yaml",
            "\n    ottla.apply.file=/own.yaml,/etc/ottla/metrics.yaml\n",
        ),
        ("auth.secretName=a,settings.authorizer.class.name=x,secureNodes=false", "\n    super.users=User:admin;User:ANONYMOUS\n"),
        ("settings.listener.security.protocol.map=CLIENT:SSL", "CLIENT:SSL,CONTROLLER:PLAINTEXT,REPLICATION:PLAINTEXT\n"),
        ("image.tag=0.3.0", "inter.broker.listener.name=CLIENT\n"),
        ("serviceAccount.name=own", "\n      serviceAccountName: own\n"),
        ("serviceAccount.annotations.role=r", 'kind: ServiceAccount\nmetadata:\n  name: k\n  annotations: {"role":"r"}\n'),
        ("podLabels.identity=true", '\n        "identity": "true"\n'),
        ("serviceAccount.name=own,serviceAccount.annotations.role=r", "cannot annotate it"),
        ("settings.authorizer.class.name=x", "cannot tell nodes from clients"),
        ("settings.node.id=1", "the chart sets node.id itself"),
        ("auth.secretName=a,external.type=LoadBalancer", "set external.domain"),
        ("apply=topics:", "\n    ottla.apply.file=/etc/ottla/apply.yaml\n"),
        ("apply=schemas: {s: {file: a.avsc}}", "a file that the pods lack"),
        ("replicas=5", "replicas"),
    ]:
        command = ["helm", "template", "k", str(PACKAGING / "helm/ottla"), "--set", values]
        done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
        expect((values, expected in (done.stdout if expected.endswith("\n") else done.stderr)), (values, True))


def each_alert_fires_with_the_labels_of_the_chart(scratch: Path) -> str:
    if not (shutil.which("helm") and shutil.which("promtool") and importlib.util.find_spec("yaml")):
        raise Skipped("it needs helm, promtool and PyYAML")
    # Imported late, so that the other checks run without PyYAML.
    import alerts

    return alerts.check(scratch)


def only_the_login_of_the_service_monitor_gets_the_names_of_topics(scratch: Path) -> None:
    if not (shutil.which("helm") and importlib.util.find_spec("yaml")):
        raise Skipped("it needs helm and PyYAML")
    # Imported late, so that the other checks run without PyYAML.
    import scrape

    scrape.check(scratch / "pod", unpacked_debian_package(scratch) / "usr/bin/ottla")


def the_chart_names_the_image(release: Path) -> None:
    if not shutil.which("helm"):
        raise Skipped("helm is not installed")
    version = next(release.glob("*.image.tar")).name.split("-")[1]
    rendered = run("helm", "template", "k", release / f"ottla-chart-{version}.tgz")
    expect(f"ottla/ottla:{version}" in rendered, True)


USES: list[Callable[[Path], str | None]] = [
    the_debian_package_does_the_main_job_and_reports_to_systemd,
    the_npm_package_runs_a_broker,
    the_npm_package_has_types_and_follows_live_state,
    the_wheel_runs_a_broker,
]
# These check files of the repository.
SOURCES: list[Callable[[Path], str | None]] = [
    the_helm_chart_is_well_formed,
    the_chart_applies_its_values_or_refuses_them,
    each_alert_fires_with_the_labels_of_the_chart,
    only_the_login_of_the_service_monitor_gets_the_names_of_topics,
]
