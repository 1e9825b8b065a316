"""Checks that random pairs of versions which the registry calls compatible reach typed reads and tables, against fastavro and protobuf.

Arguments: the Kafka, Flight and HTTP addresses, the tidemark binary, the first seed and the number of seeds.
"""

import base64
import datetime
import decimal
import io
import json
import random
import re
import struct
import subprocess
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Any

import fastavro
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from pyarrow import flight

KAFKA, FLIGHT, HTTP, BINARY, FIRST_SEED, SEEDS = sys.argv[1:]
PAIRS = 24  # in one record, each as a field
RECORDS = 12  # of each version; every fourth has values from the whole range of their types
EPOCH = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)
rng = random.Random()
registry = SchemaRegistryClient({"url": f"http://{HTTP}/registry"})
admin = AdminClient({"bootstrap.servers": KAFKA})
producer = Producer({"bootstrap.servers": KAFKA})
tables = flight.connect(f"grpc://{FLIGHT}")


def name() -> str:
    return f"n{rng.getrandbits(32):x}"


def integer(bits: int, signed: bool, extreme: bool) -> int:
    low, high = (-(2 ** (bits - 1)), 2 ** (bits - 1) - 1) if signed else (0, 2**bits - 1)
    return rng.choice([low, high, rng.randint(low, high)]) if extreme else rng.randint(0, 1)


def some_bytes(extreme: bool) -> bytes:
    return b"\xff" + name().encode() if extreme and rng.random() < 0.3 else name().encode()


@dataclass
class Record:
    data: bytes
    written: dict[str, Any]  # by the field's name in the first version
    resolved: dict[str, Any] | None  # what the library reads with the second version, unless it fails
    extreme: bool


@dataclass
class Versions:
    """Two versions of a subject."""

    schemas: list[Schema]
    make: Callable[[int, bool], Record]
    plain: Callable[[dict[str, Any]], dict[str, Any]] = lambda row: row  # makes a typed row like the library's
    renamed: dict[str, str] = field(default_factory=dict)


def compatible(subject: str, old: Schema, new: Schema) -> bool:
    registry.register_schema(subject, old)
    return bool(registry.test_compatibility(subject, new))


def spellings(value: Any) -> set[Any]:
    """Returns the forms that a scalar may have in a column without a loss."""
    if isinstance(value, datetime.datetime):
        micros = (value - EPOCH) // datetime.timedelta(microseconds=1)
        return {value, micros, decimal.Decimal(micros) / 1000}
    if isinstance(value, bytes):
        return {value, base64.b64encode(value).decode(), value.replace(b"\xff", b"\\xFF").decode()}
    return {value}


def readings(cell: Any) -> set[Any]:
    """Returns what a scalar in a column may stand for."""
    found = spellings(cell)
    if isinstance(cell, str):
        found |= {{"true": True, "false": False}.get(cell, cell)}
        if re.fullmatch(r"-?\d+(\.\d+)?(e[-+]?\d+)?", cell):
            found |= {decimal.Decimal(cell)} | ({float(cell)} if re.search("[.e]", cell) else set())
        if re.match(r"\d{4}-\d\d-\d\dT", cell):
            found |= spellings(datetime.datetime.fromisoformat(cell))
        if re.fullmatch(r"V\d", cell):  # the symbols of Protobuf's enum
            found.add(int(cell[1]))
    return found


def scalars(value: Any) -> Iterator[Any]:
    if isinstance(value, str) and value[:1] in ("{", "[", '"'):
        value = json.loads(value, parse_float=str)
    if isinstance(value, dict):
        value = list(value.values())
    if isinstance(value, list | tuple):
        for member in value:
            yield from scalars(member)
    elif value is not None:
        yield value


def assert_holds(cell: Any, written: Any, where: object) -> None:
    stored = set().union(*map(readings, scalars(cell)))
    for value in scalars(written):
        assert spellings(value) & stored, (where, value, cell)


def assert_same(got: Any, want: Any, where: object) -> None:
    if isinstance(want, dict):
        got = json.loads(got) if isinstance(got, str) else dict(got)
        assert got.keys() == want.keys(), (where, got, want)
        for key, member in want.items():
            assert_same(got[key], member, (where, key))
    elif isinstance(want, list):
        for element, member in zip(got, want, strict=True):
            assert_same(element, member, where)
    else:
        assert spellings(want) & readings(got), (where, got, want)


# Avro

