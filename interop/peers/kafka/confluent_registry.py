"""Sends records of all three formats through confluent-kafka's serialisers, a topic and a registry, and reads them back.

Arguments: the Kafka address and the registry's URL.
"""

import json
import sys
from collections.abc import Callable
from typing import Any

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import (
    Schema,
    SchemaReference,
    SchemaRegistryClient,
    header_schema_id_serializer,
)
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.error import SchemaRegistryError
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import (
    ProtobufDeserializer,
    ProtobufSerializer,
)
from confluent_kafka.serialization import MessageField, SerializationContext
from google.api.monitored_resource_pb2 import (
    MonitoredResource,
    MonitoredResourceDescriptor,
)
from google.longrunning.operations_proto_pb2 import Operation

KAFKA, URL = sys.argv[1:]
ORDER: dict[str, Any] = {"type": "record", "name": "Order", "namespace": "shop", "fields": [{"name": "id", "type": "long"}]}
producer = Producer({"bootstrap.servers": KAFKA, "linger.ms": 0})
consumer = Consumer({"bootstrap.servers": KAFKA, "group.id": "registry", "enable.auto.commit": False, "fetch.wait.max.ms": 10})
client = SchemaRegistryClient({"url": URL})


def registry() -> SchemaRegistryClient:
    """Returns the client without what it has cached. A new one would load the system's certificates each time."""
    client.clear_caches()
    return client


def round_trip(topic: str, serializer: Callable[..., Any], deserializer: Callable[..., Any], value: object) -> Any:
    context = SerializationContext(topic, MessageField.VALUE, [])
    data = serializer(value, context)
    delivered: list[Any] = []
    producer.list_topics(topic, 60)  # creates it, which produce would do only after a second
    producer.produce(topic, data, partition=0, headers=context.headers, on_delivery=lambda _, m: delivered.append(m))
    assert producer.flush(60) == 0
    consumer.assign([TopicPartition(topic, 0, delivered[0].offset())])
    message: Any = consumer.poll(60)
    client.clear_caches()
    decoded = deserializer(message.value(), SerializationContext(topic, MessageField.VALUE, message.headers()))
    assert decoded == value, (decoded, value)
    return message


def refusal(call: Callable[[], object]) -> SchemaRegistryError:
    try:
        call()
    except SchemaRegistryError as error:
        return error
    raise AssertionError("the registry did not refuse")


def avro() -> None:
    topic, text = "registry-avro", json.dumps(ORDER)
    round_trip(topic, AvroSerializer(registry(), text), AvroDeserializer(registry()), {"id": 1})
    for conf in ({"auto.register.schemas": False}, {"auto.register.schemas": False, "use.latest.version": True}, {"normalize.schemas": True}):
        round_trip(topic, AvroSerializer(registry(), json.dumps(ORDER, indent=2), conf=conf), AvroDeserializer(registry()), {"id": 2})
    in_header = AvroSerializer(registry(), text, conf={"schema.id.serializer": header_schema_id_serializer})
    assert round_trip(topic, in_header, AvroDeserializer(registry()), {"id": 2**40}).headers()[0][0] == "__value_schema_id"
    assert registry().get_versions(topic + "-value") == [1]

    required = Schema(json.dumps({**ORDER, "fields": [*ORDER["fields"], {"name": "note", "type": "string"}]}), "AVRO")
    assert not registry().test_compatibility(topic + "-value", required)
    assert refusal(lambda: registry().register_schema(topic + "-value", required)).error_code == 409

    parcel = {"type": "record", "name": "Parcel", "fields": [{"name": "order", "type": "shop.Order"}]}
    referring = Schema(json.dumps(parcel), "AVRO", [SchemaReference("shop.Order", topic + "-value", 1)])
    round_trip("registry-avro-references", AvroSerializer(registry(), referring), AvroDeserializer(registry()), {"order": {"id": 4}})
    assert refusal(lambda: registry().delete_subject(topic + "-value")).error_code == 42206
    round_trip("registry-avro-string", AvroSerializer(registry(), '"string"'), AvroDeserializer(registry()), "text")


def protobuf() -> None:
    # These files have maps, enums, services, custom options, built-in imports, and imports that become references.
    messages: list[Any] = [
        MonitoredResource(type="disk", labels={"zone": "a"}),
        MonitoredResourceDescriptor(name="disk", labels=[{"key": "zone"}]),
        Operation(name="copy", error={"code": 5}),
    ]
    for message in messages:
        kind = type(message)
        topic = "registry-protobuf-" + kind.__name__
        for conf in ({}, {"auto.register.schemas": False}, {"auto.register.schemas": False, "use.latest.version": True}):
            round_trip(topic, ProtobufSerializer(kind, registry(), conf), ProtobufDeserializer(kind, {}, registry()), message)
        latest = registry().get_latest_version(topic + "-value")
        assert f"message {kind.__name__} {{" in latest.schema.schema_str, latest.schema.schema_str
        assert registry().lookup_schema(topic + "-value", latest.schema).schema_id == latest.schema_id
        assert latest.version == 1


def json_schema() -> None:
    topic = "registry-json"
    address = {"type": "object", "properties": {"city": {"type": "string"}}}
    registry().register_schema("registry-address", Schema(json.dumps(address), "JSON"))
    person = {"title": "Person", "type": "object", "properties": {"home": {"$ref": "address.json"}}}
    schema = Schema(json.dumps(person), "JSON", [SchemaReference("address.json", "registry-address", 1)])
    deserializer = JSONDeserializer(None, schema_registry_client=registry())
    round_trip(topic, JSONSerializer(schema, registry()), deserializer, {"home": {"city": "Bergen"}})
    assert registry().delete_subject(topic + "-value") == [1]
    assert registry().delete_subject(topic + "-value", permanent=True) == [1]
    assert refusal(lambda: registry().get_latest_version(topic + "-value")).error_code == 40401


avro()
protobuf()
json_schema()
consumer.close()
