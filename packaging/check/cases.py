"""The image, used as compose files and start scripts use the images of Apache Kafka, Confluent and Bitnami."""

import json
import re
import shutil
import signal
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.request import ProxyHandler, Request, build_opener

import repository
import yaml
from compose import READY, Project
from containers import WAIT_SECONDS, Container, Host, Skipped, Spec, expect, run, until
from installed import KAFKAJS, PACKAGING

SHAPES = PACKAGING / "compose"
MEETS = {"KAFKA_ZOOKEEPER_CONNECT": "zookeeper"}
ANONYMOUS = "OTTLA_HTTP_ANONYMOUS_ENABLE=true"
BROWSER = {"Accept": "text/html", "User-Agent": "Mozilla/5.0", "Sec-Fetch-Site": "none", "Sec-Fetch-Dest": "document"}
IMPATIENT = {"KAFKA_INITIAL_BROKER_REGISTRATION_TIMEOUT_MS": "300"}


def start(host: Host, **flags: Any) -> Container:
    return Container(host, Spec(**flags)).start()


def on_host(host: Host, script: str) -> str:
    return run("chroot", host.root, "sh", "-ec", script)


def refused(container: Container, *texts: str) -> None:
    expect(container.wait(), 1)
    for text in texts:
        container.wait_for(text)


def from_host(path: str, headers: dict[str, str], body: object = None) -> tuple[int, str, bool]:
    """Calls the published port 9404. Returns the status, the text, and whether the response asks for a password."""
    request = Request(f"http://localhost:9404{path}", None if body is None else json.dumps(body).encode(), headers)
    try:
        response = build_opener(ProxyHandler({})).open(request, timeout=WAIT_SECONDS)
    except HTTPError as error:
        response = error
    with response:
        return response.status, response.read().decode(), "WWW-Authenticate" in response.headers


def the_dockerfile_has_the_settings_of_the_archive(host: Host) -> None:
    stages = repository.dockerfile_stages()
    version = host.tags["latest"]["Labels"]["org.opencontainers.image.version"]
    for tag in host.tags:
        expect((tag, stages[tag.removeprefix(version).lstrip("-") or "latest"]), (tag, host.tags[tag]))
    expect(list(stages)[-1], "latest")


def the_archive_keeps_the_names_of_earlier_releases(host: Host) -> None:
    expect(host.names, {f"{name}:{tag}" for name in [repository.NAME, repository.FORMER_NAME] for tag in host.tags})


def the_compose_file_of_the_clone_gives_broker_console_and_registry(host: Host) -> None:
    use_one_node(host, repository.REPOSITORY / "compose.yaml")


def the_compose_file_of_the_guide_gives_broker_console_and_registry(host: Host) -> None:
    guide = (repository.REPOSITORY / "docs/guide/containers.md").read_text()
    file = host.scratch / "compose.yaml"
    file.write_text(re.findall(r"```yaml\n(.*?)```", guide, re.DOTALL)[0])
    use_one_node(host, file)


def use_one_node(host: Host, file: Path) -> None:
    project = Project(host, file).up()
    service = project.services["kafka"]
    expect([port.split(":")[0] for port in service["ports"]], ["127.0.0.1"] * 2)
    expect(service["healthcheck"]["test"], ["CMD", "ottla", "health"])
    on_host(host, "ottla topic create orders; echo one | ottla produce orders")
    as_json = {"Content-Type": "application/json"}
    expect(from_host("/subjects/a/versions", as_json, {"schema": '"int"'})[0], 200)
    project.down()
    node = project.up().containers["kafka"]
    expect(on_host(host, "ottla consume orders --num 1"), "one\n")
    expect(from_host("/subjects", as_json), (200, '["a"]', False))
    status, page, _ = from_host("/console/topics", BROWSER)
    expect((status, "orders" in page), (200, True))
    expect(node.stop(), 0)
    expect([text for text in [ANONYMOUS, "gets no data"] if text in node.log()], [])


def the_log_and_the_page_say_how_to_open_the_console(host: Host) -> None:
    start(host, ports=[(9404, 9404)]).wait_for(READY).wait_for(ANONYMOUS)
    status, page, asks = from_host("/console/", BROWSER)
    expect((status, ANONYMOUS in page, asks), (401, True, False))
    status, text, asks = from_host("/subjects", {})
    expect((status, ANONYMOUS in text, asks), (401, True, True))


