"""Starts nodes for tests and benchmarks. It shares no code with Ottla.

    sys.path.insert(0, str(ROOT / "harness/python"))
    from harness import Node

    with Node(folder, {"num.partitions": 3}).start() as node:  # the binary $OTTLA on a free port
        print(node.address)
"""

from .kafka import KafkaNode, kafka_jars
from .node import (
    CLUSTER_ID,
    LIMIT_SECONDS,
    Node,
    free_addresses,
    ottla_binary,
    until,
    voter_settings,
)
from .seaweed import STORE_SECRET, SeaweedNode, folder_and_store

__all__ = ["CLUSTER_ID", "LIMIT_SECONDS", "STORE_SECRET", "KafkaNode", "Node", "SeaweedNode", "folder_and_store", "free_addresses", "kafka_jars", "ottla_binary", "until", "voter_settings"]