PRIMITIVES = ["boolean", "int", "long", "float", "double", "string", "bytes"]


def timestamp(unit: str) -> dict[str, str]:
    return {"type": "long", "logicalType": f"timestamp-{unit}"}


def kind(schema: Any) -> str:
    return "union" if isinstance(schema, list) else schema if isinstance(schema, str) else str(schema["type"])


def union(*schemas: Any) -> list[Any]:
    branches = [b for schema in schemas for b in (schema if isinstance(schema, list) else [schema])]
    unique = {b["name"] if "name" in b and isinstance(b, dict) else kind(b): b for b in reversed(branches)}
    return rng.sample(list(unique.values()), len(unique))


def avro_type(depth: int) -> Any:
    shape = rng.choice(["scalar", "scalar", "optional", "union", "array", "map", "record"]) if depth else "scalar"
    if shape == "optional":
        return union("null", avro_type(depth - 1))
    if shape == "union":
        return union(avro_type(depth - 1), avro_type(0))
    if shape in ("array", "map"):
        return {"type": shape, "items" if shape == "array" else "values": avro_type(depth - 1)}
    if shape == "record":
        return {"type": "record", "name": name(), "fields": [{"name": name(), "type": avro_type(depth - 1)} for _ in range(rng.randint(0, 3))]}
    number = {"type": "bytes", "logicalType": "decimal", "precision": rng.randint(4, 38), "scale": 2}
    return rng.choice([*PRIMITIVES, timestamp("millis"), timestamp("micros"), number, {"type": "enum", "name": name(), "symbols": ["A", "B"]}])


def changed_avro_field(old: dict[str, Any]) -> dict[str, Any]:
    new = {"name": old["name"], "type": changed_avro(old["type"])}
    return {**new, "name": name(), "aliases": [old["name"]]} if rng.random() < 0.3 else new


def changed_avro(old: Any) -> Any:
    """Returns a type that is often, but not always, compatible."""
    if rng.random() < 0.25:
        return union(old, rng.choice(["null", "string", "double", avro_type(1)]))
    match kind(old):
        case "union":
            return union(*[changed_avro(b) if b != "null" and rng.random() < 0.5 else b for b in old])
        case "array" | "map":
            return {key: value if key == "type" else changed_avro(value) for key, value in old.items()}
        case "record":
            fields = [changed_avro_field(f) for f in old["fields"] if rng.random() < 0.85]
            added = rng.choice([("string", "d"), (["null", "int"], None), ({"type": "array", "items": "long"}, [1, 2])])
            fields.append({"name": name(), "type": added[0], "default": added[1]})
            return {**old, "fields": rng.sample(fields, len(fields))}
        case "enum":
            return {**old, **rng.choice([{"symbols": ["C", "B", "A"]}, {"symbols": ["A"]}, {"symbols": ["C", "A"], "default": "C"}])}
        case "bytes" if old != "bytes":
            return {**old, "precision": old["precision"] + rng.randint(-1, 9)}
        case "int" | "long" | "float":
            return rng.choice(["long", "float", "double", timestamp("millis"), timestamp("micros")])
    return rng.choice(["string", "bytes", old])


def avro_value(schema: Any, extreme: bool) -> Any:
    match kind(schema):
        case "union":
            branch = rng.choice(schema)
            value = avro_value(branch, extreme)
            return (branch["name"], value) if kind(branch) == "record" else value
        case "array":
            return [avro_value(schema["items"], extreme) for _ in range(rng.randint(0, 2))]
        case "map":
            return {name(): avro_value(schema["values"], extreme) for _ in range(rng.randint(0, 2))}
        case "record":
            return {f["name"]: avro_value(f["type"], extreme) for f in schema["fields"]}
        case "enum":
            return rng.choice(schema["symbols"])
        case "bytes" if schema != "bytes":
            return decimal.Decimal(f"{rng.randrange(10 ** schema['precision'])}e-2")
        case "int" | "long":
            if not extreme or isinstance(schema, dict):
                return 1000 * rng.randint(-9999, 9999)
            return rng.choice([rng.randint(-(2**31), 2**31 - 1), rng.randint(-(2**45), 2**45) if schema == "long" else 1])
        case "float" | "double":
            return rng.randint(-9999, 9999) / 8
    return {"null": None, "boolean": rng.random() < 0.5, "string": name(), "bytes": some_bytes(extreme)}[kind(schema)]


