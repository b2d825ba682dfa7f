"""Unchanged clients of the registry send records in three formats there and back. The broker decodes every record."""

import json
import os
import pathlib
import subprocess
import sys
import tempfile
from typing import Any

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic
from confluent_kafka.schema_registry import (
    Schema,
    SchemaReference,
    SchemaRegistryClient,
    header_schema_id_serializer,
)
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import (
    ProtobufDeserializer,
    ProtobufSerializer,
)
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import (
    descriptor_pb2,
    descriptor_pool,
    message_factory,
    text_format,
    timestamp_pb2,
)
from sites import HERE, LIMIT_SECONDS, check, checks, same, with_http

OTHERS = {
    "kafkajs": ["node", "kafkajs.js"],
    "franz": ["./franz"],
    "java": ["java", "-XX:TieredStopAtLevel=1", "-cp", "target/libs/*", "Registry.java"],
}
FIELDS = [{"name": "id", "type": "long"}, {"name": "item", "type": "string"}]
AVRO = json.dumps({"type": "record", "name": "Order", "namespace": "shop", "fields": FIELDS})
JSON = json.dumps({"title": "Order", "type": "object", "properties": {"id": {"type": "integer"}, "item": {"type": "string"}}})
ORDER = {"id": 2**62 + 1, "item": "Käse"}
PROTO_FILES = [
    """name: "shop/money.proto" package: "shop" syntax: "proto3"
    message_type { name: "Money" field { name: "cents" number: 1 type: TYPE_INT64 label: LABEL_OPTIONAL } }""",
    """name: "shop/order.proto" package: "shop" syntax: "proto3"
    dependency: ["shop/money.proto", "google/protobuf/timestamp.proto"]
    message_type { name: "Other" }
    message_type { name: "Order"
      field { name: "price" number: 1 type: TYPE_MESSAGE type_name: ".shop.Money" label: LABEL_OPTIONAL }
      field { name: "at" number: 2 type: TYPE_MESSAGE type_name: ".google.protobuf.Timestamp" label: LABEL_OPTIONAL } }""",
]


def order_class() -> Any:
    pool = descriptor_pool.DescriptorPool()
    pool.AddSerializedFile(timestamp_pb2.DESCRIPTOR.serialized_pb)
    for text in PROTO_FILES:
        pool.AddSerializedFile(text_format.Parse(text, descriptor_pb2.FileDescriptorProto()).SerializeToString())
    return message_factory.GetMessageClass(pool.FindMessageTypeByName("shop.Order"))


def create(brokers: str, topics: list[str], **more: str) -> None:
    admin = AdminClient({"bootstrap.servers": brokers, "log_level": 0})
    settings = {"ottla.value.payload.validation": "true", **more}
    for future in admin.create_topics([NewTopic(name, 1, config=settings) for name in topics]).values():
        future.result()