def a_first_word_that_is_no_program_goes_to_ottla(host: Host) -> None:
    def ended(*command: str, **variables: str) -> tuple[int | None, str]:
        container = start(host, command=list(command), variables=variables)
        return container.wait(), container.log()

    start(host, names=["kafka"], command=["--set", "num.partitions=2"]).wait_for(READY).shell("ottla topic create orders")
    expect(ended("--help"), ended("ottla", "--help"))
    expect(ended("help", "topic"), ended("ottla", "help", "topic"))
    code, listed = ended("topic", "list", "-b", "kafka:9092")
    expect((code, "orders" in listed), (0, True))
    # Programs get their words, and also the variables whose names a shell does not accept.
    expect(ended("sh", "-c", 'echo "$1"; exit 7', "sh", "two  words"), (7, "two  words\n"))
    expect(ended("printenv", "KAFKA_SCRAM-SHA-256.X", **{"KAFKA_SCRAM-SHA-256.X": "kept"}), (0, "kept\n"))
    expect(ended("/no/such/script.sh")[0], 127)


def a_volume_that_gets_no_data_is_named(host: Host) -> None:
    def warnings(script: str, *paths: str, **variables: str) -> list[tuple[str, str]]:
        volumes = {path: f"records-{number}" for number, path in enumerate(paths)}
        node = start(host, volumes=volumes, variables=variables).wait_for(READY)
        node.shell(script)
        expect(node.stop(), 0)
        return re.findall(r"the volume at (\S+) gets no data.* at exactly ([^;]+);", node.log())

    ours, other = "/var/lib/kafka/data", "/tmp/kraft-combined-logs"
    expect(warnings("true", "/var/lib/kafka"), [("/var/lib/kafka", ours)])
    expect(warnings("true", "/kafka"), [("/kafka", ours)])
    expect(warnings("true", ours, KAFKA_LOG_DIRS=other), [(ours, other)])
    # The same volume works where the warning says.
    expect(warnings("ottla topic create kept", ours), [])
    expect(warnings("ottla topic describe kept", ours, "/var/lib/kafka"), [])
    host.clear()
    expect(warnings("true"), [])
    expect(warnings("true", "/bitnami"), [])
    expect(warnings("true", "/kafka", KAFKA_LOG_DIRS="/kafka/logs"), [])
    expect(warnings("true", "/kafka", KAFKA_LOG_DIRS="../../kafka/logs"), [])


def a_copy_that_is_on_no_volume_is_named(host: Host) -> None:
    node = start(host, volumes={"/backups": "backups", "/lake": "lake"}).wait_for(READY)
    node.shell("echo kept | ottla produce orders")
    for command, mounted in [("backup create", "/backups"), ("lake orders --exit --to", "/lake/new")]:
        for folder, is_lost in [(f"/tmp{mounted}", True), (f"./new{mounted}", True), (mounted, False)]:
            expect("on no volume" in node.shell(f"cd /tmp; ottla {command} {folder} 2>&1"), is_lost)


def kafkajs_uses_a_file_for_bitnami(host: Host) -> None:
    project = Project(host, SHAPES / "with-zookeeper.yml").up()
    run("node", KAFKAJS / "producer.js")
    project.down()
    project.up()
    printed = host.scratch / "consumed"
    with (
        printed.open("w") as output,
        subprocess.Popen(["node", KAFKAJS / "consumer.js"], stdout=output, stderr=output) as consumer,
    ):
        try:
            until("the consumer's records", lambda: "hello world" in printed.read_text())
        finally:
            consumer.kill()
    expect(re.findall("value: '(.*)'", printed.read_text()), ["Hello KafkaJS user!", "hello world"])


def the_image_stands_in_for_the_schema_registry(host: Host) -> None:
    project = Project(host, SHAPES / "with-schema-registry.yml").up()
    register = """wget -q -O - --post-data '{"schema": "\\"int\\""}' http://schema-registry:8081/subjects/a/versions"""
    expect(re.findall(r'"id":(\d+)', project.containers["kafka"].shell(register)), ["1"])
    project.down()