def without_unions(schema: Any, cell: Any) -> Any:
    if cell is None:
        return None
    match kind(schema):
        case "union":
            branches = {b["name"] if kind(b) in ("record", "enum") else kind(b): b for b in schema if b != "null"}
            if len(branches) == 1:
                return without_unions(next(iter(branches.values())), cell)
            return next(without_unions(branches[key], value) for key, value in cell.items() if value is not None)
        case "array":
            return [without_unions(schema["items"], element) for element in cell]
        case "map":
            return {key: without_unions(schema["values"], value) for key, value in cell}
        case "record" if schema["fields"]:
            return {f["name"]: without_unions(f["type"], cell[f["name"]]) for f in schema["fields"]}
    return cell


def avro_versions(topic: str) -> Versions:
    def record(fields: list[Any]) -> dict[str, Any]:
        return {"type": "record", "name": "Root", "fields": fields}

    def definition(fields: list[Any]) -> Schema:
        return Schema(json.dumps(record(fields)), "AVRO")

    pairs: list[list[Any]] = []
    while len(pairs) < PAIRS:
        old = {"name": name(), "type": avro_type(2)}
        new = changed_avro_field(old)
        if compatible(f"{topic}-{old['name']}", definition([old]), definition([new])):
            pairs.append([old, new])
    fields = [[pair[version] for pair in pairs] for version in (0, 1)]
    parsed = [fastavro.parse_schema(record(f)) for f in fields]

    def make(version: int, extreme: bool) -> Record:
        out = io.BytesIO()
        fastavro.schemaless_writer(out, parsed[version], avro_value(record(fields[version]), extreme))
        written: Any = fastavro.schemaless_reader(io.BytesIO(out.getvalue()), parsed[version])
        resolved: Any = None
        try:
            resolved = fastavro.schemaless_reader(io.BytesIO(out.getvalue()), parsed[version], parsed[1])
        except UnicodeDecodeError:
            pass
        return Record(out.getvalue(), {pair[0]["name"]: written[pair[version]["name"]] for pair in pairs}, resolved, extreme)

    renamed = {old["name"]: new["name"] for old, new in pairs}
    return Versions([definition(f) for f in fields], make, lambda row: without_unions(record(fields[1]), row), renamed)


# Protobuf

Field = descriptor_pb2.FieldDescriptorProto
FAMILIES = [
    ["int32", "int64", "uint32", "uint64", "bool", "enum"], ["sint32", "sint64"], ["fixed32", "sfixed32"], ["fixed64", "sfixed64"],
    ["string", "bytes"], ["float", "double"],
]


@dataclass
class Member:
    name: str
    type: "str | list[Member]"
    label: str  # single, repeated or map
    number: int


def protobuf_member(number: int, depth: int) -> Member:
    label = rng.choice(["single", "single", "repeated", "map"])
    if depth and rng.random() < 0.3:
        return Member(name(), [protobuf_member(n + 1, depth - 1) for n in range(rng.randint(0, 3))], label, number)
    return Member(name(), rng.choice(rng.choice(FAMILIES + FAMILIES[:1] * 2)), label, number)


def changed_member(old: Member) -> Member:
    new = Member(name() if rng.random() < 0.3 else old.name, old.type, old.label, old.number)
    if isinstance(old.type, list):
        new.type = [changed_member(m) for m in old.type if rng.random() < 0.85] + [protobuf_member(9, 0)]
    else:
        new.type = rng.choice(next(family for family in FAMILIES if old.type in family))
    if old.label != "map" and rng.random() < 0.25:
        new.label = "single" if old.label == "repeated" else "repeated"
    return new


def add_members(message: Any, path: str, members: list[Member]) -> None:
    for m in members:
        described: dict[str, Any] = {"type": Field.TYPE_MESSAGE, "type_name": f"{path}.M{m.number}"}
        if isinstance(m.type, list):
            add_members(message.nested_type.add(name=f"M{m.number}"), described["type_name"], m.type)
        else:
            described = {"type": Field.Type.Value(f"TYPE_{m.type.upper()}"), "type_name": ".E" if m.type == "enum" else None}
        if m.label == "map":
            entry = f"{m.name.capitalize()}Entry"
            key = {"name": "key", "number": 1, "label": Field.LABEL_OPTIONAL, "type": Field.TYPE_STRING}
            value = {"name": "value", "number": 2, "label": Field.LABEL_OPTIONAL, **described}
            message.nested_type.add(name=entry, field=[key, value], options={"map_entry": True})
            described = {"type": Field.TYPE_MESSAGE, "type_name": f"{path}.{entry}"}
        message.field.add(name=m.name, number=m.number, label=Field.LABEL_OPTIONAL if m.label == "single" else Field.LABEL_REPEATED, **described)


