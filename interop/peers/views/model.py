"""Keeps generated views under generated changes, and compares each with DuckDB over the model's own rows.

Usage: views/model.py SEED STEPS KAFKA_ADDRESSES ADDRESS...

With several Flight addresses, a line "kill N" on standard output asks for the kill and restart of a node. The answer is a line, sent once
the node is down.
"""

import datetime as dt
import json
import random
import sys
import time
from collections import Counter
from typing import Any

import duckdb
import pyarrow as pa
import tidemark
from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition

FACTS = pa.schema(
    {"id": pa.int64(), "g": pa.string(), "shop": pa.int64(), "ts": pa.timestamp("us"), "n": pa.int64(), "tags": pa.list_(pa.int64())}
)
SHOPS = pa.schema({"shop": pa.int64(), "region": pa.string()})
START = dt.datetime(2026, 1, 31, 23, 57)


def generate_query(r: random.Random, kind: str, table: str = "") -> str:
    table = table or r.choice(["orders", "events"])
    where = r.choice(["", "where n > 2", "where g is distinct from 'a'", "where n % 2 = 0 or shop is null"])
    buckets = ["date_trunc('minute', ts) as m", "time_bucket(interval 2 minutes, ts) as m", "ts::date as m"]
    groups = ", ".join(r.sample(["g", "shop", "n // 3 as third", r.choice(buckets)], r.randint(1, 2)))
    totals = ["count(*) as c", "sum(n) as s", "count(g) as k", "sum(n) filter (shop = 1) as f", "avg(n) as a"]
    others = ["min(n) as lo", "count(distinct n) as d", "median(n) as mid"]
    return {
        "totals": f"select {groups}, {', '.join(r.sample(totals, 3))} from {table} {where} group by all",
        "having": f"select {groups}, {', '.join(r.sample(totals + others, 3))} from {table} {where} group by all having count(*) > 1",
        "flat": f"select id, g, unnest(tags) as tag from events {where}",
        "rows": f"select id, g, n + 1 as n from orders {where}",
        "join": f"select id, n, region from orders {r.choice(['left', 'inner'])} join shops using (shop) {where}",
        "top": f"select g, id, n from orders {where} qualify row_number() over (partition by g order by n desc, id) <= 2",
        "full": f"select {groups}, sum(n) as s from {table} group by all order by all limit 3",
        "with": f"with staged as (select *, n + 1 as next from {table} {where}) select {groups}, sum(next) as s from staged group by all",
        "chain": "select region, count(*) as c, sum(n) as s from v_join group by region",
        "log_chain": "select tag, count(*) as c from v_flat group by tag",
        "union": f"select * from v_flat union all select id, g, n from events {where}",
        "union_totals": "select g, sum(tag) as s from (select * from v_flat union all select id, g, n from events) group by g",
        "star": f"select * from v_{r.choice(['totals', 'having', 'with', 'union_totals'])}",
        "staged": "select * exclude (id) from v_rows",
        "distinct": "with staged as (select * from v_staged) select * from (select distinct * from staged)",
    }[kind]


class Model:
    def __init__(self, db: tidemark.Database, r: random.Random, log_options: dict[str, Any] | None = None) -> None:
        self.db = db
        self.r = r
        self.orders: dict[int, dict[str, Any]] = {}
        self.shops: dict[int, dict[str, Any]] = {}
        self.events: list[dict[str, Any]] = []
        self.views: dict[str, str] = {}
        db.create_table("orders", FACTS, primary_key="id", buckets=3)
        db.create_table("events", FACTS, **(log_options or {"buckets": 3}))
        db.create_table("shops", SHOPS, primary_key="shop", buckets=2)

    def maybe(self, value: Any) -> Any:
        return None if self.r.random() < 0.1 else value

    def fact(self) -> dict[str, Any]:
        r = self.r
        at = START + dt.timedelta(seconds=r.choice([0, 59.999999, 60, 120, 180, r.randrange(400)]))
        values = [r.choice(["", "a", "b", "c"]), r.randrange(5), at, r.randrange(9), r.choices(range(4), k=r.randrange(3))]
        return dict(zip(FACTS.names, [r.randrange(60), *map(self.maybe, values)], strict=True))

    def change(self) -> None:
        r = self.r
        orders = [self.fact() for _ in range(r.randint(1, 30))]
        self.db.write("orders", pa.Table.from_pylist(orders, FACTS))
        self.orders |= {row["id"]: row for row in orders}
        deleted = r.sample(range(60), 8)
        self.db.delete("orders", deleted)
        self.orders = {key: row for key, row in self.orders.items() if key not in deleted}
        events = [self.fact() for _ in range(r.randint(1, 30))]
        self.db.write("events", pa.Table.from_pylist(events, FACTS))
        self.events += events
        shop = r.randrange(5)
        if r.random() < 0.2:
            self.db.delete("shops", shop)
            self.shops.pop(shop, None)
        else:
            self.shops[shop] = {"shop": shop, "region": self.maybe(r.choice("NSW"))}
            self.db.write("shops", pa.Table.from_pylist([self.shops[shop]], SHOPS))

    def create(self, kind: str, table: str = "") -> None:
        name, query = f"v_{kind}", generate_query(self.r, kind, table)
        self.views[name] = query
        plan = self.db.views.create(name, query, wait=False, buckets=None if kind == "flat" else 3).plan
        print(f"{plan.kind}: {query}", file=sys.stderr)

    def check(self) -> None:
        tables = {"orders": (self.orders.values(), FACTS), "events": (self.events, FACTS), "shops": (self.shops.values(), SHOPS)}
        given = {name: pa.Table.from_pylist(list(rows), schema) for name, (rows, schema) in tables.items()}
        for name, expected in results(given, self.views).items():
            require_equal(self.db, name, expected)


