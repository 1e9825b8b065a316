"""Compares what Tidemark decodes with fastavro and protobuf on random records, and uses each feature that decodes or encodes.

Arguments: the Kafka, Flight and HTTP addresses, and the tidemark binary.
"""

import datetime
import decimal
import io
import json
import random
import subprocess
import sys
import urllib.request
import uuid
from collections.abc import Callable
from typing import Any

import fastavro
from confluent_kafka import KafkaError, Producer
from confluent_kafka.admin import AdminClient, NewTopic
from confluent_kafka.schema_registry import (
    Schema,
    SchemaRegistryClient,
    header_schema_id_serializer,
)
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import (
    descriptor_pb2,
    descriptor_pool,
    duration_pb2,
    message_factory,
    timestamp_pb2,
    wrappers_pb2,
)
from pyarrow import flight

KAFKA, FLIGHT, HTTP, BINARY = sys.argv[1:]
URL = f"http://{HTTP}/registry"
RECORDS = 60
rng = random.Random(1)
registry = SchemaRegistryClient({"url": URL})
admin = AdminClient({"bootstrap.servers": KAFKA})
producer = Producer({"bootstrap.servers": KAFKA, "compression.type": "lz4", "linger.ms": 60_000})
tables = flight.connect(f"grpc://{FLIGHT}")


def create(topic: str, config: dict[str, str] | None = None) -> str:
    admin.create_topics([NewTopic(topic, 1, config=config or {})])[topic].result(60)
    return topic


