"""Runs the alerts in `promtool test rules`, on series with the labels that the chart and prometheus.yml give them."""

import json
from pathlib import Path
from typing import Any

import yaml
from containers import expect, run

PACKAGING = Path(__file__).resolve().parent.parent
RULES = PACKAGING / "prometheus/alerts.yml"
NODE, CLUSTER = "/metrics", "/metrics/cluster"
CONTROLLER = "kafka_controller_kafkacontroller_"
REPLICAS = "kafka_server_replicamanager_"
# For each alert: the page, the series, its values in a healthy cluster, and values that must fire this alert alone.
FAULTS = [
    ("OttlaNodeDown", NODE, "up", "1", "0"),
    ("OttlaNoNodes", NODE, "up", "1", "_"),
    ("OttlaNodeNotReady", NODE, "ottla_ready", "1", "0"),
    ("OttlaNoActiveController", NODE, f"{CONTROLLER}activecontrollercount", "1", "0"),
    ("OttlaOfflinePartitions", NODE, f"{CONTROLLER}offlinepartitionscount", "0", "3"),
    ("OttlaUnderMinIsr", NODE, f"{REPLICAS}underminisrpartitioncount", "0", "3"),
    ("OttlaUnderReplicated", NODE, f"{REPLICAS}underreplicatedpartitions", "0", "3"),
    ("OttlaUncleanElection", NODE, "kafka_controller_controllerstats_uncleanleaderelections_total", "1", "0+1"),
    ("OttlaDataDirectoryOffline", NODE, "kafka_log_logmanager_offlinelogdirectorycount", "0", "1"),
    ("OttlaRecordsUnreadable", NODE, "ottla_log_damaged_ranges", "0", "1"),
    ("OttlaDiskDamagesRecords", NODE, "ottla_log_repairs_total", "0", "0+1"),
    ("OttlaScrubOverdue", NODE, "ottla_log_scrub_age_seconds", "600000", "2000000"),
    ("OttlaDiskRejectsRecords", NODE, "ottla_disk_rejects_records", "0", "1"),
    ("OttlaDiskNearlyFull", NODE, "ottla_disk_free_bytes", "50", "5"),
    ("OttlaTierBehind", NODE, "ottla_tier_waiting_seconds", "5", "900"),
    ("OttlaSlowDisk", NODE, 'ottla_wal_commit_seconds_bucket{le="0.1"}', "0+9", "0"),
    ("OttlaFewFileDescriptors", NODE, "process_open_fds", "10", "90"),
    ("OttlaConsumerBehind", CLUSTER, "kafka_consumergroup_max_lag_seconds", "5", "900"),
    ("OttlaConsumerNeverCommits", CLUSTER, "ottla_consumergroup_uncommitted_records_sum", "300", "0+1"),
    ("OttlaRecordsRemovedUnread", CLUSTER, "ottla_consumergroup_removed_unread_total", "7", "0+1"),
    ("OttlaQueueBehind", CLUSTER, "ottla_queue_oldest_record_age_seconds", "5", "900"),
    ("OttlaQueueStandsStill", NODE, "ottla_queue_stalled_partitions", "0", "1"),
    ("OttlaQueueGivesUpJobs", CLUSTER, "ottla_queue_given_up_total", "7", "0+1"),
    ("OttlaTooManyProducers", NODE, f"{REPLICAS}produceridcount", "500", "2500"),
    ("OttlaLagUnknown", CLUSTER, "ottla_cluster_broker_answered", "1", "_"),
    ("OttlaMetricsWithheld", CLUSTER, "ottla_metrics_withheld_series", "0", "12"),
    ("OttlaCertificateExpires", NODE, "ottla_certificate_expiry_timestamp_seconds", "9000000", "90000"),
    ("OttlaBackupOld", NODE, "ottla_backup_age_seconds", "86000", "99000"),
    ("OttlaLakeBehind", NODE, "ottla_lake_lag_seconds", "60", "2000"),
    ("OttlaLakeLostRecords", NODE, "ottla_lake_lost_records_total", "0", "7"),
]
# Further series that must fire an alert.
OTHER_CAUSES = [
    ("OttlaLakeBehind", NODE, "ottla_lake_failed", "0", "1"),
    ("OttlaLakeLostRecords", NODE, "ottla_lake_possibly_lost_records_total", "0", "7"),
]
STEADY = {
    (CLUSTER, "up"): "1",
    (NODE, "ottla_disk_size_bytes"): "100",
    (NODE, "jvm_memory_max_bytes"): "1000000",
    (NODE, "process_max_fds"): "100",
    (NODE, 'ottla_wal_commit_seconds_bucket{le="1"}'): "0+9",
    (NODE, 'ottla_wal_commit_seconds_bucket{le="+Inf"}'): "0+9",
}
Targets = dict[str, dict[str, str]]