def brokers_that_name_only_zookeeper_are_one_cluster(host: Host) -> None:
    project = Project(host, SHAPES / "three-with-zookeeper.yml").up()
    project.containers["green"].shell("echo one | ottla produce orders")
    # The controller stops last, so that no broker waits for it.
    project.containers = dict(sorted(project.containers.items(), key=lambda one: "this broker joins" in one[1].log()))
    project.down()
    # The new containers have other host names and addresses.
    expect(project.up().containers["blue"].shell("ottla consume orders --num 1"), "one\n")


def brokers_never_become_separate_clusters(host: Host) -> None:
    def broker(volume: str, variables: dict[str, str]) -> Container:
        return start(host, variables=variables, volumes={"/var/lib/kafka/data": volume})

    refused(broker("new", MEETS | IMPATIENT), "cannot ask ZooKeeper", "KAFKA_CONTROLLER_QUORUM_VOTERS=")
    for number, name in enumerate(["zookeeper", "second"], 1):
        ensemble = {"ZOO_SERVERS": "zookeeper:2888:3888,second:2888:3888", "ZOO_SERVER_ID": str(number)}
        start(host, names=[name], variables=ensemble).wait_for("stands in")
    first = broker("first", MEETS).wait_for(READY)
    member = broker("member", {"KAFKA_ZOOKEEPER_CONNECT": "second"}).wait_for(READY).wait_for("joins 1001@")
    refused(broker("new", MEETS | IMPATIENT | {"KAFKA_BROKER_ID": "1002"}), "has this broker.id")
    broker("own", {}).wait_for(READY).stop()
    refused(broker("own", MEETS | IMPATIENT), "has a cluster of its own")
    first.stop(signal.SIGKILL)
    refused(broker("new", MEETS | IMPATIENT), "metadata is not running")
    member.stop(signal.SIGKILL)
    refused(broker("member", MEETS | IMPATIENT), "metadata is not running")
    refused(broker("member", {"KAFKA_BROKER_ID": "1002"}), "found its controller through ZooKeeper")
    # A single broker may give ZooKeeper up, or take it on.
    broker("first", {"KAFKA_BROKER_ID": "1001"}).wait_for(READY)
    broker("own", MEETS).wait_for(READY)


def the_refusal_of_brokers_with_logins_has_settings_that_work(host: Host) -> None:
    login = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="n" password="p" user_n="p";'
    secured = MEETS | {
        "KAFKA_LISTENERS": "SASL_PLAINTEXT://:9092",
        "KAFKA_INTER_BROKER_LISTENER_NAME": "SASL_PLAINTEXT",
        "KAFKA_SASL_ENABLED_MECHANISMS": "PLAIN",
        "KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL": "PLAIN",
        "KAFKA_SASL_JAAS_CONFIG": login,
        "KAFKA_AUTHORIZER_CLASS_NAME": "kafka.security.authorizer.AclAuthorizer",
        "KAFKA_SUPER_USERS": "User:n",
    }
    start(host, tag="zookeeper", names=["zookeeper"])
    expect(start(host, variables=secured).wait_for(READY).shell("nc -z localhost 9392 || echo closed"), "closed\n")
    second = start(host, variables=secured | IMPATIENT)
    refused(second, "must name their controllers")
    added = dict(re.findall(r"(KAFKA_\w+)=(\S+)", second.log().splitlines()[-1].replace("ID", "")))
    nodes = [start(host, names=[f"HOST{one}"], variables=secured | added | {"KAFKA_BROKER_ID": one}) for one in "123"]
    for node in nodes:
        node.wait_for(READY)


def a_cluster_survives_a_node(host: Host) -> None:
    project = Project(host, SHAPES / "cluster.yml").up()
    on_host(host, "ottla topic create t -b 127.0.0.1:19092; echo one | ottla produce t -b 127.0.0.1:19092")
    expect(project.containers["kafka-1"].stop(), 0)
    expect(project.containers["kafka-2"].shell("echo two | ottla produce t; ottla consume t --num 2"), "one\ntwo\n")


