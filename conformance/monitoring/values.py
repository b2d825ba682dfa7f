#!/usr/bin/env python3
"""Compares the metrics of a secured cluster of three with what librdkafka did to it. Runs the binary $OTTLA."""
import time

from confluent_kafka import Consumer, Producer, TopicPartition
from nodes import LIMIT, Nodes, series, until

PARTITIONS = 6
HOUR = 3600
# Groups for each coordinator, and one whose name would break a page.
GROUPS = {f"g{at}": f"g{at}" for at in range(6)} | {'a"} 1\nb\\ü': 'a\\"} 1\\nb\\\\ü'}


def total(nodes: list[str], name: str) -> float:
    return sum(series(address, "/metrics", has_login=True).get(name, 0) for address in nodes)


def survey(address: str, brokers: range = range(3)) -> dict[str, float]:
    """A complete page of the cluster. A scrape leaves out the numbers that a slow broker does not give in time."""
    found: dict[str, float] = {}

    def is_complete() -> bool:
        found.clear()
        found.update(series(address, "/metrics/cluster", has_login=True))
        names = [name.split("{")[0] for name in found]
        has_times = names.count("kafka_consumergroup_lag") == names.count("kafka_consumergroup_lag_seconds")
        return has_times and all(found.get(f'ottla_cluster_broker_answered{{id="{at}"}}') for at in brokers)

    until("all brokers answer in time", is_complete)
    return found


def fill(cluster: Nodes, now: int) -> None:
    """Each partition gets records that are 5, 4, 3, 2 and 1 hours old, and a transaction marker."""
    cluster.ottla(f"topic create t -p {PARTITIONS} -r 3")
    producer = Producer({**cluster.client, "transactional.id": "p", "compression.type": "zstd"})
    producer.init_transactions(LIMIT)
    producer.begin_transaction()
    for partition in range(PARTITIONS):
        for age in range(5, 0, -1):
            producer.produce("t", b"v" * 100, partition=partition, timestamp=1000 * (now - age * HOUR))
    producer.commit_transaction(LIMIT)
    ends = [f'kafka_topic_partition_current_offset{{topic="t",partition="{at}"}}' for at in range(PARTITIONS)]
    until("the markers are committed", lambda: set(map(series(cluster.http[0], "/metrics/cluster", has_login=True).get, ends)) == {6})
    assert total(cluster.http, 'kafka_server_brokertopicmetrics_messagesin_total{topic="t"}') == 5 * PARTITIONS
    assert total(cluster.http, "kafka_controller_kafkacontroller_activecontrollercount") == 1


def offset_of(group: int, partition: int) -> int:
    """From the first record over the marker to beyond the end."""
    return (group + partition) % 8


def commit(cluster: Nodes) -> None:
    """Nothing is committed in partition 0."""
    for at, group in enumerate(GROUPS):
        consumer = Consumer({**cluster.client, "group.id": group})
        consumer.commit(offsets=[TopicPartition("t", index, offset_of(at, index)) for index in range(1, PARTITIONS)], asynchronous=False)
        consumer.close()


def check_lags(found: dict[str, float]) -> None:
    for at, group in enumerate(GROUPS.values()):
        assert found[f'kafka_consumergroup_members{{consumergroup="{group}"}}'] == 0
        labels = [f'{{consumergroup="{group}",topic="t",partition="{index}"}}' for index in range(PARTITIONS)]
        assert "kafka_consumergroup_lag" + labels[0] not in found
        for index in range(1, PARTITIONS):
            lag = found["kafka_consumergroup_lag" + labels[index]], found["kafka_consumergroup_lag_seconds" + labels[index]] // HOUR
            # The marker counts only behind a record.
            records = max(0, 5 - offset_of(at, index))
            assert lag == (records + 1 if records else 0, records), (labels[index], lag)


def check_members(cluster: Nodes, protocol: str) -> None:
    consumer = Consumer({**cluster.client, "group.id": protocol, "group.protocol": protocol, "auto.offset.reset": "earliest"})
    consumer.subscribe(["t"])
    assert len(consumer.consume(5 * PARTITIONS, LIMIT)) == 5 * PARTITIONS
    for address in cluster.http:
        assert survey(address)[f'kafka_consumergroup_members{{consumergroup="{protocol}"}}'] == 1
    consumer.close()


def check_withheld(address: str) -> None:
    for path in ["/metrics", "/metrics/cluster"]:
        found = series(address, path)
        assert not [name for name in found if 'topic="' in name or 'group="' in name], path
        assert any(value > 0 for name, value in found.items() if name.startswith("ottla_metrics_withheld_series")), path


def check_loss(cluster: Nodes) -> None:
    """The survivors report the lost replicas, and still all lags."""
    led = total(cluster.http, "kafka_server_replicamanager_leadercount")
    cluster.nodes[0].kill()
    left = cluster.http[1:]
    until("all partitions lack a replica", lambda: total(left, "kafka_server_replicamanager_underreplicatedpartitions") == led)
    assert total(left, "kafka_server_replicamanager_isrshrinks_total") >= led
    assert total(left, "kafka_controller_controllerstats_uncleanleaderelections_total") == 0
    check_lags(survey(left[0], range(1, 3)))


def main() -> None:
    with Nodes() as cluster:
        cluster.start(3, secured=True)
        fill(cluster, int(time.time()))
        commit(cluster)
        for address in cluster.http:
            check_lags(survey(address))
        print("ok each broker reports all lags in records and seconds")
        check_members(cluster, "classic")
        check_members(cluster, "consumer")
        print("ok each broker reports the members of both kinds of group")
        check_withheld(cluster.http[0])
        print("ok a scrape without a login names no topic and no group, and counts what it withholds")
        check_loss(cluster)
        print("ok the survivors report a lost broker")


if __name__ == "__main__":
    main()