def python(brokers: str, url: str) -> None:
    def client() -> SchemaRegistryClient:
        """Each has a cache of its own."""
        return SchemaRegistryClient({"url": url})

    def there_and_back(topic: str, value: object, write: Any, read: Any, **settings: str) -> None:
        create(brokers, [topic], **settings)
        context, errors = SerializationContext(topic, MessageField.VALUE, []), []
        producer = Producer({"bootstrap.servers": brokers})
        payload = write(value, context)
        producer.produce(topic, payload, headers=context.headers, on_delivery=lambda error, _: errors.append(error))
        producer.flush(LIMIT_SECONDS)
        same(errors, [None])
        consumer = Consumer({"bootstrap.servers": brokers, "group.id": topic, "enable.auto.commit": False})
        consumer.assign([TopicPartition(topic, 0, 0)])
        message = consumer.poll(LIMIT_SECONDS)
        consumer.close()
        assert message
        same(read(message.value(), SerializationContext(topic, MessageField.VALUE, message.headers())), value)

    @check
    def avro() -> None:
        """confluent-kafka: Avro"""
        there_and_back("py-avro", ORDER, AvroSerializer(client(), AVRO), AvroDeserializer(client()))

    @check
    def json_schema() -> None:
        """confluent-kafka: JSON Schema"""
        there_and_back("py-json", ORDER, JSONSerializer(JSON, client()), JSONDeserializer(None, schema_registry_client=client()))

    @check
    def protobuf() -> None:
        """confluent-kafka: Protobuf with imports"""
        kind = order_class()
        order = kind(price={"cents": 2**62}, at={"seconds": 5})
        write, read = ProtobufSerializer(kind, client()), ProtobufDeserializer(kind, schema_registry_client=client())
        there_and_back("py-protobuf", order, write, read)

    @check
    def record_name() -> None:
        """confluent-kafka: Protobuf with the record name strategy"""
        kind = order_class()
        write = ProtobufSerializer(kind, client(), {"subject.name.strategy.type": "RECORD"})
        strategy = {"confluent.value.subject.name.strategy": "io.confluent.kafka.serializers.subject.RecordNameStrategy"}
        there_and_back("py-named", kind(price={"cents": 1}), write, ProtobufDeserializer(kind), **strategy)

    @check
    def guid() -> None:
        """confluent-kafka: the guid in a header"""
        write = AvroSerializer(client(), AVRO, conf={"schema.id.serializer": header_schema_id_serializer})
        there_and_back("py-guid", ORDER, write, AvroDeserializer(client()))

    @check
    def references() -> None:
        """confluent-kafka: Avro with a reference, registered beforehand and normalized"""
        client().register_schema("order", Schema(AVRO, "AVRO"))
        text = json.dumps({"type": "record", "name": "Box", "fields": [{"name": "order", "type": "shop.Order"}]})
        schema = Schema(text, "AVRO", [SchemaReference("shop.Order", "order", 1)])
        client().register_schema("py-box-value", schema)
        write = AvroSerializer(client(), schema, conf={"auto.register.schemas": False, "normalize.schemas": True})
        there_and_back("py-box", {"order": ORDER}, write, AvroDeserializer(client()))

    @check
    def administration() -> None:
        """confluent-kafka: levels, checks and both deletes"""
        one, text = client(), Schema('"string"', "AVRO")
        one.register_schema("a/b:c", text)
        same(one.test_compatibility("a/b:c", Schema('"int"', "AVRO")), False)
        one.set_compatibility("a/b:c", "none")
        same(one.get_compatibility("a/b:c"), "NONE")
        same(one.test_compatibility("a/b:c", Schema('"int"', "AVRO")), True)
        same(one.get_latest_version("a/b:c").version, 1)
        same(one.delete_subject("a/b:c"), [1])
        same(one.get_subjects(deleted_only=True), ["a/b:c"])
        same(one.delete_subject("a/b:c", permanent=True), [1])
        assert "a/b:c" not in one.get_subjects(deleted=True)


def main(chosen: list[str]) -> int:
    with tempfile.TemporaryDirectory() as folder:
        node, address = with_http(pathlib.Path(folder))
        with node.start():
            if "python" in chosen:
                python(node.address, f"http://{address}")
            variables = os.environ | {"BOOTSTRAP": node.address, "REGISTRY": f"http://{address}"}
            for name in filter(OTHERS.__contains__, chosen):
                create(node.address, [f"{name}-avro", f"{name}-json"])
                # This client leaves out Protobuf's message path, so only its own decoder reads its records.
                id_only = {"ottla.value.payload.validation": "false", "confluent.value.schema.validation": "true"}
                create(node.address, [f"{name}-protobuf"], **(id_only if name == "kafkajs" else {}))
                ran = subprocess.run(OTHERS[name], cwd=HERE, env=variables, timeout=LIMIT_SECONDS, check=False)
                checks.failures += ran.returncode != 0
    return 1 if checks.failures else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:] or ["python", *OTHERS]))