def check(scratch: Path) -> str:
    alerts = [rule["alert"] for group in yaml.safe_load(RULES.read_text())["groups"] for rule in group["rules"]]
    expect(alerts, [fault[0] for fault in FAULTS])
    faults = FAULTS + OTHER_CAUSES
    healthy = STEADY | {(page, series): values for _, page, series, values, _ in faults}
    tests = []
    for targets in [of_the_chart(), of_the_scrape_file()]:
        tests.append(case(targets, healthy, []))
        tests += [case(targets, healthy | {(page, series): bad}, [name]) for name, page, series, _, bad in faults]
    # A loss stays in its counter. The alert must end an hour after it, and fire again at the next loss.
    for series in ["ottla_lake_lost_records_total", "ottla_lake_possibly_lost_records_total"]:
        for values, firing in [("7x60 7", []), ("7x60 8", ["OttlaLakeLostRecords"])]:
            tests.append(case(targets, {(NODE, series): values}, firing, minute=75, among="OttlaLake.*"))
    file = scratch / "alerts-test.yml"
    file.write_text(json.dumps({"rule_files": [str(RULES)], "tests": tests}))
    run("promtool", "test", "rules", file)
    return f"{len(tests)} cases"


def of_the_chart() -> Targets:
    """The labels of the first pod's pages: those of the Prometheus operator, and then the chart's relabelings."""
    rendered = run("helm", "template", "k", PACKAGING / "helm/ottla", "-n", "n", "--set=serviceMonitor.enabled=true")
    monitor = next(one for one in yaml.safe_load_all(rendered) if one["kind"] == "ServiceMonitor")
    targets = {}
    for endpoint in monitor["spec"]["endpoints"]:
        labels = {"job": "k-nodes", "namespace": "n", "service": "k-nodes", "pod": "k-0", "instance": "10.0.0.1:9404"}
        for step in endpoint.get("relabelings", []):
            expect(step["action"], "replace")
            labels[step["targetLabel"]] = step["replacement"]
        targets[endpoint["path"]] = labels
    return targets


def of_the_scrape_file() -> Targets:
    targets: Targets = {}
    for job in yaml.safe_load((PACKAGING / "prometheus/prometheus.yml").read_text())["scrape_configs"]:
        static = job["static_configs"][0]
        labels = {"job": job["job_name"], "instance": static["targets"][0], **static["labels"]}
        targets.setdefault(job.get("metrics_path", NODE), labels)
    return targets


def case(targets: Targets, values: dict[tuple[str, str], str], firing: list[str], minute: int = 15, among: str = ".*") -> dict[str, Any]:
    inputs = []
    for (page, series), value in values.items():
        name, _, own = series.rstrip("}").partition("{")
        labels = "".join(f'{label}="{text}",' for label, text in targets[page].items())
        inputs.append({"series": f"{name}{{{labels}{own}}}", "values": f"{value}x20"})
    samples = [{"labels": f'{{alertname="{name}"}}', "value": 1} for name in firing]
    expression = f'count by (alertname) (ALERTS{{alertstate="firing",alertname=~"{among}"}})'
    asked = {"expr": expression, "eval_time": f"{minute}m", "exp_samples": samples}
    return {"interval": "1m", "input_series": inputs, "promql_expr_test": [asked]}
