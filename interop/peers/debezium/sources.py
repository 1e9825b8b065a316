"""Captures the extreme values, keys and deletes of real PostgreSQL, MySQL and MongoDB with Debezium, in each encoding and in the modes
that change a value's form. Each value must be stored exactly or be reported.

Usage: debezium/sources.py TIDEMARK KAFKA FLIGHT CACHE REGISTRY
"""

import base64
import datetime as dt
import json
import re
import tempfile
import urllib.request
import uuid
from collections.abc import Iterator
from contextlib import ExitStack
from decimal import Decimal
from pathlib import Path
from typing import Any

import bson
import duckdb
import pyarrow as pa
import pyarrow.compute as pc
from peers.debezium.rig import (
    REGISTRY,
    MongoDB,
    MySQL,
    Postgres,
    Settings,
    encoding,
    read,
    start_connect,
    tidemark,
    until,
)
from peers.debezium.values import (
    CHANGED_BY_DEBEZIUM,
    MYSQL,
    POSTGRESQL,
    REPORTED,
    Columns,
)

ENCODINGS = ("typed", "bare", "avro")
STREAMED = 1000  # added to the id of a row that is written after the snapshot
STRINGS = {"decimal.handling.mode": "string", "time.precision.mode": "isostring", "interval.handling.mode": "string", "binary.handling.mode": "hex"}
NUMBERS = {"time.precision.mode": "connect", "value.converter.decimal.format": "NUMERIC"}


def flatten(mode: str, transform: str = "io.debezium.transforms.ExtractNewRecordState") -> Settings:
    return {"transforms": "flat", "transforms.flat.type": transform, "transforms.flat.delete.tombstone.handling.mode": mode}


# A connector's name ends in its encoding.
FLATTENED = {
    "drop_bare": flatten("drop"), "tombstone_typed": flatten("tombstone"), "tombstone_bare": flatten("tombstone"),
    "to_tombstone_avro": flatten("delete-to-tombstone"), "rewrite_bare": flatten("rewrite"), "rewrite_avro": flatten("rewrite"),
    "both_typed": flatten("rewrite-with-tombstone"),
}
PG_CONNECTORS: dict[str, Settings] = {f"pg_{name}": {} for name in ENCODINGS} | {
    "pg_strings_typed": STRINGS, "pg_strings_bare": STRINGS, "pg_numbers_typed": NUMBERS, "pg_numbers_avro": NUMBERS,
    "pg_doubles_bare": {"decimal.handling.mode": "double"}, "pg_structured_typed": {"time.precision.mode": "structured"},
} | {name: settings | {"table.include.list": "public.notes"} for name, settings in FLATTENED.items()}
MYSQL_CONNECTORS = {"my_typed": {"column.propagate.source.type": ".*"}, "my_bare": {}, "my_avro": {"bigint.unsigned.handling.mode": "precise"}}
MONGO_CONNECTORS: dict[str, Settings] = {f"mongo_{name}": {} for name in ENCODINGS} | {
    "mongo_flat_bare": flatten("rewrite-with-tombstone", "io.debezium.connector.mongodb.transforms.ExtractNewDocumentState")
    | {"collection.include.list": "shop.notes"},
}

ENGINE = duckdb.connect(config={"autoinstall_known_extensions": False})
# The timestamps of time.precision.mode=connect, whose infinities DuckDB cannot read while they have a zone.
WITHOUT_ZONE = {pa.timestamp("ms", "UTC"): pa.timestamp("ms"), pa.list_(pa.timestamp("ms", "UTC")): pa.list_(pa.timestamp("ms"))}

OBJECT_ID = "65b9f2c0a1b2c3d4e5f60718"
# No two of these are the same key.
DOCUMENT_IDS = [bson.ObjectId(OBJECT_ID), OBJECT_ID, 1, "1", "oar", 2**62 + 1, 1.5, {"shop": "north", "n": bson.Int64(1)}, dt.datetime(1960, 1, 1),
                bson.Binary.from_uuid(uuid.UUID(int=1))]
