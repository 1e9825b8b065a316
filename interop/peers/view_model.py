"""Keeps generated views under generated changes, and compares each with DuckDB over the model's own rows.

Usage: view_model.py SEED STEPS ADDRESS...

With several addresses, a line "kill N" on standard output asks for the kill and restart of a node. The answer is a line, sent once
the node is down.
"""

import datetime as dt
import random
import sys
from collections import Counter
from typing import Any

import duckdb
import pyarrow as pa
import tidemark

FACTS = pa.schema(
    {"id": pa.int64(), "g": pa.string(), "shop": pa.int64(), "ts": pa.timestamp("us"), "n": pa.int64(), "tags": pa.list_(pa.int64())}
)
SHOPS = pa.schema({"shop": pa.int64(), "region": pa.string()})
START = dt.datetime(2026, 1, 31, 23, 57)


def generate_query(r: random.Random, kind: str) -> str:
    table = r.choice(["orders", "events"])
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
        "chain": "select region, count(*) as c, sum(n) as s from v_join group by region",
        "log_chain": "select tag, count(*) as c from v_flat group by tag",
    }[kind]


class Model:
    def __init__(self, db: tidemark.Database, r: random.Random) -> None:
        self.db = db
        self.r = r
        self.orders: dict[int, dict[str, Any]] = {}
        self.shops: dict[int, dict[str, Any]] = {}
        self.events: list[dict[str, Any]] = []
        self.views: dict[str, str] = {}
        db.create_table("orders", FACTS, primary_key="id", buckets=3)
        db.create_table("events", FACTS, buckets=3)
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

    def create(self, kind: str) -> None:
        name, query = f"v_{kind}", generate_query(self.r, kind)
        self.views[name] = query
        plan = self.db.views.create(name, query, wait=False, buckets=None if kind == "flat" else 3).plan
        print(f"{plan.kind}: {query}", file=sys.stderr)

    def check(self) -> None:
        reference = duckdb.connect()
        tables = {"orders": (self.orders.values(), FACTS), "events": (self.events, FACTS), "shops": (self.shops.values(), SHOPS)}
        for name, (rows, schema) in tables.items():
            reference.register("given", pa.Table.from_pylist(list(rows), schema))
            reference.execute(f"create table {name} as from given").fetchall()
        for name, query in self.views.items():
            reference.execute(f"create table {name} as {query}").fetchall()
            expected = reference.table(name).to_arrow_table()
            self.db.views.wait(name)
            got = self.db._connection.retrying(lambda name=name: self.db.table(name).to_arrow()).select(expected.column_names)  # type: ignore[misc]
            assert counted(got) == counted(expected), (query, counted(got) - counted(expected), counted(expected) - counted(got))


def counted(rows: pa.Table) -> Counter[str]:
    return Counter(str([round(each, 9) if isinstance(each, float) else each for each in row.values()]) for row in rows.to_pylist())


def main() -> None:
    seed, steps, *addresses = sys.argv[1:]
    r = random.Random(int(seed))
    model = Model(tidemark.connect(",".join(addresses), retry_seconds=300), r)
    for kind in ("totals", "having", "flat", "rows", "join", "top", "full", "chain", "log_chain"):
        model.change()
        model.create(kind)
    model.check()
    for step in range(int(steps)):
        for _ in range(r.randint(1, 3)):
            model.change()
        if step % 2 == 1:  # while rounds run
            verified = model.db.views.verify(r.choice(list(model.views)))
            assert not verified.examples, verified
        elif len(addresses) > 1:
            print("kill", r.randrange(len(addresses)), flush=True)
            sys.stdin.readline()
            model.change()
        model.check()


main()
