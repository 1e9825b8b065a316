"""The ways to read a table. Each returns rows in the form that the model has, whatever types the reader gave them."""

import datetime
import json
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass
from decimal import Decimal
from typing import Any

import pyarrow as pa
from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    KafkaException,
    TopicPartition,
)
from peers.tablemodel.model import Row
from peers.tablemodel.servers import Servers
from peers.tablemodel.sources import microseconds

ODD = "-"  # in a column of numbers


@dataclass(frozen=True)
class Filter:
    text: str  # which both Flight and SQL take
    selects: Callable[[Row], bool]


EVERYTHING = Filter("id >= -1", lambda row: True)
FILTERS = [
    Filter("region = 'south'", lambda row: row.get("region") == "south"),
    Filter("seen >= '2026-02-01T00:00:00'", lambda row: row.get("seen", 0) >= microseconds(datetime.datetime.fromisoformat("2026-02-01"))),
    Filter("amount > 50", lambda row: row.get("amount", 0) > 50),
    Filter("id in (1, 4, 7, 10, 13)", lambda row: row["id"] in (1, 4, 7, 10, 13)),
]
# For columns that a changelog has as text, and that a rebuild converts.
PARSERS: dict[str, Callable[[str], Any]] = {"seen": datetime.datetime.fromisoformat, "opens": datetime.time.fromisoformat, "price": Decimal}


def plain(row: Row) -> Row:
    """Numbers of different types are equal in Python. Text stays text, except in the columns of PARSERS."""
    row = {name: PARSERS[name](value) if name in PARSERS and isinstance(value, str) else value for name, value in row.items()}
    if row.get("_rest") == f'{{"size":"{ODD}"}}':
        row |= {"size": ODD, "_rest": None}
    return {name: microseconds(value) for name, value in row.items() if value is not None}


def rows_of(table: pa.Table) -> list[Row]:
    coarse = pa.schema(f.with_type(pa.timestamp("us")) if pa.types.is_timestamp(f.type) else f for f in table.schema)
    return [plain(row) for row in table.cast(coarse, safe=False).to_pylist() if not row.get("_deleted_at")]


def flight(servers: Servers, name: str, where: Filter) -> list[Row]:
    return rows_of(servers.db.table(name, where=None if where is EVERYTHING else where.text).to_arrow())


def sql(servers: Servers, name: str, where: Filter) -> list[Row]:
    """For a table with a lake, this joins the lake's files with the log."""
    return rows_of(servers.db.sql(f"from {name} where {where.text}").to_arrow_table())


def iceberg(cursor: Any, name: str, where: Filter, snapshot: int | None = None) -> list[Row]:
    """Without a snapshot, DuckDB reads a lake as of the start of its transaction."""
    at = "" if snapshot is None else f"at (version => {snapshot})"
    return rows_of(cursor.sql(f"from lake.{name} {at} where {where.text}").to_arrow_table())


class Changelog:
    """A Kafka consumer that keeps its positions, and a copy of the table that it makes of the events."""

    def __init__(self, servers: Servers, topic: str) -> None:
        self.servers, self.topic = servers, topic
        self.positions: dict[int, int] = {}
        self.events: list[Row] = []  # the new rows of inserts and updates
        self.copy: dict[int, Row | None] = {}
        self.times: dict[int, int] = {}  # of each id's latest event
        self.found_gap = self.may_find_gap = False

    def catch_up(self) -> bool:
        """Reports whether it has reached the end of every partition."""
        settings = {"group.id": "unused", "enable.auto.commit": False, "auto.offset.reset": "error", "enable.partition.eof": True, "fetch.wait.max.ms": 10}
        topic = self.topic
        with closing(Consumer(self.servers.kafka | settings)) as consumer:
            try:
                behind = set(consumer.list_topics(topic, timeout=5).topics[topic].partitions)
            except KafkaException:
                return False
            if not behind:
                return False
            consumer.assign([TopicPartition(topic, p, self.positions.get(p, OFFSET_BEGINNING)) for p in behind])
            while behind and (message := consumer.poll(5)) is not None:
                error = message.error()
                if error is None:
                    self.apply(json.loads(message.value(), parse_float=Decimal))
                    self.positions[message.partition()] = message.offset() + 1
                elif error.code() == KafkaError._PARTITION_EOF:
                    behind.discard(message.partition())
                else:
                    if error.code() == KafkaError._AUTO_OFFSET_RESET and self.positions.pop(message.partition(), None):
                        self.found_gap = True
                    return False
            return not behind

    def apply(self, event: dict[str, Any]) -> None:
        after, row = event["after"], None
        if after and not after.get("_deleted_at"):
            row = plain(after | {"amount": after.get("amount") and Decimal(after["amount"])})
            self.events.append(row)
        id = (after or event["before"])["id"]
        if event["ts_ms"] >= self.times.get(id, 0):  # a rebuild can move a key to another partition
            self.copy[id], self.times[id] = row, event["ts_ms"]