def send(topic: str, values: list[bytes | None], headers: Any = None) -> list[KafkaError | None]:
    errors: list[KafkaError | None] = []
    for value in values:
        producer.produce(topic, value, headers=headers, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(60) == 0
    return errors


def read(topic: str, **selection: object) -> list[dict[str, Any]]:
    command = json.dumps({"op": "read", "path": ["kafka", f"{topic}@typed"], **selection})
    info = tables.get_flight_info(flight.FlightDescriptor.for_command(command))
    table = tables.do_get(info.endpoints[0].ticket).read_all()
    table.validate(full=True)
    return list(table.to_pylist())


def tidemark(*args: str, stdin: bytes = b"") -> bytes:
    command = [BINARY, *args, "--server", KAFKA, "--registry", URL]
    return subprocess.run(command, input=stdin, stdout=subprocess.PIPE, check=True, timeout=120).stdout


def integer(bits: int, signed: bool = True) -> int:
    low, high = (-(2 ** (bits - 1)), 2 ** (bits - 1) - 1) if signed else (0, 2**bits - 1)
    return rng.choice([low, high, 0, rng.randint(0, 200), rng.randint(low, high)])


def text() -> str:
    return "".join(rng.choices('ab "\\\n\0é漢😀', k=rng.randint(0, 6)))


def real() -> float:
    return rng.choice([0.0, float("inf"), rng.uniform(-1e9, 1e9), rng.random() * 1e-30])


class AvroType:
    """A schema, a maker of its values, and a function from a value of Tidemark's column to fastavro's."""

    def __init__(self, schema: Any, make: Callable[[], Any], plain: Callable[[Any], Any] = lambda v: v) -> None:
        self.schema, self.make, self.plain = schema, make, plain


def name() -> str:
    return f"T{rng.getrandbits(40)}"


def avro_primitives() -> list[AvroType]:
    return [
        AvroType("boolean", lambda: rng.random() < 0.5),
        AvroType("long", lambda: integer(64)),
        AvroType("string", text),
        AvroType("bytes", lambda: rng.randbytes(rng.randint(0, 5))),
    ]


def avro_scalars() -> list[AvroType]:
    def logical(kind: str, logical_type: str, low: int, high: int) -> AvroType:
        return AvroType({"type": kind, "logicalType": logical_type}, lambda: rng.randint(low, high))

    def number(schema: dict[str, Any], precision: int) -> AvroType:
        scale = rng.randint(0, precision)
        schema = {**schema, "logicalType": "decimal", "precision": precision, "scale": scale}
        return AvroType(schema, lambda: decimal.Decimal(f"{rng.randint(1 - 10**precision, 10**precision - 1)}e-{scale}"), decimal.Decimal)

    link = name()
    chain = {"type": "record", "name": link, "fields": [{"name": "n", "type": "long"}, {"name": "next", "type": ["null", link]}]}

    def links() -> dict[str, Any]:
        return {"n": integer(64), "next": links() if rng.random() < 0.7 else None}

    return avro_primitives() + [
        AvroType("int", lambda: integer(32)),
        AvroType("float", real),
        AvroType("double", real),
        AvroType({"type": "enum", "name": name(), "symbols": ["A", "B", "C"]}, lambda: rng.choice("ABC")),
        AvroType({"type": "fixed", "name": name(), "size": 3}, lambda: rng.randbytes(3)),
        AvroType({"type": "string", "logicalType": "uuid"}, lambda: uuid.UUID(int=rng.getrandbits(128)), uuid.UUID),
        AvroType(chain, links, lambda v: {"n": v["n"], "next": json.loads(v["next"] or "null")}),
        logical("int", "date", -100_000, 100_000),
        logical("int", "time-millis", 0, 86_399_999),
        logical("long", "time-micros", 0, 86_399_999_999),
        logical("long", "timestamp-millis", -(10**12), 10**13),
        logical("long", "timestamp-micros", -(10**15), 10**16),
        logical("long", "local-timestamp-micros", -(10**15), 10**16),
        number({"type": "bytes"}, rng.randint(1, 38)),
        number({"type": "bytes"}, 60),
        number({"type": "fixed", "name": name(), "size": 16}, 38),
    ]


def avro_record(types: list[AvroType]) -> AvroType:
    fields = {f"f{i}": t for i, t in enumerate(types)}
    return AvroType(
        {"type": "record", "name": name(), "fields": [{"name": n, "type": t.schema} for n, t in fields.items()]},
        lambda: {n: t.make() for n, t in fields.items()},
        lambda v: {n: t.plain(v[n]) for n, t in fields.items()},
    )


def avro_type(depth: int) -> AvroType:
    kind = rng.choice(["scalar", "optional", "union", "array", "map", "record"]) if depth else "scalar"
    if kind == "scalar":
        return rng.choice(avro_scalars())
    if kind == "record":
        return avro_record([avro_type(depth - 1) for _ in range(rng.randint(1, 4))])
    if kind == "union":
        branches = rng.sample(avro_primitives(), 3)
        return AvroType([b.schema for b in branches], lambda: rng.choice(branches).make(), lambda v: next(x for x in v.values() if x is not None))
    t = avro_type(depth - 1)
    if kind == "optional" and not isinstance(t.schema, list):
        return AvroType(rng.sample(["null", t.schema], 2), lambda: rng.choice([None, t.make()]), lambda v: None if v is None else t.plain(v))
    if kind == "map":
        return AvroType(
            {"type": "map", "values": t.schema},
            lambda: {text(): t.make() for _ in range(rng.randint(0, 3))},
            lambda v: {key: t.plain(x) for key, x in v},
        )
    return AvroType({"type": "array", "items": t.schema}, lambda: [t.make() for _ in range(rng.randint(0, 3))], lambda v: [t.plain(x) for x in v])


def assert_rows(got: list[dict[str, Any]], want: list[dict[str, Any]]) -> None:
    assert len(got) == len(want), (len(got), len(want))
    for row, expected in zip(got, want):
        for column, value in expected.items():
            assert row[column] == value, (column, row[column], value)


def copy_as_json(topic: str) -> None:
    """Appends the topic's records again, as consume prints and produce encodes them."""
    tidemark("produce", topic, "--subject", f"{topic}-value", stdin=tidemark("consume", topic, "--until-end"))


def avro_equals_fastavro() -> None:
    topic, root = create("typed-avro"), avro_record(avro_scalars() + [avro_type(3) for _ in range(50)])
    serializer, parsed = AvroSerializer(registry, json.dumps(root.schema)), fastavro.parse_schema(root.schema)
    records = [serializer(root.make(), SerializationContext(topic, MessageField.VALUE)) for _ in range(RECORDS)]
    assert not any(send(topic, records))
    copy_as_json(topic)
    # The same again with a newer schema, whose columns the older records are converted to.
    newer = {**root.schema, "fields": [*root.schema["fields"], {"name": "added", "type": ["null", "int"], "default": None}]}
    want: list[Any] = [fastavro.schemaless_reader(io.BytesIO(record[5:]), parsed) for record in records]
    for schema in (root.schema, newer):
        registry.register_schema(f"{topic}-value", Schema(json.dumps(schema), "AVRO"))
        rows = read(topic)
        assert not any(row["_error"] for row in rows), [row["_error"] for row in rows]
        assert ("added" in rows[0]) == (schema is newer)
        assert_rows([root.plain(row) for row in rows], want * 2)


Field = descriptor_pb2.FieldDescriptorProto
PROTO_SCALARS: dict[Any, Callable[[], Any]] = {
    **dict.fromkeys([Field.TYPE_INT32, Field.TYPE_SINT32, Field.TYPE_SFIXED32], lambda: integer(32)),
    **dict.fromkeys([Field.TYPE_INT64, Field.TYPE_SINT64, Field.TYPE_SFIXED64], lambda: integer(64)),
    **dict.fromkeys([Field.TYPE_UINT32, Field.TYPE_FIXED32], lambda: integer(32, False)),
    **dict.fromkeys([Field.TYPE_UINT64, Field.TYPE_FIXED64], lambda: integer(64, False)),
    **dict.fromkeys([Field.TYPE_FLOAT, Field.TYPE_DOUBLE], real),
    Field.TYPE_BOOL: lambda: rng.random() < 0.5,
    Field.TYPE_STRING: text,
    Field.TYPE_BYTES: lambda: rng.randbytes(rng.randint(0, 5)),
    Field.TYPE_ENUM: lambda: rng.randint(0, 1),
}


def protobuf_class() -> Any:
    """Returns a message with every type as a plain field, a list, a map's value and a member of a oneof."""
    imports = [module.DESCRIPTOR.name for module in (duration_pb2, timestamp_pb2, wrappers_pb2)]
    file = descriptor_pb2.FileDescriptorProto(name="typed.proto", package="typed", syntax="proto3", dependency=imports)
    file.enum_type.add(name="Color", value=[{"name": "RED", "number": 0}, {"name": "BLUE", "number": 1}])
    types: list[dict[str, Any]] = [{"type": t, "type_name": ".typed.Color" if t == Field.TYPE_ENUM else None} for t in PROTO_SCALARS]
    types += [{"type": Field.TYPE_MESSAGE, "type_name": f".google.protobuf.{n}"} for n in ("Timestamp", "Duration", "Int64Value", "StringValue")]
    for message_name in ("Inner", "Outer"):
        message = file.message_type.add(name=message_name, oneof_decl=[{"name": "choice"}])
        numbers = iter(rng.sample(range(1, 3000), 4 * len(types)))
        for i, kind in enumerate(types):
            key = {"name": "key", "number": 1, "label": Field.LABEL_OPTIONAL, "type": rng.choice([Field.TYPE_STRING, Field.TYPE_SINT64])}
            value = {"name": "value", "number": 2, "label": Field.LABEL_OPTIONAL, **kind}
            message.nested_type.add(name=f"Map{i}Entry", field=[key, value], options={"map_entry": True})
            entry = f".typed.{message_name}.Map{i}Entry"
            message.field.add(name=f"map{i}", number=next(numbers), label=Field.LABEL_REPEATED, type=Field.TYPE_MESSAGE, type_name=entry)
            message.field.add(name=f"list{i}", number=next(numbers), label=Field.LABEL_REPEATED, **kind)
            message.field.add(name=f"plain{i}", number=next(numbers), label=Field.LABEL_OPTIONAL, **kind)
        for i, kind in enumerate(types):
            message.field.add(name=f"one{i}", number=next(numbers), label=Field.LABEL_OPTIONAL, oneof_index=0, **kind)
        types.append({"type": Field.TYPE_MESSAGE, "type_name": ".typed.Inner"})
    pool = descriptor_pool.Default()
    pool.Add(file)
    return message_factory.GetMessageClass(pool.FindMessageTypeByName("typed.Outer"))


def is_map(field: Any) -> bool:
    return bool(field.message_type and field.message_type.GetOptions().map_entry)


def protobuf_value(field: Any) -> Any:
    if not field.message_type:
        return PROTO_SCALARS[field.type]()
    if field.message_type.name in ("Timestamp", "Duration"):
        return {"seconds": rng.randint(0, 10**10), "nanos": 1000 * rng.randrange(10**6)}
    return protobuf_fields(field.message_type)


def protobuf_fields(descriptor: Any) -> dict[str, Any]:
    fields: dict[str, Any] = {}
    for field in rng.sample(list(descriptor.fields), rng.randint(0, min(len(descriptor.fields), 30))):
        if is_map(field):
            key, value = field.message_type.fields
            fields[field.name] = {protobuf_value(key): protobuf_value(value) for _ in range(rng.randint(0, 3))}
        elif field.name.startswith("list"):
            fields[field.name] = [protobuf_value(field) for _ in range(rng.randint(0, 3))]
        else:
            fields[field.name] = protobuf_value(field)
    return fields


def assert_protobuf_value(field: Any, got: Any, want: Any) -> None:
    kind = field.message_type.name if field.message_type else None
    if kind == "Inner":
        assert_protobuf(got, want)
        return
    if kind == "Timestamp":
        want = want.ToDatetime(datetime.UTC)
    elif kind == "Duration":
        want = want.ToTimedelta()
    elif kind:
        want = want.value
    elif field.enum_type:
        want = field.enum_type.values_by_number[want].name
    assert got == want, (field.name, got, want)


def assert_protobuf(row: dict[str, Any], message: Any) -> None:
    for field in message.DESCRIPTOR.fields:
        got, want = row[field.name], getattr(message, field.name)
        if is_map(field):
            assert sorted(key for key, _ in got) == sorted(want), (field.name, got, want)
            for key, value in got:
                assert_protobuf_value(field.message_type.fields[1], value, want[key])
        elif field.name.startswith("list"):
            for element, expected in zip(got, want, strict=True):
                assert_protobuf_value(field, element, expected)
        elif field.has_presence and not message.HasField(field.name):
            assert got is None, (field.name, got)
        else:
            assert_protobuf_value(field, got, want)


def protobuf_equals_the_library() -> None:
    topic, outer = create("typed-protobuf"), protobuf_class()
    serializer = ProtobufSerializer(outer, registry, {"schema.id.serializer": header_schema_id_serializer})
    context = SerializationContext(topic, MessageField.VALUE, [])
    serializer(outer(), context)
    payloads = [outer(**protobuf_fields(outer.DESCRIPTOR)).SerializeToString() for _ in range(RECORDS)]
    payloads += [a + b for a, b in zip(payloads[:10], payloads[10:])]  # which merges them
    assert not any(send(topic, list(payloads), context.headers))
    copy_as_json(topic)
    for row, payload in zip(read(topic), payloads * 2, strict=True):
        assert row["_error"] is None, row["_error"]
        assert_protobuf(row, outer.FromString(payload))


def bad_records_are_rows_with_a_reason() -> None:
    topic = create("typed-json")
    schema = {"title": "Order", "type": "object", "properties": {"id": {"type": "integer"}, "_key": {"type": "string"}}}
    first = JSONSerializer(json.dumps(schema), registry)({"id": 1}, SerializationContext(topic, MessageField.VALUE))
    registry.register_schema(f"{topic}-key", Schema('"string"', "AVRO"))
    assert not any(send(topic, [first, None, b"\xff", b'{"id": 2, "other": 1}']))
    tidemark("produce", topic, "--subject", f"{topic}-value", "--key-subject", f"{topic}-key", "-K", "=", stdin=b'alice={"id": 3}\n')
    rows = read(topic)
    assert [(row["id"], row["__key"], bool(row["_error"])) for row in rows] == [
        (1, None, False), (None, None, False), (None, None, True), (2, None, False), (3, "alice", False),
    ], rows
    assert read(topic, columns=["_offset"], filter="id > 1", limit=1) == [{"_offset": 3}]
    assert tidemark("consume", topic, "-e", "--from", "4", "--keys") == b'"alice"\t{"id":3}\n'
    assert tidemark("consume", topic, "-e", "--max", "1", "--format", "%s") == first
    printed = subprocess.check_output([BINARY, "read", f"kafka.{topic}@typed", "--flight", FLIGHT, "--from", "3", "-c", "id", "--format", "csv"])
    assert printed.split() == [b"id", b"2", b"3"], printed


def the_broker_refuses_what_does_not_fit_and_the_console_finds_the_rest() -> None:
    topic = create("typed-checked", {"tidemark.value.schema.validation": "true"})
    schema = {"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]}
    good = AvroSerializer(registry, json.dumps(schema))({"id": 4711}, SerializationContext(topic, MessageField.VALUE))
    foreign = AvroSerializer(registry, '"long"')(1, SerializationContext("typed-other", MessageField.VALUE))
    for bad in (good[:-1], foreign, b'{"id": 1}'):
        [error] = send(topic, [bad])
        assert error and error.code() == KafkaError.INVALID_RECORD, error
    assert not any(send(topic, [good, None]))
    assert [row["id"] for row in read(topic)] == [4711, None]

    search = urllib.request.Request(f"http://{HTTP}/api/v1/topic/search?name={topic}", b'{"text": "4711"}', {"Content-Type": "application/json"})
    with urllib.request.urlopen(search, timeout=60) as events:
        found = [event["record"]["value"] for event in map(json.loads, events) if "record" in event]
    assert [(value["data"], value["format"], value["size"]) for value in found] == [('{"id":4711}', "avro", len(good))], found


avro_equals_fastavro()
protobuf_equals_the_library()
bad_records_are_rows_with_a_reason()
the_broker_refuses_what_does_not_fit_and_the_console_finds_the_rest()