DOCUMENT = {
    "owner": bson.ObjectId(OBJECT_ID), "big": 2**63 - 1, "ratio": 0.1, "nan": float("nan"), "price": bson.Decimal128("12345678901234567890.10"),
    "at": dt.datetime(1960, 1, 1, 0, 0, 0, 1000), "far": bson.DatetimeMS(2**62), "raw": b"\x00\xff", "uid": bson.Binary.from_uuid(uuid.UUID(int=1)),
    "pattern": bson.Regex("^a", "i"), "tick": bson.Timestamp(5, 6), "items": [{"n": bson.Int64(1), "at": dt.datetime(2026, 1, 31)}], "word": "(5)",
}
SHAPES = [1, 1.5, "text", [1, "a"], {"a": 1}, dt.datetime(2026, 1, 31), bson.MinKey(), bson.Code("f()"), None]
STORED_DOCUMENT = DOCUMENT | {
    "owner": OBJECT_ID, "nan": "nan", "price": "12345678901234567890.10", "at": dt.datetime(1960, 1, 1, 0, 0, 0, 1000, dt.UTC),
    "far": "146140482-04-24T15:36:27.904Z", "raw": "AP8=", "uid": str(uuid.UUID(int=1)), "pattern": {"$regex": "^a", "$options": "i"},
    "tick": {"$timestamp": {"t": 5, "i": 6}}, "items": [{"n": 1, "at": dt.datetime(2026, 1, 31, tzinfo=dt.UTC)}],
}


def cases(columns: Columns) -> Iterator[tuple[int, str, str, str]]:
    """Yields an id, a column, and a value as the source and as DuckDB spell it."""
    values = [(name, value) for name, (_, _, values) in columns.items() for value in values]
    for id, (name, value) in enumerate(values):
        yield (id, name, value, value) if isinstance(value, str) else (id, name, value[0], value[1])


def inserts(columns: Columns, first_id: int) -> str:
    return "".join(f"insert into edges (id, {name}) values ({first_id + id}, {literal});\n" for id, name, literal, _ in cases(columns))


def create(columns: Columns) -> str:
    return f"""create table edges (id integer primary key, {', '.join(f'{name} {column[0]}' for name, column in columns.items())});
        create table notes (id integer primary key, views integer not null, body text);
        create table stock (id integer not null, shop varchar(9) not null, constraint stock_key primary key (id));
        insert into notes values (1, 0, repeat('long ', 2000)), (2, 0, 'two'), (3, 0, 'three');
        insert into stock values (1, 'north');""" + inserts(columns, 0)


def changes(columns: Columns, drop_key: str) -> str:
    return inserts(columns, STREAMED) + f"""
        update notes set views = 1 where id = 1; delete from notes where id = 2; update notes set id = 4 where id = 3;
        insert into notes values (5, 0, repeat('long ', 2000)); update notes set id = 6 where id = 5;
        alter table stock drop {drop_key}, add primary key (shop, id);
        insert into stock values (1, 'south'), (1, 'west'); delete from stock where shop = 'west';
        insert into notes values (9, 0, 'farewell');"""


def topic_of(connector: str, table: str) -> str:
    return f"{connector}.{'public' if connector in PG_CONNECTORS else 'shop'}.{table}"


