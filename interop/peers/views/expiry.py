"""Runs the model of views on logs with a retention, and then looks everywhere for a marker that only expired rows had.

Usage: views/expiry.py SEED STEPS LAYOUT KAFKA_ADDRESS FLIGHT_ADDRESS HTTP_ADDRESS

The server's clock stands still. A line "pass SECONDS" on standard output asks to move it, and "kill SEED" to cut the power and start
the server again. The answer to each is a line.
"""

import datetime as dt
import random
import sys
import time
import urllib.request
from collections.abc import Callable, Iterator
from typing import Any

import duckdb
import pyarrow as pa
import tidemark
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, TopicPartition
from peers.views.model import FACTS, Model, require_equal, results

Row = dict[str, Any]

RETENTION_SECONDS = 10
MARKER = "marker@example.com"
LAYOUTS: dict[str, dict[str, Any]] = {
    "buckets": {"buckets": 3},
    "partitions": {"buckets": 1, "partition_by": "id"},
    "lake": {"buckets": 2, "lake": True, "lake_freshness": dt.timedelta(seconds=1), "log_retention": dt.timedelta(seconds=2)},
}
FOLLOWERS = {
    "e_extremes": "select date_trunc('minute', ts) as m, g, min(n) as lo, max(n) as hi, sum(n / 4) as f from events group by all",
    "e_copies": "select g, n // 4 as q from events",
    "e_both": "select g, sum(n) as s from (select g, n from events union all select g, shop from events where n > 3) group by g",
    "joined": "select g, region from events join shops using (shop)",
}
KEEPERS = {
    "k_totals": "select g, count(*) as c, sum(n) as s, avg(shop) as a from clicks group by g",
    "k_rows": "select g, n // 4 as q from clicks where shop is distinct from 0",
}


def ask(request: str, number: int) -> None:
    print(request, number, flush=True)
    assert sys.stdin.readline()


def eventually(check: Callable[[], None]) -> None:
    deadline = time.monotonic() + 90
    while True:
        try:
            return check()
        except (AssertionError, tidemark.Error, duckdb.Error, OSError):  # rows and old tables may go during a read
            if time.monotonic() > deadline:
                raise
            time.sleep(0.25)


