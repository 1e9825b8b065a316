"""What fills a table. A source applies the changes that it is given, and can say when the table has them."""

import datetime
import json
from abc import ABC, abstractmethod
from typing import TYPE_CHECKING, Any

import pyarrow as pa
import tidemark
from confluent_kafka.admin import NewTopic
from peers.capture.rig import TIMEOUT, await_recovery
from peers.tablemodel.model import Change, Row

if TYPE_CHECKING:
    from peers.tablemodel.table import Table

EPOCH = datetime.datetime.fromisoformat("1970-01-01")
WIDE = 1 << 31  # ids and versions from here on need 64 bits
# The types of columns in Arrow, PostgreSQL and Kafka Connect.
TYPES: dict[str, tuple[pa.DataType, str, dict[str, str]]] = {
    "int32": (pa.int32(), "integer", {"type": "int32"}),
    "int64": (pa.int64(), "bigint", {"type": "int64"}),
    "float": (pa.float64(), "double precision", {"type": "double"}),
    "text": (pa.string(), "text", {"type": "string"}),
    "timestamp": (pa.timestamp("us"), "timestamp", {"type": "int64", "name": "io.debezium.time.MicroTimestamp"}),
    "time": (pa.time64("us"), "time", {"type": "int64", "name": "io.debezium.time.MicroTime"}),
}


def microseconds(value: Any) -> Any:
    """Returns a timestamp or a time as a number, and any other value as it is."""
    if isinstance(value, datetime.time):
        value = datetime.datetime.combine(EPOCH, value)
    if isinstance(value, datetime.datetime):
        return (value.replace(tzinfo=None) - EPOCH) // datetime.timedelta(microseconds=1)
    return value


class Source(ABC):
    keeps_missing_columns = False  # in an update

    def __init__(self, table: "Table") -> None:
        self.table = table
        self.servers = table.servers
        self.db = table.servers.db

    @abstractmethod
    def create(self) -> None: ...

    @abstractmethod
    def send(self, changes: list[Change]) -> None: ...

    @abstractmethod
    def wait(self) -> None:
        """Returns once the table has all that was sent, and fails if the source's job reports trouble."""

    def schema(self) -> pa.Schema:
        return pa.schema((name, TYPES[kind][0]) for name, kind in self.table.columns.items())


class Writer(Source):
    keeps_missing_columns = True

    def create(self) -> None:
        self.db.create_table(self.table.name, self.schema(), **self.table.options)

    def send(self, changes: list[Change]) -> None:
        self.db.write(self.table.name, pa.Table.from_pylist([c.row for c in changes if not c.is_delete], self.schema()))
        deleted = [c.row for c in changes if c.is_delete]
        if not deleted:
            return
        key = self.table.options["primary_key"]
        try:
            self.delete(deleted, key)
        except tidemark.InvalidError:
            new_key = self.db.table(self.table.name).options["primary_key"]
            if new_key == key:  # only a rebuild that has changed the key may cause a refusal
                raise
            self.delete(deleted, new_key)

    def delete(self, rows: list[Row], key: list[str]) -> None:
        self.db.delete(self.table.name, [{name: row[name] for name in key} for row in rows])

    def wait(self) -> None:
        pass