def any_user_runs_it_read_only_in_64_mib_as_process_1(host: Host) -> str:
    node = start(host, user="12345:54321", read_only=True, memory_mib=64, entrypoint=["/etc/kafka/docker/run"])
    expect(node.wait_for(READY).shell("readlink /proc/1/exe; touch /tmp/file || echo no"), "/usr/bin/ottla\nno\n")
    node.shell("ottla topic create t -p 6; ottla perf produce t --records 10000 --record-bytes 10000")
    expect(node.shell("ottla consume t --exit --format '%o\\n' | wc -l"), "10000\n")
    # Pages of the binary do not count: the kernel drops them at the limit, and a debug build has many.
    peak = node.memory_kib("VmHWM") - node.memory_kib("RssFile")
    expect(peak < 64 << 10, True)
    expect(node.stop(signal.SIGINT), 0)
    return f"peak {peak >> 10} MiB"


def a_volume_keeps_its_cluster_and_names_its_owner(host: Host) -> None:
    volumes = {"/bitnami/kafka": "records"}
    start(host, tag="bitnami", volumes=volumes, variables={"CLUSTER_ID": "A" * 21 + "w"}).wait_for(READY).stop()
    refused(start(host, volumes=volumes), "belongs to user 1001", "chown -R 1000")
    again = start(host, tag="bitnami", volumes=volumes, variables={"CLUSTER_ID": "B" * 21 + "w"})
    again.wait_for(READY).wait_for("the volume belongs to cluster AAAA")
    old = "printf 'version=0\\nbroker.id=1\\n' > /bitnami/kafka/data/meta.properties; exec /entrypoint.sh /run.sh"
    refused(start(host, variables=MEETS, command=["sh", "-c", old]), "in ZooKeeper mode")


def init_scripts_run_once_and_a_mounted_file_counts(host: Host) -> None:
    folder = host.scratch / "init"
    folder.mkdir()
    (folder / "1.sh").write_text(
        "echo ran >> /bitnami/runs\ncub kafka-ready -b localhost:9092 1 60 && ottla topic create early &\n"
    )
    (folder / "server.properties").write_text("num.partitions=7\r\n", "utf-16")
    volumes = {"/docker-entrypoint-initdb.d": folder, "/mnt/shared/config": folder}
    node = start(host, volumes={**volumes, "/bitnami": "records"}).wait_for(READY)
    until("the topic", lambda: "early" in node.shell("ottla topic list"))
    expect(node.stop(), 0)
    described = "kafka-topics.sh --bootstrap-server localhost:9092 --describe | grep -o 'PartitionCount: .'"
    expect(node.start().wait_for(READY).shell(f"cat /bitnami/runs; {described}"), "ran\nPartitionCount: 7\n")
    (folder / "1.sh").write_text("false\n")
    refused(start(host, volumes=volumes), "1.sh ended with code 1")


def each_client_is_told_an_address_that_it_reaches(host: Host) -> None:
    ask = "kafka-broker-api-versions --bootstrap-server"
    node = start(host, names=["kafka"], ports=[(9092, 9092)]).wait_for("OTTLA_GATEWAY_PORTS=HOST_PORT:9092")
    other = start(host, ports=[(29092, 9092)], variables={"OTTLA_GATEWAY_PORTS": "29092:9092"}).wait_for(READY)
    for port in [9092, 29092]:
        expect(on_host(host, f"{ask} 127.0.0.1:{port}").split()[0], f"localhost:{port}")
    expect(other.shell(f"{ask} kafka:9092").split()[0], f"{node.address}:9092")
    refused(start(host, variables={"OTTLA_GATEWAY_PORTS": "29092"}), "is not HOST_PORT:CONTAINER_PORT")


def the_health_port_has_both_families(host: Host) -> None:
    node = start(host).wait_for(READY)
    expect(node.shell("ottla health --timeout 60"), "ready\n")
    if not node.shell("cat /proc/net/if_inet6 || true"):
        raise Skipped("this machine has no IPv6")
    expect(node.shell("wget -qO- 'http://[::1]:9404/readyz'"), "ready\n")