def protobuf_file(members: list[Member]) -> descriptor_pb2.FileDescriptorProto:
    file = descriptor_pb2.FileDescriptorProto(name="root.proto", syntax="proto3")
    file.enum_type.add(name="E", value=[{"name": "V0", "number": 0}, {"name": "V1", "number": 1}])
    add_members(file.message_type.add(name="Root"), ".Root", members)
    return file


def protobuf_value(member: Member, extreme: bool) -> Any:
    def one() -> Any:
        if isinstance(member.type, list):
            return {m.name: protobuf_value(m, extreme) for m in member.type}
        if member.type[-2:] in ("32", "64"):
            return integer(int(member.type[-2:]), member.type[0] in "is", extreme)
        return {"bool": rng.random() < 0.5, "enum": rng.randint(0, 1), "string": name(), "bytes": some_bytes(extreme)}.get(member.type, 0.5)

    count = rng.randint(0, 2) if extreme else 1
    return one() if member.label == "single" else [one() for _ in range(count)] if member.label == "repeated" else {name(): one() for _ in range(count)}


def protobuf_fields(members: list[Member], message: Any) -> dict[str, Any]:
    def of(member: Member) -> Any:
        def one(value: Any) -> Any:
            return protobuf_fields(member.type, value) if isinstance(member.type, list) else value

        value = getattr(message, member.name)
        if member.label == "single":
            return None if isinstance(member.type, list) and not message.HasField(member.name) else one(value)
        return [one(element) for element in value] if member.label == "repeated" else {key: one(value[key]) for key in value}

    return {member.name: of(member) for member in members}


def protobuf_versions(topic: str) -> Versions:
    def definition(members: list[Member]) -> Schema:
        return Schema(base64.b64encode(protobuf_file(members).SerializeToString()).decode(), "PROTOBUF")

    def message_class(members: list[Member]) -> Any:
        pool = descriptor_pool.DescriptorPool()
        pool.Add(protobuf_file(members))
        return message_factory.GetMessageClass(pool.FindMessageTypeByName("Root"))

    pairs: list[list[Member]] = []
    while len(pairs) < PAIRS:
        old = protobuf_member(len(pairs) + 1, 2)
        new = changed_member(old)
        if compatible(f"{topic}-{old.name}", definition([old]), definition([new])):
            pairs.append([old, new])
    members = [[pair[version] for pair in pairs] for version in (0, 1)]
    classes = [message_class(m) for m in members]

    def make(version: int, extreme: bool) -> Record:
        values = {m.name: protobuf_value(m, extreme) for m in members[version]}
        data = classes[version](**values).SerializeToString(deterministic=True)
        resolved = None
        if b"\xffn" not in data or version == 1:  # which may not be a string
            resolved = protobuf_fields(members[1], classes[1].FromString(data))
        return Record(b"\0" + data, {pair[0].name: values[pair[version].name] for pair in pairs}, resolved, extreme)

    return Versions([definition(m) for m in members], make, renamed={old.name: new.name for old, new in pairs})


# JSON Schema


def closed(properties: dict[str, Any]) -> dict[str, Any]:
    return {"type": "object", "properties": properties, "additionalProperties": False}


def json_type(depth: int) -> dict[str, Any]:
    shape = rng.choice(["scalar", "scalar", "array", "object"]) if depth else "scalar"
    if shape == "array":
        return {"type": "array", "items": json_type(depth - 1)}
    if shape == "object":
        return closed({name(): json_type(depth - 1) for _ in range(rng.randint(0, 2))})
    return rng.choice([{"type": t} for t in ("boolean", "integer", "number", "string")] + [{"type": "string", "format": "date-time"}])


def changed_json(old: dict[str, Any]) -> dict[str, Any]:
    if rng.random() < 0.3:
        return {"anyOf": [old, rng.choice([{"type": "null"}, json_type(1)])]}
    if old["type"] == "array":
        return {**old, "items": changed_json(old["items"])}
    if old["type"] == "object":
        return closed({**{key: changed_json(value) for key, value in old["properties"].items()}, name(): json_type(0)})
    return {"type": rng.choice([old["type"], "number"])}