def capture(stack: ExitStack) -> None:
    directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
    postgres, mysql, mongo = Postgres(stack, directory), MySQL(stack, directory), MongoDB(stack, directory)
    postgres.sql(create(POSTGRESQL) + """alter table notes alter body set storage external; update notes set body = body || '';
        create publication everything for all tables;""")
    mysql.sql(create(MYSQL))
    mongo.shop.edges.insert_one({"_id": 0} | DOCUMENT)
    mongo.shop.notes.insert_many([{"_id": 1, "views": 0, "draft": True}, {"_id": 2, "views": 0}])
    connectors: dict[str, Any] = {}
    for db, named in (postgres, PG_CONNECTORS), (mysql, MYSQL_CONNECTORS), (mongo, MONGO_CONNECTORS):
        connectors |= {name: db.connector(name) | encoding(name.rpartition("_")[2]) | settings for name, settings in named.items()}
    for name in connectors:
        tidemark("topic", "create", topic_of(name, "notes"))
    # A key that gains a column is not compatible.
    request = urllib.request.Request(f"{REGISTRY}/config", b'{"compatibility": "NONE"}', {"Content-Type": "application/json"}, method="PUT")
    urllib.request.urlopen(request, timeout=60).close()
    worker = start_connect(stack, directory, connectors)

    def await_notes(mark: bytes) -> None:
        for name in connectors:
            def arrived(name: str = name) -> bool:
                assert worker.poll() is None, "Kafka Connect has ended"
                return any(mark in (value or b"") for value in read("kafka." + topic_of(name, "notes"))["value"].to_pylist())

            until(f"{name} sends {mark!r}", arrived)

    await_notes(b"")
    postgres.sql(changes(POSTGRESQL, "constraint stock_key"))
    mysql.sql(changes(MYSQL, "primary key"))
    mongo.shop.edges.insert_one({"_id": STREAMED} | DOCUMENT)
    mongo.shop.ids.insert_many([{"_id": id, "n": n} for n, id in enumerate(DOCUMENT_IDS)])
    mongo.shop.gone.insert_many([{"_id": id, "n": n} for n, id in enumerate(DOCUMENT_IDS)])
    mongo.shop.gone.delete_many({"n": {"$ne": 1}})
    mongo.shop.shapes.insert_many([{"v": value} for value in SHAPES])
    mongo.shop.notes.update_one({"_id": 1}, {"$set": {"views": 1.5}, "$unset": {"draft": ""}})
    mongo.shop.notes.delete_one({"_id": 2})
    mongo.shop.notes.insert_one({"_id": 9, "body": "farewell"})
    await_notes(b"farewell")


def ingest(connector: str, source: str, *flags: str) -> tuple[pa.Table, list[str]]:
    """Returns the table that a topic gives, and the reasons in its errors table."""
    name = f"{connector}_{source}"
    tidemark("ingest", "create", name, "--topic", topic_of(connector, source), "--wait", *flags)
    errors = json.loads(tidemark("ingest", "describe", name, "--output", "json"))["errors"]
    tidemark("ingest", "delete", name)
    return read(name), read(f"{name}_errors")["reason"].to_pylist() if errors else []


def declarations(connector: str, columns: Columns) -> str:
    """Without schemas nothing says what a number or a string stands for. With them, only a few types need a choice."""
    declared = {name: kind for name, (_, kind, _) in columns.items() if kind}
    if not connector.endswith("bare") and "strings" not in connector:
        declared = {name: kind for name, kind in declared.items() if name == "elapsed"}
    if "strings" in connector:
        declared = {name: kind for name, kind in declared.items() if name not in ("bytes", "span")}
    return ", ".join(f'"{name}" {kind}' for name, kind in ({"id": "int32"} | declared).items())


def is_equal(stored: pa.Table, name: str, want: str) -> bool:
    if name in ("spot", "shape"):
        return wkb_of(stored[name][0].as_py()["wkb"]) == bytes.fromhex(want)
    values = stored[name]
    if values.type in WITHOUT_ZONE:
        values = values.cast(WITHOUT_ZONE[values.type])
    ENGINE.register("stored", pa.table({name: values}))
    kind = ENGINE.sql("from stored").types[0]
    if name in ("wide", "amount", "hundreds") and kind == "VARCHAR":
        return Decimal(stored[name][0].as_py()) == Decimal(want.strip("'"))
    return ENGINE.sql(f'select "{name}" is not distinct from ({want})::{kind} from stored').fetchall() == [(True,)]


def wkb_of(value: bytes | str) -> bytes:
    return base64.b64decode(value) if isinstance(value, str) else value