def start_scripts_may_format_and_start_zookeeper(host: Host) -> None:
    script = """echo clientPort=2999 > zoo.properties; zookeeper-server-start zoo.properties &
        cd /etc/confluent/docker; . ./bash-config; sed -i /ZOOKEEPER/d configure; : > ensure
        echo 'kafka-storage format -c /etc/kafka/kafka.properties -t $(kafka-storage random-uuid)' >> configure
        export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://$(hostname -i):9092 KAFKA_ZOOKEEPER_CONNECT=localhost:2999
        ./configure; ./launch"""
    node = start(host, command=["sh", "-c", script], variables={"KAFKA_BROKER_ID": "5"})
    node.wait_for("[KafkaServer id=5] started").wait_for("Transitioning from RECOVERY to RUNNING")


def the_stop_script_stops_only_what_the_start_script_started(host: Host) -> None:
    node = start(host, command=["ottla", "--set", "client.id=kafka-server-start"]).wait_for(READY)
    for number in [2, 3]:
        settings = [f"node.id={number}", f"log.dirs=/tmp/{number}", f"listeners=PLAINTEXT://:909{number + 2}"]
        node.shell(
            f"bin/kafka-server-start.sh -daemon config/server.properties --override {' --override '.join(settings)}"
        )
        node.shell(f"cub kafka-ready -b localhost:909{number + 2} 1 60")
    running = "pgrep -fl 'ottla kafka-[s]erver' | wc -l"
    node.shell("kafka-server-stop.sh --node-id=2")
    until("node 2 to stop", lambda: node.shell(running) == "1\n")
    node.shell("ottla topic list -b localhost:9095; kafka-server-stop")
    until("node 3 to stop", lambda: node.shell(running) == "0\n")
    expect(node.shell("kafka-server-stop || echo $?; ottla topic list >&2"), "No kafka server to stop\n1\n")


def the_pods_of_the_helm_chart_form_a_cluster(host: Host) -> str | None:
    if not shutil.which("helm"):
        raise Skipped("helm is not installed")
    values = 'nodes=4,settings={"log.retention.ms": 86400000, "log.cleanup.policy": ["compact", "delete"]}'
    rendered = run("helm", "template", "k", PACKAGING / "helm/ottla", "--namespace=n", "--set-json", values)
    kinds = {document["kind"]: document for document in yaml.safe_load_all(rendered)}
    file = host.scratch / "server.properties"
    file.write_text(kinds["ConfigMap"]["data"][file.name])
    container = kinds["StatefulSet"]["spec"]["template"]["spec"]["containers"][0]
    command, probe = container["args"], container["readinessProbe"]["httpGet"]["path"]
    flags = {"command": command, "read_only": True, "volumes": {f"/etc/ottla/{file.name}": file}}
    pods = [start(host, hostname=f"k-{one}", names=[f"k-{one}.k-nodes.n.svc"], **flags) for one in range(4)]
    for pod in pods:
        expect(pod.wait_for(READY).shell(f"wget -qO- '{pod.address}:9404{probe}'").strip(), "ready")
    pods[3].shell("ottla topic create t --replicas 4")
    return None


CASES: list[Callable[[Host], str | None]] = [
    the_dockerfile_has_the_settings_of_the_archive,
    the_archive_keeps_the_names_of_earlier_releases,
    the_compose_file_of_the_clone_gives_broker_console_and_registry,
    the_compose_file_of_the_guide_gives_broker_console_and_registry,
    the_log_and_the_page_say_how_to_open_the_console,
    a_first_word_that_is_no_program_goes_to_ottla,
    a_volume_that_gets_no_data_is_named,
    a_copy_that_is_on_no_volume_is_named,
    kafkajs_uses_a_file_for_bitnami,
    brokers_that_name_only_zookeeper_are_one_cluster,
    brokers_never_become_separate_clusters,
    the_refusal_of_brokers_with_logins_has_settings_that_work,
    the_image_stands_in_for_the_schema_registry,
    a_cluster_survives_a_node,
    any_user_runs_it_read_only_in_64_mib_as_process_1,
    a_volume_keeps_its_cluster_and_names_its_owner,
    init_scripts_run_once_and_a_mounted_file_counts,
    each_client_is_told_an_address_that_it_reaches,
    the_health_port_has_both_families,
    start_scripts_may_format_and_start_zookeeper,
    the_stop_script_stops_only_what_the_start_script_started,
    the_pods_of_the_helm_chart_form_a_cluster,
]