def json_value(schema: dict[str, Any]) -> Any:
    match schema.get("type"):
        case None:
            return json_value(rng.choice(schema["anyOf"]))
        case "array":
            return [json_value(schema["items"]) for _ in range(rng.randint(0, 2))]
        case "object":
            return {key: json_value(value) for key, value in schema["properties"].items()}
        case "string" if "format" in schema:
            return EPOCH + datetime.timedelta(microseconds=rng.getrandbits(50))
    return {"null": None, "boolean": True, "integer": rng.getrandbits(50), "number": rng.getrandbits(20) / 8, "string": name()}[schema["type"]]


def json_versions(topic: str) -> Versions:
    def definition(properties: dict[str, Any]) -> Schema:
        return Schema(json.dumps(closed(properties)), "JSON")

    properties: list[dict[str, Any]] = [{}, {}]
    while len(properties[0]) < PAIRS:
        key, old = name(), json_type(2)
        new = changed_json(old)
        if compatible(f"{topic}-{key}", definition({key: old}), definition({key: new})):
            properties[0][key], properties[1][key] = old, new

    def make(version: int, _: bool) -> Record:
        value = json_value(closed(properties[version]))
        return Record(json.dumps(value, default=datetime.datetime.isoformat).encode(), value, None, False)

    return Versions([definition(p) for p in properties], make)


# All formats


def tidemark(*args: str) -> str:
    return subprocess.run([BINARY, *args, "--flight", FLIGHT], stdout=subprocess.PIPE, text=True, check=True, timeout=300).stdout


def read(*path: str) -> list[dict[str, Any]]:
    info = tables.get_flight_info(flight.FlightDescriptor.for_command(json.dumps({"op": "read", "path": path})))
    rows = [row for endpoint in info.endpoints for row in tables.do_get(endpoint.ticket).read_all().to_pylist()]
    return sorted(rows, key=lambda row: row["_offset"])


def send(topic: str, versions: Versions, version: int) -> list[Record]:
    prefix = struct.pack(">bi", 0, registry.register_schema(f"{topic}-value", versions.schemas[version]))
    records = [versions.make(version, i % 4 == 3) for i in range(RECORDS)]
    for record in records:
        producer.produce(topic, prefix + record.data)
    assert producer.flush(60) == 0
    return records


def check_typed(topic: str, versions: Versions, records: list[Record]) -> None:
    for row, record in zip(read("kafka", f"{topic}@typed"), records, strict=True):
        where = (topic, row["_offset"])
        if row["_error"]:
            changes = "rounded|out of range|no exact value|UTF-8|several values"
            assert (record.extreme and re.search(changes, row["_error"])) or "are not text" in row["_error"], (where, row["_error"])
        elif record.resolved is not None:
            assert_same({key: value for key, value in versions.plain(row).items() if key[0] != "_"}, record.resolved, where)
        elif not versions.renamed:
            for key, value in record.written.items():
                assert_holds(row[key], value, (where, key))


def check_table(ingestion: str, versions: Versions, records: list[Record]) -> None:
    state = tidemark("ingest", "describe", ingestion, "--wait")
    rows = read("default", ingestion)
    assert len(rows) == len(records), state
    for row, record in zip(rows, records):
        for key, value in record.written.items():
            [column] = {key, versions.renamed.get(key, key)} & row.keys()
            assert_holds(row[column], value, (ingestion, row["_offset"], column))


def check(topic: str, versions: Versions, options: list[str]) -> None:
    """One table follows the versions as they come, and the other begins with both."""
    admin.create_topics([NewTopic(topic, 1)])[topic].result(60)
    records = send(topic, versions, 0)
    create = ["ingest", "create", "--topic", topic, "--include", "offset", "--wait", *options]
    tidemark(*create, f"{topic}_early")
    records += send(topic, versions, 1) + send(topic, versions, 0)
    tidemark(*create, f"{topic}_late")
    check_typed(topic, versions, records)
    for ingestion in (f"{topic}_early", f"{topic}_late"):
        check_table(ingestion, versions, records)
        tidemark("ingest", "delete", ingestion)


for seed in range(int(FIRST_SEED), int(FIRST_SEED) + int(SEEDS)):
    for versions_of in (avro_versions, protobuf_versions, json_versions):
        rng.seed(seed)
        topic_name = f"{versions_of.__name__}_{seed}"
        check(topic_name, versions_of(topic_name), ["--lake"] if seed % 2 else [])