class Diamond:
    """Views that reach one table by several ways. It has one bucket, so its states are those between its writes."""

    def __init__(self, model: Model, table: str, key: str | None) -> None:
        self.model = model
        self.table = table
        self.key = key
        self.rows: dict[int, dict[str, Any]] = {}
        r, db = model.r, model.db
        db.create_table(table, FACTS, primary_key=key, buckets=1)
        left, right, sums, self.top = (f"{table}_{name}" for name in ("left", "right", "sums", "top"))
        digests = [f"(select sum(hash(t) % 1000003)::bigint from (select g, n from {name}) t) as {name}" for name in (sums, right, table)]
        self.queries = {
            left: f"select id, g, n from {table} where n {r.choice(['> 1', '< 7'])}",
            right: f"with staged as (select g, n from {table}) select coalesce(g, '') as g, sum(n)::bigint as n from staged group by 1",
            sums: f"select coalesce(g, '') as g, sum(n)::bigint as n from {left} group by 1",
            # It has one row, so its changelog has each state that it has published.
            self.top: f"select count(*) as c, {', '.join(digests[: r.randint(2, 3)])} from {left}",
        }
        self.states: dict[str, list[Counter[str]]] = {name: [] for name in self.queries}
        self.columns: dict[str, list[str]] = {}
        self.write()
        for name, query in self.queries.items():
            interval = dt.timedelta(milliseconds=r.choice([10, 300, 1500]))
            db.views.create(name, query, interval=interval, buckets=None if name == left and not key else 3)

    def write(self) -> None:
        rows = [self.model.fact() for _ in range(self.model.r.randint(1, 10))]
        self.model.db.write(self.table, pa.Table.from_pylist(rows, FACTS))
        for row in rows:
            self.rows[row[self.key] if self.key else len(self.rows)] = row
        for name, expected in results({self.table: pa.Table.from_pylist(list(self.rows.values()), FACTS)}, self.queries).items():
            self.states[name].append(counted(expected))
            self.columns[name] = expected.column_names

    def query(self, name: str) -> Counter[str]:
        db = self.model.db
        return counted(db._connection.retrying(lambda: db.sql(f"select {', '.join(self.columns[name])} from {name}").to_arrow_table()))

    def change(self) -> None:
        """Queries views while their rounds run."""
        for name in self.model.r.sample(list(self.queries), 3):
            self.write()
            assert self.query(name) in self.states[name], f"SQL has seen a state that {name} never had"

    def check(self) -> None:
        db = self.model.db
        db.views.wait(self.top)
        for name, states in self.states.items():
            assert self.query(name) == states[-1], self.queries[name]
        changes = db._connection.retrying(lambda: db.table(self.top, changes=True).to_arrow()).select(self.columns[self.top])
        for at in range(changes.num_rows):
            assert counted(changes.slice(at, 1)) in self.states[self.top], f"{self.top} has published {changes.slice(at, 1).to_pylist()}"