def check_values(connector: str, columns: Columns) -> Iterator[str]:
    rows, reasons = ingest(connector, "edges", "--schema", declarations(connector, columns))
    reported = 0
    for id, name, literal, want in cases(columns):
        value = f"{name} = {literal}"
        changed = any(mode in connector and re.match(pattern, value) for mode, pattern in CHANGED_BY_DEBEZIUM)
        for stored in (rows.filter(pc.field("id") == id), rows.filter(pc.field("id") == STREAMED + id)):
            if stored.num_rows == 0:
                reported += 1
                if value not in REPORTED and not changed:
                    yield f"{value} is not stored: {[reason for reason in reasons if name in reason]}"
            elif not changed and not is_equal(stored, name, want):
                yield f"{value} is stored as {stored[name].type} {stored[name].to_string()}"
    if reported != len(reasons):
        yield f"{reported} rows are missing, and {len(reasons)} are reported"


def differences(got: object, want: object) -> Iterator[str]:
    if got != want:
        yield f"got {got!r:.1500}, want {want!r:.1500}"


def check_notes(connector: str) -> Iterator[str]:
    """A large value that did not change, deletes and updates of the key."""
    flags = ["--primary-key", "id"] if connector.startswith("rewrite") else ["--format", "debezium"]
    rows, reasons = ingest(connector, "notes", *flags)
    long = "long " * 2000
    want = {1: (1, long), 4: (0, "three"), 9: (0, "farewell")}
    if connector.startswith("drop"):
        want |= {2: (0, "two"), 3: (0, "three"), 5: (0, long)}
    if connector in MYSQL_CONNECTORS:
        want[6] = (0, long)
    yield from differences({row.pop("id"): tuple(row.values()) for row in rows.to_pylist()}, want)
    yield from differences(["REPLICA IDENTITY" in reason for reason in reasons], [] if 6 in want else [True])


def check_stock(connector: str) -> Iterator[str]:
    """A key that gains a column, also where the old one was named."""
    name = f"{connector}_stock"
    tidemark("ingest", "create", name, "--topic", topic_of(connector, "stock"), *(["--primary-key", "id"] if connector.endswith("typed") else []))

    def state() -> Any:
        return json.loads(tidemark("ingest", "describe", name, "--output", "json"))

    until(f"{name} names a command", lambda: "`" in state().get("reason", ""))
    yield from differences(read(name, stale=True).to_pylist(), [{"id": 1, "shop": "north"}])
    tidemark(*state()["reason"].split("`")[1].split()[1:])
    until(f"{name} goes on", lambda: state()["lag"] == 0)
    yield from differences((sorted(read(name)["shop"].to_pylist()), state()["errors"]), (["north", "south"], 0))


def check_documents(connector: str) -> Iterator[str]:
    rows, reasons = ingest(connector, "notes", "--format", "debezium")
    got = {str(row.pop("_id")): {name: value for name, value in row.items() if value is not None} for row in rows.to_pylist()}
    yield from differences((got, reasons), ({"1": {"views": 1.5}, "9": {"body": "farewell"}}, []))
    if "flat" in connector:
        return
    rows, reasons = ingest(connector, "ids")
    yield from differences((sorted(rows["n"].to_pylist()), reasons), (list(range(len(DOCUMENT_IDS))), []))
    rows, reasons = ingest(connector, "gone")
    yield from differences((rows.to_pylist(), reasons), ([{"_id": f'"{OBJECT_ID}"', "n": 1}], []))
    rows, reasons = ingest(connector, "shapes")
    yield from differences((rows.num_rows, reasons), (len(SHAPES), []))
    rows, reasons = ingest(connector, "edges")
    yield from differences((rows.num_rows, reasons), (2, []))
    for row in rows.drop_columns("_id").to_pylist():
        yield from differences(row | {"nan": str(row["nan"]).lower()}, STORED_DOCUMENT)


def check() -> None:
    checks = [(name, check_documents(name)) for name in MONGO_CONNECTORS] + [(name, check_notes(name)) for name in FLATTENED]
    for name in (PG_CONNECTORS | MYSQL_CONNECTORS).keys() - FLATTENED.keys():
        checks += [(name, check_values(name, MYSQL if name in MYSQL_CONNECTORS else POSTGRESQL)), (name, check_notes(name)), (name, check_stock(name))]
    faults = sorted({f"{name}: {fault}" for name, found in checks for fault in found})
    assert not faults, "\n".join(faults)


if __name__ == "__main__":
    with ExitStack() as cleanups:
        capture(cleanups)
    check()