class JSON(Source):
    """The ingestion guesses all types."""

    format = "json"
    has_nanoseconds = False  # in the rows with wide ids

    def create(self) -> None:
        name = self.table.database
        self.servers.admin.create_topics([NewTopic(name, 2)])[name].result(TIMEOUT)
        self.servers.action_once(
            "create_ingestion", name=name, topic=name, table=self.table.name, format=self.format, options=self.table.options,
            soft_deletes="soft deletes" in self.table.features,
        )  # fmt: skip
        self.records = 0
        self.sent: list[tuple[Change, list[tuple[Any, Any]]]] = []  # with their keys and values

    def send(self, changes: list[Change]) -> None:
        first = len(self.sent)
        self.sent += [(change, self.records_of(change)) for change in changes]
        self.send_from(first)

    def send_from(self, first: int) -> None:
        for change, records in self.sent[first:]:
            for key, value in records:
                self.servers.producer.produce(self.table.database, value and json.dumps(value), json.dumps(key), partition=change.row["id"] % 2)
                self.records += 1
        assert self.servers.producer.flush(TIMEOUT) == 0, "the records were not acknowledged"

    def records_of(self, change: Change) -> list[tuple[Any, Any]]:
        row = change.row | {name: change.row[name].isoformat() for name in ("seen", "opens")}
        if row["id"] >= WIDE and self.has_nanoseconds:
            row["seen"] += ".000000789"  # readers compare microseconds
        key = {name: row[name] for name in ("id", "region", "seen")}
        return [(key, None if change.is_delete else row)]

    def wait(self) -> None:
        if self.catch_up().get("unresolved"):
            self.table.request("accept_ingestion", name=self.table.database)

    def catch_up(self) -> dict[str, Any]:
        """Returns the ingestion. Its only errors may be the rows that versioned deletes have blocked."""
        ingestion: dict[str, Any] = {}

        def has_caught_up() -> bool:
            ingestion.update(self.servers.action("describe_ingestion", name=self.table.database))
            assert not ingestion["errors"] or "versioned deletes" in self.table.features, f"a record is an error: {ingestion.get('last_error')}"
            return bool(sum(partition["offset"] for partition in ingestion["partitions"]) == self.records)

        self.table.until("the ingestion has caught up", has_caught_up, ingestion)
        if ingestion["errors"]:
            errors = self.db.table(ingestion["errors_table"], where="reason_code != 'blocked_by_delete'").to_arrow()
            assert not len(errors), f"a record is an error: {errors['reason'][0]}"
        return ingestion


class Debezium(JSON):
    """Events with schemas, as of a PostgreSQL table that has the key id and REPLICA IDENTITY FULL."""

    format = "debezium"

    def create(self) -> None:
        super().create()
        self.rows: dict[int, Row] = {}

    def records_of(self, change: Change) -> list[tuple[Any, Any]]:
        columns = self.table.columns
        id, row = change.row["id"], {name: microseconds(value) for name, value in change.row.items()}
        before = self.rows.pop(id, None)
        if change.is_delete:
            event = {"op": "d", "before": row, "after": None}
        else:
            event = {"op": "u" if before else "c", "before": before and {name: before.get(name) for name in columns}, "after": row}
            self.rows[id] = row
        fields = [{"field": name, "optional": name != "id"} | TYPES[kind][2] for name, kind in columns.items()]
        images = [{"field": name, "type": "struct", "optional": True, "fields": fields} for name in ("before", "after")]
        key = {"schema": {"type": "struct", "fields": fields[:1]}, "payload": {"id": id}}
        value = {"schema": {"type": "struct", "fields": [*images, {"field": "op", "type": "string"}]}, "payload": event}
        return [(key, value), (key, None)] if change.is_delete else [(key, value)]


class Capture(Source):
    keeps_missing_columns = True

    def create(self) -> None:
        table, postgres = self.table, self.servers.postgres
        postgres.sql(f"create database {table.database}")
        self.connection = table.stack.enter_context(postgres.connect(table.database))
        columns = ", ".join(f"{name} {TYPES[kind][1]}" for name, kind in table.columns.items())
        self.sql(f"create table t ({columns}, primary key (id))")
        self.db.create_table(table.name, self.schema(), **table.options)
        self.db.captures.create(table.database, postgres.url(table.database), "public.t", use_existing=True, soft_deletes="soft deletes" in table.features)

    def sql(self, text: str, parameters: Any = None) -> None:
        self.connection.execute(text, parameters)

    def send(self, changes: list[Change]) -> None:
        with self.connection.transaction():
            for change in changes:
                names, values = ", ".join(change.row), ", ".join(f"%({name})s" for name in change.row)
                upsert = f"insert into t ({names}) values ({values}) on conflict on constraint t_pkey do update set ({names}) = ({values})"
                self.sql("delete from t where id = %(id)s" if change.is_delete else upsert, change.row)

    def wait(self) -> None:
        await_recovery(self.db, self.table.database)


SOURCES: dict[str, type[Source]] = {"writer": Writer, "json": JSON, "debezium": Debezium, "capture": Capture}