class ExpiringModel(Model):
    """The log events is read by views that follow it. The views of clicks keep expired rows, while statements change the others."""

    events: list[Row]

    def __init__(self, db: tidemark.Database, r: random.Random, layout: str) -> None:
        options = LAYOUTS[layout] | {"retention": dt.timedelta(seconds=RETENTION_SECONDS)}
        super().__init__(db, r, options)
        db.create_table("clicks", FACTS, **options)
        self.is_partitioned = "partition_by" in options
        self.now = 0
        self.times: list[int] = []  # of the events
        self.clicks: list[tuple[int, Row]] = []  # with their times

    def fact(self) -> Row:
        row = super().fact()
        return row | {"id": self.now // 8 * 2 + row["id"] % 2} if self.is_partitioned else row

    def change(self) -> None:
        super().change()
        clicks = [self.fact() for _ in range(self.r.randint(5, 20))]
        self.db.write("clicks", pa.Table.from_pylist(clicks, FACTS))
        self.clicks += [(self.now, row) for row in clicks]
        self.times += [self.now] * (len(self.events) - len(self.times))

    def mark(self) -> None:
        rows = [self.fact() | {"g": MARKER, "n": 8, "shop": shop, "tags": [1]} for shop in range(5)] * 2
        self.db.write("events", pa.Table.from_pylist(rows, FACTS))
        self.events += rows
        self.times += [self.now] * len(rows)

    def is_retained(self, written: int) -> bool:
        return self.now - written <= RETENTION_SECONDS

    def let_pass(self, seconds: int) -> None:
        ask("pass", seconds)
        self.now += seconds
        self.times = list(filter(self.is_retained, self.times))
        self.events = self.events[len(self.events) - len(self.times) :]

    def await_expiry(self) -> None:
        counts = {"events": len(self.events), "clicks": sum(self.is_retained(at) for at, _ in self.clicks)}

        def check() -> None:
            assert {name: self.db._connection.retrying(self.db.table(name).count_rows) for name in counts} == counts

        eventually(check)

    def change_clicks(self) -> None:
        """Runs a DELETE and an UPDATE. With partitions, the others are moved."""
        retained = [row for at, row in self.clicks if self.is_retained(at)]
        deleted, updated = self.r.choice(retained), self.r.choice(retained)

        def matches(at: int, row: Row, chosen: Row) -> bool:
            return self.is_retained(at) and row["id"] == chosen["id"] and (row["n"] or 0) % 2 == (chosen["n"] or 0) % 2

        def condition(chosen: Row) -> str:
            return f"id = {chosen['id']} and coalesce(n, 0) % 2 = {(chosen['n'] or 0) % 2}"

        self.db.sql(f"delete from clicks where {condition(deleted)}")
        self.clicks = [(at, row) for at, row in self.clicks if not matches(at, row, deleted)]
        self.db.sql(f"update clicks set g = 'moved', n = null where {condition(updated)}")
        self.clicks = [(at, row | {"g": "moved", "n": None} if matches(at, row, updated) else row) for at, row in self.clicks]

    def check(self) -> None:
        super().check()
        for name, expected in results({"clicks": pa.Table.from_pylist([row for _, row in self.clicks], FACTS)}, KEEPERS).items():
            require_equal(self.db, name, expected)


def served_of_table(db: tidemark.Database, name: str, http: str) -> Iterator[tuple[str, str]]:
    yield f"Flight {name}", str(db.table(name).to_arrow().to_pylist())
    query = f'select * from "{name}"'
    yield f"SQL {name}", str(db.sql(query).fetchall())
    with urllib.request.urlopen(f"http://{http}/v0/sql?format=jsonl", query.encode(), timeout=60) as answer:
        yield f"HTTP {name}", answer.read().decode()
    if db._connection.describe(name).primary_key:
        yield f"changes {name}", str(db.table(name, changes=True).to_arrow().to_pylist())


def served(db: tidemark.Database, kafka: str, http: str) -> Iterator[tuple[str, str]]:
    """Yields each way to read each table, old ones included, with what it gives."""
    for name in db.tables("default"):
        try:
            yield from served_of_table(db, name, http)
        except tidemark.InvalidError:  # an old table may refuse the columns that its successor lacks
            assert "__old_" in name, name
    consumer = Consumer({"bootstrap.servers": kafka, "group.id": "model", "enable.partition.eof": True, "auto.offset.reset": "earliest"})
    topics = consumer.list_topics(timeout=60).topics
    unread = {(name, number) for name, topic in topics.items() if name.startswith("default.") for number in topic.partitions}
    consumer.assign([TopicPartition(name, number, OFFSET_BEGINNING) for name, number in unread])
    while unread:
        record = consumer.poll(60)
        assert record is not None, unread
        if record.error() is None:
            yield f"Kafka {record.topic()}", str((record.key(), record.value()))
        elif record.error().code() == KafkaError._PARTITION_EOF:
            unread.discard((record.topic(), record.partition()))
    consumer.close()


def main() -> None:
    seed, steps, layout, kafka, flight, http = sys.argv[1:]
    r = random.Random(f"{seed} {layout}")
    db = tidemark.connect(flight, retry_seconds=300)
    model = ExpiringModel(db, r, layout)
    model.change()
    model.mark()
    for kind in ("totals", "having", "flat", "full", "with", "log_chain", "union_totals"):
        model.create(kind, "events")
    for name, query in FOLLOWERS.items():
        model.views[name] = query
        db.views.create(name, query, wait=False)
    for name, query in KEEPERS.items():
        db.views.create(name, query, wait=False, keep_expired=True)
    model.check()

    def places_of_marker() -> set[str]:
        return {place for place, text in served(db, kafka, http) if MARKER in text}

    def check_found() -> None:
        assert {"Flight e_copies", "SQL e_copies", "HTTP e_copies", "changes e_copies", "Kafka default.e_copies"} <= places_of_marker()

    eventually(check_found)
    for step in range(int(steps)):
        model.let_pass(r.choice([4, 7]))
        model.change()
        model.await_expiry()
        model.change_clicks()
        if step % 2 == 1:  # while the views follow
            ask("kill", step)
        model.check()

    model.let_pass(RETENTION_SECONDS + 1)
    model.change()
    model.await_expiry()
    model.check()
    model.let_pass(3600)  # for the changelogs, and the old tables of views that were rebuilt
    ask("kill", 0)

    def check_gone() -> None:
        assert not (places := places_of_marker()), places

    model.await_expiry()
    model.check()
    eventually(check_gone)


main()