class History:
    """Views of a log that is trimmed and then changed. They stay equal to their queries over all rows that it ever had."""

    def __init__(self, model: Model, kafka: str) -> None:
        self.db = model.db
        self.r = model.r
        self.rows: list[dict[str, Any]] = []
        self.schema = pa.schema({"g": pa.string(), "n": pa.int32(), "item": pa.struct({"a": pa.int64()})})
        self.groups: list[str | None] = ["", "a", "b"]
        self.changes = [self.widen, self.add_field, self.add_null_group, self.rebuild, self.alter_view]
        self.r.shuffle(self.changes)
        self.queries = {
            "h_totals": "select sum(n) as s, g, avg(n) as a, max(n) as hi, count(*) as c from visits group by g",
            "h_rows": "select g, n * 2 as n, item from visits where n > 1",
        }
        self.db.create_table("visits", self.schema, buckets=2)
        self.write()
        for name, query in self.queries.items():
            self.db.views.create(name, query, buckets=2 if name == "h_totals" else None, keep_expired=True)
        self.consumer = Consumer({"bootstrap.servers": kafka, "group.id": "model", "auto.offset.reset": "error"})
        self.consumer.assign([TopicPartition("default.h_totals", number, OFFSET_BEGINNING) for number in range(2)])
        self.copy: dict[bytes, dict[str, Any]] = {}

    def write(self) -> None:
        r = self.r
        for group in self.groups:
            item = {field.name: r.randrange(9) for field in self.schema.field("item").type}
            self.rows.append({"g": group, "n": r.randrange(9) + (0.5 if self.schema.field("n").type == pa.float64() else 0), "item": item})
        self.db.write("visits", pa.Table.from_pylist(self.rows[-len(self.groups) :], self.schema))

    def retype(self, name: str, kind: pa.DataType) -> None:
        self.schema = self.schema.set(self.schema.get_field_index(name), pa.field(name, kind))
        self.db.alter_table("visits", widen={name: kind})

    def widen(self) -> None:
        self.retype("n", pa.float64())

    def add_field(self) -> None:
        self.retype("item", pa.struct({"a": pa.int64(), "b": pa.int64()}))

    def add_null_group(self) -> None:
        self.groups.append(None)

    def rebuild(self) -> None:
        self.db.rebuild_table("visits", buckets=self.r.randint(1, 4))

    def alter_view(self) -> None:
        self.db.views.alter("h_totals", buckets=2)

    def trim_and_change(self) -> None:
        """The views must have all rows."""
        for placement in self.db._connection.describe("visits").placements:
            end = self.db._connection.action("list_offsets", bucket=placement["bucket"], spec={"kind": "latest"})
            self.db._connection.action("trim", bucket=placement["bucket"], offset=end["offset"])
        self.write()
        (self.changes.pop() if self.changes else self.rebuild)()
        self.write()

    def check(self) -> None:
        expected = results({"visits": pa.Table.from_pylist(self.rows, self.schema)}, self.queries)
        for name, rows in expected.items():
            require_equal(self.db, name, rows)
        wanted = {row["g"]: (float(row["s"]), row["c"]) for row in expected["h_totals"].to_pylist()}
        deadline = time.monotonic() + 300
        while len(self.copy) != len(wanted) or {row["g"]: (float(row["s"]), row["c"]) for row in self.copy.values()} != wanted:
            assert time.monotonic() < deadline, f"the consumer has {self.copy}, and the view {wanted}"
            record = self.consumer.poll(1)
            if record is not None and record.error() is None:
                self.copy.pop(record.key(), None)
                if after := json.loads(record.value())["after"]:
                    self.copy[record.key()] = after


def results(tables: dict[str, pa.Table], queries: dict[str, str]) -> dict[str, pa.Table]:
    """Runs queries in DuckDB alone. Each may read those before it."""
    reference = duckdb.connect(config={"threads": 1})
    for name, rows in tables.items():
        reference.register("given", rows)
        reference.execute(f"create table {name} as from given").fetchall()
    for name, query in queries.items():
        reference.execute(f"create table {name} as {query}").fetchall()
    return {name: reference.table(name).to_arrow_table() for name in queries}


def require_equal(db: tidemark.Database, view: str, expected: pa.Table) -> None:
    query = db.views.wait(view).query
    assert db._connection.retrying(lambda: db.sql(f"from {view}").columns) == expected.column_names, query
    got = db._connection.retrying(lambda: db.table(view).to_arrow()).select(expected.column_names)
    assert counted(got) == counted(expected), (query, counted(got) - counted(expected), counted(expected) - counted(got))


def counted(rows: pa.Table) -> Counter[str]:
    return Counter(str([round(each, 9) if isinstance(each, float) else each for each in row.values()]) for row in rows.to_pylist())


def main() -> None:
    seed, steps, kafka, *addresses = sys.argv[1:]
    r = random.Random(int(seed))
    model = Model(tidemark.connect(",".join(addresses), retry_seconds=300), r)
    for kind in ("totals", "having", "flat", "rows", "join", "top", "full", "with", "chain", "log_chain", "union", "union_totals", "star", "staged", "distinct"):
        model.change()
        model.create(kind)
    diamonds = [Diamond(model, "ledger", "id"), Diamond(model, "moves", None)]
    history = History(model, kafka)
    model.check()
    for step in range(int(steps)):
        history.trim_and_change()
        for _ in range(r.randint(1, 3)):
            model.change()
            r.choice(diamonds).change()
        if step % 2 == 1:  # while rounds run
            for name in (r.choice(list(model.views)), r.choice(diamonds).top):
                verified = model.db.views.verify(name)
                assert verified.missing == verified.extra == 0, verified
        elif len(addresses) > 1:
            print("kill", r.randrange(len(addresses)), flush=True)
            sys.stdin.readline()
            model.change()
        model.check()
        history.check()
        for diamond in diamonds:
            diamond.check()


if __name__ == "__main__":
    main()
