"""Plans views and runs their rounds with DuckDB alone, on generated changes, against the query over all rows."""

import datetime as dt
import json
import os
import random
import unittest
from collections import Counter
from dataclasses import replace
from decimal import Decimal
from typing import Any

import duckdb
import pyarrow as pa
import pyarrow.compute as pc

from tidemark import InvalidError
from tidemark._server.views.plan import Planner, Program, review
from tidemark._server.views.round import Round
from tidemark._server.views.shape import Table
from tidemark._server.views.sql import PARTS, Session

Row = dict[str, Any]

FACTS = pa.schema(
    [
        ("id", pa.int64()),
        ("city", pa.string()),
        ("shop", pa.int32()),
        ("ts", pa.timestamp("us", "UTC")),
        ("n", pa.int64()),
        ("price", pa.decimal128(12, 2)),
        ("f", pa.float64()),
        ("tags", pa.list_(pa.string())),
    ]
)
SHOPS = pa.schema([("shop", pa.int64()), ("region", pa.string())])
TABLES = {"s.orders": Table(FACTS, ["id"]), "default.log": Table(FACTS, []), "s.shops": Table(SHOPS, ["shop"])}
# Another log, and a view of shop and n.
STAGED = pa.schema({"shop": pa.int32(), "n": pa.int64(), "_count": pa.int64(), "_key": pa.int64(), "_copy": pa.int64()})
TABLES |= {"s.visits": Table(FACTS, []), "s.staged": Table(STAGED, ["_key", "_copy"], hidden_columns=["_count", "_key", "_copy"])}
START = dt.datetime(2026, 1, 31, 23, 58, tzinfo=dt.UTC)

# Each query, with its plan for the primary-key table and for the log.
QUERIES = {
    "select city, count(*) n, sum(n) total from {} group by city": ("add", "add"),
    "select date_trunc('minute', ts) m, city, avg(n) a, sum(price) / count(*) p from {} where n > 1 group by all": (
        "add",
        "add",
    ),
    "select count(*) c, sum(n) filter (city = 'a') s, count(city) k from {}": ("add", "add"),
    "select f, count(*) c from {} t group by t.f": ("add", "add"),
    "select upper(city) c, min(n) lo, max(price) hi, sum(f) f from {} group by 1": ("recompute", "add"),
    "select tag, count(*) c from {}, unnest(tags) u(tag) group by tag": ("add", "add"),
    "select city, count(distinct n) d, median(price) m from {} group by city having count(*) > 1": ("recompute",) * 2,
    "select time_bucket(interval 1 minute, ts) m, count(distinct city) d from {} group by m": ("recompute",) * 2,
    "select ts::date d, shop, list(n order by n) l from {} group by all": ("recompute",) * 2,
    "select id, n * 2 twice from {} where city <> 'a'": ("recompute", "append"),
    "select * exclude (f) from {} where n is not null": ("recompute", "append"),
    "select id, unnest(tags) tag from {}": ("recompute", "append"),
    "select distinct city, shop from {}": ("recompute",) * 2,
    "select id, city, n from {} qualify row_number() over (partition by city order by n desc, id) <= 2": ("recompute",)
    * 2,
    "select * from (select city, id, row_number() over (partition by city order by id) r from {}) where r < 3": (
        "recompute",
    )
    * 2,
    "select shop, id from {} qualify row_number() over (partition by shop order by id desc) = 1": ("recompute",) * 2,
    "select id, region from {} o left join s.shops s on s.shop = o.shop": ("recompute",) * 2,
    "select city, region, sum(n) total from {} join s.shops using (shop) group by all": ("recompute",) * 2,
    "select city, max(c) c from (select city, shop, count(*) c from {} group by all) group by city": ("recompute",) * 2,
    "select region, count(*) c from {} join s.shops using (shop) group by region": ("full", "recompute"),
    "select city, sum(n) s from {} group by city order by s desc, city limit 2": ("full",) * 2,
    "select id from {0} where n > (select avg(n) from {0})": ("full",) * 2,
    "select city, shop, count(*) c from {} group by rollup (city, shop)": ("full",) * 2,
    "select city, sum(n) over () s from {}": ("full",) * 2,
    "select max(n) hi from {}": ("full", "add"),
    "with c as (select city from {}) select city from c union all select region from s.shops": ("full",) * 2,
    "with a as (select * from {}), b as (select id as k, n + 1 as m from a) select * from b": ("recompute", "append"),
    "with a(k) as (from {} where n > 0), b as (select city, count(k) c, avg(price) p from a group by 1) from b": ("add",)
    * 2,
    "select c + 1 as d, city from (select city, count(*) c from (from {}) group by city)": ("add", "add"),
    "from (select city, count(*) c from {} group by city) where c > 1": ("recompute",) * 2,
    "with a as (select id, unnest(tags) tag from {}) from a": ("recompute", "append"),
    "with a as (select * replace (n + 1 as n) from {}) select n from a": ("full", "append"),
    "select region from {} o, s.shops s where s.shop = o.shop": ("full", "recompute"),
    "select id, a.region, b.region r from {} o join s.shops a using (shop) left join s.shops b on b.shop = n": (
        "recompute",
    )
    * 2,
    "with t as (select shop, max(n) hi, count(*) c from {} group by 1) from s.shops left join t using (shop)": (
        "recompute",
    )
    * 2,
    "select s.shop, id from s.shops s left join {} o on o.shop = s.shop and n > 1 where id is null or id > 3": (
        "recompute",
    )
    * 2,
    "with t as (select shop, sum(n) s from {} group by 1) select region, s from s.shops join t on s = shops.shop": (
        "full",
    )
    * 2,
    "with a as (from {}) select a.id, b.n from a join a b on b.id = a.n": ("full",) * 2,
    "with recursive r as (select id from {} union select id + 1 from r where id < 15) from r": ("full",) * 2,
    "select id, city from {0} union all select n, 'v' from s.visits union all select 1, city from {0}": ("full", "recompute"),
    "select city, unnest(tags) t from (from {} union all by name select tags from s.visits)": ("full", "recompute"),
    "select count(*) c from (from {} union all from s.visits)": ("full", "recompute"),
    "select n, count(*) over () c from (from {} union all from s.visits)": ("full",) * 2,
    "select city, max(n) m, avg(n) a from (from {} union all from s.visits where n > 1) group by 1": ("full", "recompute"),
    "select distinct city from (from {} union all from s.visits)": ("full",) * 2,
    "select n from {} union all select count(*) from s.visits": ("full",) * 2,
    "select id from {} union all select v.n from s.visits v join log using (id)": ("full",) * 2,
    "select count(*) c from {} limit 5": ("full",) * 2,
}


# A join of totals, of which one is by a column of a further table.
SHOP_TOTALS = """
with orders as (select * from s.orders), log as (select * from log),
counts as (select shop, count(id) as orders from orders group by shop),
paid as (select orders.shop, sum(log.price) as paid from log left join orders on log.n = orders.id group by orders.shop)
select shops.shop, region, orders, paid from s.shops left join counts using (shop) left join paid on paid.shop = shops.shop
"""


class Model:
    """A table with its changelog."""

    def __init__(self, schema: pa.Schema, key: list[str]) -> None:
        self.schema = schema
        self.key = key
        self.rows: dict[Any, Row] = {}
        self.log: list[tuple[Row, str]] = []
        self.searches = 0
        self.scanned = 0  # the rows that searches have found
        self.removed: list[Row] = []
        self.hidden = 0  # the oldest rows, which a log loses during a round

    def expire(self, count: int) -> None:
        self.removed += [self.rows.pop(key) for key in list(self.rows)[:count]]

    def write(self, row: Row, deletes: bool = False) -> None:
        key = tuple(row[name] for name in self.key) or len(self.log)
        assert not self.key or None not in key  # type: ignore[operator]
        old = self.rows.pop(key, None)
        if old is not None:
            self.log.append((old, "-D" if deletes else "-U"))
        if not deletes:
            self.rows[key] = row
            self.log.append((row, "+I" if old is None else "+U"))

    def table(self) -> pa.Table:
        return pa.Table.from_pylist(list(self.rows.values()), self.schema)


class ModelInput:
    def __init__(self, session: Session, model: Model, columns: list[str], since: int, start: int = 0) -> None:
        """since is the checkpoint's offset, and start that of its first row in a log."""
        self._session = session
        self._model = model
        self._since = since
        self._start = start
        self.schema = pa.schema(map(model.schema.field, columns))
        self.key = model.key
        self.has_history = True

    def rows(self, filter: pc.Expression | None = None) -> str:
        self._model.searches += 1
        rows = self._model.table().select(self.schema.names).slice(self._model.hidden)
        rows = rows if filter is None else rows.filter(filter)
        self._model.scanned += rows.num_rows
        return f"FROM {self._session.load(rows)}"

    def removed(self) -> pa.Table:
        return pa.Table.from_pylist(self._model.removed[self._start : self._since], self.schema)

    def changes(self) -> pa.Table:
        changes = self._model.log[max(self._since, len(self._model.removed)) :]
        rows = pa.Table.from_pylist([row for row, _ in changes], self.schema)
        return rows.append_column("_change", pa.array([kind for _, kind in changes], pa.string())) if self.key else rows

    def lookup(self, keys: pa.Table) -> pa.Table:
        found = [self._model.rows.get(tuple(key.values())) for key in keys.to_pylist()]
        return pa.Table.from_pylist([row for row in found if row], self.schema)


class Rig:
    """Does the server's part for one view."""

    def __init__(self, query: str, primary_key: list[str] | None = None, null_keys: bool = False, **settings: bool) -> None:
        """settings may have expires, is_counted and has_outlived."""
        self.query = query
        self.outcome: dict[str, Any] = {}
        self._settings = settings
        self.sources = {name: Model(table.schema, table.key) for name, table in TABLES.items()}
        self._primary_key = primary_key or []
        self._database = duckdb.connect(config={"threads": 1})
        self._database.execute("SET GLOBAL TimeZone = 'UTC'")
        self._plan(null_keys)

    def _plan(self, null_keys: bool) -> None:
        expires = self._settings.get("expires", False)
        tables = {name: replace(table, expires=expires and not table.key) for name, table in TABLES.items()}
        planner = Planner(Session(self._database.cursor()), self.query, list(TABLES), tables.__getitem__)
        self.plan, schema = planner.plan(self._primary_key, null_keys, True, self._settings.get("is_counted"))
        self.program = Program.of(json.loads(json.dumps(self.plan["program"])))
        self.view = Model(schema, self.plan["key"])
        self._checkpoint: dict[str, int] = {}
        self._starts: dict[str, int] = {}

    def _round(self) -> Round:
        session = Session(self._database.cursor())
        since = self._checkpoint
        sources = {
            name: ModelInput(session, self.sources[name], columns, since.get(name, 0), self._starts.get(name, 0))
            for name, columns in self.program.columns.items()
        }
        view = ModelInput(session, self.view, self.view.schema.names, since.get("", 0))
        return Round(session, self.program, view, sources, self._settings.get("has_outlived", False))

    def run(self, cut: random.Random | None = None, is_full: bool = False) -> int:
        """Returns how many rows it has written. With cut, only some are, and the checkpoint stays."""
        is_first = not self._checkpoint and not (self.program.kind == "add" and self.program.main == "default.log")
        outcome, (_, batches) = self._round().run(is_first or is_full or self.program.kind == "full")
        if "null_key" in outcome:
            self._plan(null_keys=True)
            return self.run(cut)
        self.outcome = outcome
        assert outcome.keys() <= {"has_scanned", "failing", "unadjusted"}, outcome
        rows = [row for batch in batches for row in batch.to_pylist() if not cut or cut.random() < 0.5]
        for row in rows:
            self.view.write(row, row.pop("tidemark:deleted"))
        if not cut:
            self._checkpoint = {name: len(model.log) for name, model in [*self.sources.items(), ("", self.view)]}
            self._starts = {name: len(model.removed) for name, model in self.sources.items()}
        return len(rows)

    def verify(self) -> dict[str, Any]:
        return self._round().verify()

    def shown(self) -> Counter[str]:
        return comparable(self.view.table().select(self.program.names))

    def expected(self) -> Counter[str]:
        cursor = self._database.cursor()
        query = self.query
        for name, model in self.sources.items():
            short = name.partition(".")[2]
            cursor.register("given", model.table().drop_columns(list(TABLES[name].hidden_columns)))
            cursor.execute(f"CREATE TEMP TABLE {short} AS FROM given").fetchall()
            query = query.replace(name, short)
        return comparable(cursor.sql(query).to_arrow_table())


def comparable(rows: pa.Table) -> Counter[str]:
    def plain(value: Any) -> Any:
        return round(value, 6) + 0.0 if isinstance(value, float) else value

    columns = [column.to_pylist() for column in rows.columns]  # whose names may repeat
    return Counter(str(list(map(plain, row))) for row in zip(*columns, strict=True))


def fact(**values: Any) -> Row:
    return dict.fromkeys(FACTS.names) | values


def change(rig: Rig, r: random.Random, nulls: float) -> None:
    def maybe(value: Any) -> Any:
        return None if r.random() < nulls else value

    for _ in range(r.choice([1, 2, 8])):
        row = fact(
            id=r.randrange(14),
            city=maybe(r.choice(["", "a", "A", "b"])),
            shop=maybe(r.randrange(4)),
            ts=maybe(START + dt.timedelta(seconds=r.choice([0, 59.999999, 60, 119, 120, 200]))),
            n=maybe(r.randrange(5)),
            price=maybe(Decimal(r.randrange(999)) / 100),
            f=maybe(r.choice([0.0, -0.0, 0.5, 3.25])),
            tags=maybe(r.choices(["x", "y", maybe("z")], k=r.randrange(3))),
        )
        rig.sources["s.orders"].write(row, deletes=r.random() < 0.3)
        rig.sources["default.log"].write(row)
        if row["id"] % 3 == 0:
            rig.sources["s.visits"].write(row)
        rig.sources["s.staged"].write(row | {"_count": row["id"], "_key": row["id"], "_copy": 1}, deletes=row["n"] == 4)
    if r.random() < 0.5:
        rig.sources["s.shops"].write({"shop": r.randrange(4), "region": maybe(r.choice("NS"))}, r.random() < 0.2)


def generate_select(r: random.Random, depth: int, tables: list[str], named: list[str]) -> str:
    """Returns a query for the integers a, b and c. It adds queries to those of a WITH clause."""
    if depth == 0 or len(tables) == 1:
        table = tables.pop() if len(tables) > 1 or r.random() < 0.8 else "s.orders"
        values = ["shop", "ascii(region) % 4", "shop // 2"] if table == "s.shops" else ["id", "shop", "n", "id % 4"]
        return "select {} a, {} b, {} c from ".format(*r.sample(values, 3)) + table
    parts = []
    for _ in range(r.choice([1, 2, 2]) if len(tables) > 2 else 1):
        named.append(generate_select(r, depth - 1, tables, named))
        parts.append(f"q{len(named)}" if r.random() < 0.7 else f"({named[-1]})")
    source, columns = f"{parts[0]} x", ["x.a", "x.b", "x.c"]
    if parts[1:]:
        source += f" {r.choice(['', 'left'])} join {parts[1]} y on x.{r.choice('aab')} = y.{r.choice('aab')}"
        source += r.choice(["", "", " and x.c <= y.c", " and x.c = y.c"])
        columns += ["y.a", "y.b", "y.c", "coalesce(y.a, 1)"]
    a, b, c = r.choice([columns[0], r.choice(columns)]), r.choice(columns), r.choice(columns)
    source += r.choice(["", "", "", f" where {c} is distinct from 1"])
    return r.choice(
        [
            f"select {a} a, {b} b, {c} c from {source}",
            f"select {a} a, {b} b, {c} c from {source}",
            f"select distinct {a} a, {b} b, {c} c from {source}",
            f"select {a} a, count({b}) b, max({c}) c from {source} group by 1",
            f"select {a} a, {b} b, sum({c})::bigint c from {source} group by 1, 2",
            f"select {a} a, {b} b, count({c}) over (partition by {a}) c from {source}",
        ]
    )


class ViewPlanTest(unittest.TestCase):
    def test_every_finished_round_equals_the_query_although_others_are_cut_off(self) -> None:
        seed = int(os.environ.get("TEST_SEED", "1"))
        rounds = int(os.environ.get("VIEW_ROUNDS", "4"))
        cases = [(text, *each) for text, kinds in QUERIES.items() for each in zip(["s.orders", "log"], kinds, strict=True)]
        for number, (text, table, kind) in enumerate(cases):
            with self.subTest(query=text.format(table), seed=seed):
                rig = Rig(text.format(table))
                self.assertEqual(rig.plan["kind"], kind, rig.plan["reason"])
                self.follow(rig, random.Random(f"{seed} {number} {table}"), rounds)

    def follow(self, rig: Rig, r: random.Random, rounds: int) -> None:
        for at in range(rounds):
            change(rig, r, nulls=0.2 if at else 0)
            if r.random() < 0.4:
                rig.run(cut=r)
                change(rig, r, nulls=0.2)
            rig.run()
            self.assertEqual(rig.shown(), rig.expected())
        verified = rig.verify()
        self.assertEqual((verified["missing"], verified["extra"]), (0, 0), verified)

    def test_every_plan_follows_logs_that_lose_rows_before_and_during_its_rounds(self) -> None:
        seed = int(os.environ.get("TEST_SEED", "1"))
        for number, (text, (_, kind)) in enumerate(QUERIES.items()):
            for is_counted in {"add": [True, False], "full": []}.get(kind, [True]):  # the plans of 0.11.0 have no counts
                with self.subTest(query=text.format("log"), is_counted=is_counted, seed=seed):
                    rig = Rig(text.format("log"), expires=True, is_counted=is_counted)
                    self.follow_expiry(rig, random.Random(f"{seed} {number}"))

    def follow_expiry(self, rig: Rig, r: random.Random) -> None:
        logs = [rig.sources["default.log"], rig.sources["s.visits"]]
        for at in range(int(os.environ.get("VIEW_ROUNDS", "4")) + 1):
            for _ in range(r.choice([0, 1, 2]) if at else 3):
                change(rig, r, nulls=0.2)
            for log in logs if at else ():
                log.expire(r.choice([1, 2, 6]))
            if r.random() < 0.3:
                rig.run(cut=r)
                logs[0].expire(1)
            logs[0].hidden = r.choice([0, 0, 3])
            rig.run()
            if logs[0].hidden:
                logs[0].expire(logs[0].hidden)
                logs[0].hidden = 0
                rig.run(is_full="has_scanned" in rig.outcome)
            self.assertEqual(rig.shown(), rig.expected())

    def test_a_join_loses_a_row_whose_partner_expires_during_the_round_that_takes_it_out(self) -> None:
        joined = "from log join s.visits v using (shop)"
        for query in f"select log.id, v.n {joined}", f"select log.city, sum(v.n) s {joined} group by 1":
            with self.subTest(query):
                rig = Rig(query, expires=True)
                log, visits = rig.sources["default.log"], rig.sources["s.visits"]
                for shop in 1, 2:
                    log.write(fact(id=shop, city=str(shop), shop=shop))
                    visits.write(fact(shop=shop, n=shop))
                rig.run()
                log.expire(1)
                visits.hidden = 1
                rig.run()
                visits.expire(1)
                visits.hidden = 0
                rig.run(is_full="has_scanned" in rig.outcome)
                self.assertEqual(rig.shown(), rig.expected())

    def test_an_expiry_reads_no_other_rows_than_those_of_groups_that_it_leaves_in_doubt(self) -> None:
        minute = "date_trunc('minute', ts) m"
        for query, most in {
            "select city, count(*) c, sum(n) s, avg(n) a from log group by city": 0,
            "select city, sum(n) s from log group by city": 0,
            "select city, max(n) hi from log group by city": 0,
            "select city, n // 50 x from log where n <> 1": 0,
            "select city from (from log union all from s.visits)": 0,
            "select region, sum(n) s from log join s.shops using (shop) group by region": 0,
            "select id, region from log join s.shops using (shop)": 0,
            f"select {minute}, min(n) lo, sum(f) f from log group by m": 20,
            f"select {minute}, median(n) mid from log group by m": 20,
        }.items():
            with self.subTest(query):
                rig = Rig(query, expires=True)
                log = rig.sources["default.log"]
                rig.sources["s.shops"].write({"shop": 1, "region": "N"})
                for n in range(301):
                    if n == 300:
                        rig.run()
                        log.scanned = rig.view.scanned = 0
                        log.expire(7)
                    log.write(fact(id=n, city="ab"[n > 2], shop=1, ts=START + dt.timedelta(seconds=12 * n), n=n, f=n / 3))
                rig.run()
                self.assertEqual(rig.shown(), rig.expected())
                self.assertLessEqual(log.scanned + rig.view.scanned, most)

    def test_a_view_that_lacks_a_removed_row_asks_to_be_computed_again(self) -> None:
        union = "select city from (from log union all from s.visits)"
        for query, key in ("select city from log", []), (union, ["city"]), ("select city, count(*) c from log group by 1", []):
            with self.subTest(query=query, key=key):
                rig = Rig(query, key, expires=True)
                rig.sources["default.log"].write(fact(city="a"))
                rig.run()
                rig.view.rows.clear()
                rig.sources["default.log"].expire(1)
                self.assertRaisesRegex(AssertionError, "lacks_removed", rig.run)

    def test_totals_that_outlive_their_rows_lose_the_deleted_ones_and_name_what_stays(self) -> None:
        query = "select city, count(*) c, sum(n) s, sum(f) f, max(n) hi, min(n) lo from log group by city"
        rig = Rig(query, is_counted=True, has_outlived=True)
        log = rig.sources["default.log"]
        for city, n in ("gone", 1), ("a", 5), ("a", 9), ("a", 7), ("a", 2):
            log.write(fact(city=city, n=n, f=n / 2))
        rig.run()
        log.expire(2)
        rig.run()
        self.assertEqual((rig.shown(), rig.outcome), (rig.expected(), {}))
        log.expire(1)
        rig.run()
        self.assertEqual((list(rig.shown()), rig.outcome), (["['a', 2, Decimal('9'), 4.5, 9, 2]"], {"unadjusted": ["hi"]}))
        self.assertEqual(log.searches, 0)

    def test_a_failing_row_of_a_replaced_log_is_counted_when_it_comes_and_when_it_goes(self) -> None:
        rig = Rig("select sum(city::int) s from log", has_outlived=True)
        log = rig.sources["default.log"]
        for city in "seven", "1", "2", "eight", "4":
            log.write(fact(city=city))
        rig.run()
        self.assertEqual(rig.outcome, {"failing": 2})
        log.expire(4)
        rig.run()
        self.assertEqual((rig.shown(), rig.outcome), (rig.expected(), {"failing": -2}))

    def test_a_replaced_log_may_have_thousands_of_failing_rows(self) -> None:
        rig = Rig("select sum(city::int) s from log", has_outlived=True)
        for city in ["seven"] * 1100 + ["7"]:
            rig.sources["default.log"].write(fact(city=city))
        rig.run()
        self.assertEqual((rig.outcome, [row["s"] for row in rig.view.rows.values()]), ({"failing": 1100}, [7]))

    def test_generated_joins_of_subqueries_equal_their_queries(self) -> None:
        first = int(os.environ.get("TEST_SEED", "1")) * 1000
        for seed in range(first, first + 60):
            r = random.Random(seed)
            for _ in range(20):  # the plan full needs few tests
                named: list[str] = []
                last = generate_select(r, r.choice([1, 2, 3]), ["log", *r.sample(["log", "s.orders", "s.shops"], 3)], named)
                rig = Rig(f"with {', '.join(f'q{at} as ({each})' for at, each in enumerate(named, 1))} {last}")
                if rig.program.joins:
                    break
            with self.subTest(query=rig.query, seed=seed):
                self.follow(rig, r, 5)

    def test_a_star_at_any_level_has_no_hidden_column(self) -> None:
        levels = ["select * from {}", "select distinct * from {}", "from {} where n > 0", "select t.* from {} t", "select columns(*) from {}"]
        levels += ["select * from {} a natural join s.staged b", "from {} union from s.staged", "with w as (from {}) select * from w"]
        levels += ["select shop, count(distinct t) n from {} t group by 1", "select * from {} group by all", "select * replace (n // 2 as n) from {}"]
        r = random.Random(int(os.environ.get("TEST_SEED", "1")))
        for first in levels:
            query = first.format("s.staged")
            for outer in r.sample(levels, r.randrange(3)):
                query = outer.format(f"({query})")
            with self.subTest(query):
                rig = Rig(query)
                self.assertEqual(rig.program.names, ["shop", "n"])
                self.follow(rig, r, 3)

    def test_a_hidden_column_can_be_named_beside_a_star(self) -> None:
        rig = Rig("select *, s.staged._key as k from s.staged where _count > 0")
        self.assertEqual((rig.program.names, rig.plan["kind"]), (["shop", "n", "k"], "recompute"))
        self.assertEqual(Rig("select shop, sum(n) n from (from s.staged) group by 1").plan["kind"], "add")

    def test_an_earlier_plan_is_reported_only_if_its_result_depends_on_hidden_columns(self) -> None:
        for query, differs in {
            "from s.staged": True,
            "select sum(n) from (select distinct * from s.staged)": True,
            "select sum(n) from (select * from s.staged)": False,
            "select * exclude (_key, _copy, _count) from s.staged": False,
            "select _key, count(*) from s.staged group by 1": False,
        }.items():
            program = Program("full", query, [], [], {}, {})
            self.assertEqual(review(Session(duckdb.connect()), program, {"s.staged": TABLES["s.staged"]})["reads_hidden"], differs, query)

    def test_the_plan_names_the_floats_that_are_quotients_of_exact_numbers(self) -> None:
        columns = "avg(price) a, sum(price / 2) + 1 b, avg(f) c, avg(price::double) d, round(avg(price), 2) e, sum(f) g, sum(price) h"
        for query in f"select city, {columns} from log group by 1", f"from (select {columns} from s.orders)":
            rig = Rig(query)
            self.assertEqual(rig.plan["lineage"]["quotients"], ["a", "b"])
            self.assertEqual(review(Session(duckdb.connect()), rig.program, TABLES)["quotients"], ["a", "b"])

    def test_a_join_of_totals_is_recomputed_and_its_plan_names_the_scans(self) -> None:
        rig = Rig(SHOP_TOTALS)
        self.assertEqual((rig.plan["kind"], rig.plan["key"], rig.plan["scans"]), ("recompute", ["shop"], True))
        self.assertIn("Each round scans s.orders, because its primary key does not begin with shop.", rig.plan["notes"])
        self.assertIn("Each round scans default.log, because a log has no index of n.", rig.plan["notes"])
        self.follow(rig, random.Random(1), int(os.environ.get("VIEW_ROUNDS", "4")))

    def test_a_joined_log_is_searched_only_when_the_other_table_has_changed(self) -> None:
        for select, key in [("region", []), ("id, region", ["id"]), ("region, avg(n) a", [])]:
            with self.subTest(select):
                rig = Rig(f"select {select} from log join s.shops using (shop) {'group by 1' * ('avg' in select)}", key)
                log, shops = rig.sources["default.log"], rig.sources["s.shops"]
                self.assertFalse(rig.plan["scans"])
                shops.write({"shop": 1, "region": "N"})
                rig.run()
                log.searches = rig.view.searches = 0
                for at in range(4):
                    for n in range(3):
                        log.write(fact(id=3 * at + n, shop=1, n=n))
                    rig.run()
                self.assertEqual((rig.shown(), log.searches, rig.view.searches), (rig.expected(), 0, 0))
                shops.write({"shop": 1, "region": "S"})
                rig.run()
                self.assertEqual(rig.shown(), rig.expected())
                if key:
                    log.write(fact(id=0, shop=1))
                    self.assertRaisesRegex(InvalidError, "two rows", rig.run)

    def test_a_union_of_logs_reads_only_their_new_rows(self) -> None:
        for select, key in [("n", []), ("id, n", ["id"]), ("n, avg(id) a", [])]:
            with self.subTest(select):
                rig = Rig(f"select {select} from (from log union all from s.visits) {'group by 1' * ('avg' in select)}", key)
                log, visits = rig.sources["default.log"], rig.sources["s.visits"]
                rig.run()
                log.searches = visits.searches = rig.view.searches = 0
                for at in range(6):
                    (log if at % 3 else visits).write(fact(id=at, n=at % 2))
                    rig.run()
                self.assertEqual((rig.shown(), log.searches, visits.searches, rig.view.searches), (rig.expected(), 0, 0, 0))
                if key:
                    log.write(fact(id=0))
                    self.assertRaisesRegex(InvalidError, "two rows", rig.run)

    def test_a_name_of_a_with_clause_hides_a_table_where_sql_says_so(self) -> None:
        for query, sources in {
            "with log as (from s.orders) select id from log": ["s.orders"],
            "with log as (from log) select id from log": ["default.log"],
            "with a as (from log), log as (from s.orders) select id from a": ["default.log"],
            "with log as (from s.orders) select id from main.log": ["default.log"],
            "select id from (with log as (from s.orders) from log) union select id from log": ["s.orders", "default.log"],
            "with a0 as (from log)"
            + "".join(f", a{n + 1} as (select id from a{n} union select id from a{n})" for n in range(6))
            + " from a6": ["default.log"],
        }.items():
            with self.subTest(query):
                self.assertEqual(Rig(query).plan["sources"], sources)

    def test_a_view_depends_only_on_the_columns_that_it_uses(self) -> None:
        everything = " ".join(FACTS.names)
        for query, columns in {
            "with a as (select * from log), b as (select n as m from a) select * from b": "n",
            "select n from (select * exclude (f) from log where city = 'a')": "city n f",
            "select s.* from s.shops s join log l on l.n = s.shop": "n",
            "select n from log l where exists (select * from s.orders where city = 'a' and id = l.shop)": "shop n",
            "select l.id as n from log l semi join s.orders o using (id) where n > 1": "id n",
            "select city.upper() u from log": "city",
            "select n from (select distinct * from log)": everything,
            "select n from (from log order by all limit 1)": everything,
            "select hash(a) h from (from log) a": everything,
            "select n from (from log union from s.orders)": everything,
            "select #5 n from log": everything,
        }.items():
            with self.subTest(query):
                self.assertEqual(" ".join(Rig(query).plan["columns"]["default.log"]), columns)

    def test_the_plan_knows_which_of_its_columns_a_column_of_the_source_reaches(self) -> None:
        for query, confined in {
            "select id, n + f as total, f from log where city = 'a'": {"id": ["id"], "n": ["total"], "f": ["total", "f"]},
            "select city, sum(n) as n, max(f) as top from log group by city": {"n": ["n"], "f": ["top"]},
            "select city as c, sum(n) as total from log group by 1": {"n": ["total"]},
            "select city as c, sum(n) as total from log group by all": {"n": ["total"]},
            "select city, sum(n) as total from log group by city having total > 1": {},
            "select n as m, m + f as later from log": {"f": ["later"]},
            "select id, unnest(tags) as tag from log": {"id": ["id"]},
            "select city as c, n from log order by 2 limit 3": {"city": ["c"]},
            "select distinct city, n from log": {},
            "select * from log where n > 1": {name: [name] for name in FACTS.names if name != "n"},
        }.items():
            with self.subTest(query):
                self.assertEqual(Rig(query).plan["confined"].get("default.log", {}), confined)

    def test_a_view_keeps_the_settings_before_its_query(self) -> None:
        rig = Rig("set TimeZone = 'Asia/Tokyo'; set integer_division to true; select ts::date d, median(n / 2) m from log group by d")
        for n in (1, 7):  # it is then February in Tokyo
            rig.sources["default.log"].write(fact(ts=START, n=n))
            rig.run()
        self.assertEqual(list(rig.view.rows.values()), [{"d": dt.date(2026, 2, 1), "m": 1.5}])
        self.assertEqual(rig.verify()["examples"], [])

    def test_an_average_has_every_bit_of_the_querys(self) -> None:
        database = duckdb.connect(config={"threads": 1})
        values = "SELECT i % 200 AS g, (hash(i) % 9000)::INTEGER - 3000 AS n FROM range(8200) r(i)"
        values += " UNION ALL SELECT -1, (i = 0)::INTEGER FROM range(2731) r(i)"
        table = Table(pa.schema({"g": pa.int64(), "n": pa.int32()}), [])
        price = "(n * 0.01)::decimal(12, 2)"
        for select in [
            f"avg({price}) a",
            f"avg({price}) a, count(*) c",
            f"avg({price}) a, sum({price}) s",
            "avg(n::decimal(38, 18)) a",
            f"avg({price}) a, avg(n) b, avg((n * 0.1)::decimal(4, 1)) c",
            f"avg({price}) filter (n > 0) a, max(n) b",
            "avg((n * 0.1)::decimal(4, 1)) a",
            "avg(n) a",
        ]:
            with self.subTest(select):
                session = Session(database.cursor())
                query = f"select g, {select} from t group by g"
                plan, _ = Planner(session, query, ["default.t"], lambda _: table).plan([], False)
                totals = plan["program"]["totals"]
                session.cursor.register("given", session.arrow(values))  # without statistics, like the server's rows
                session.bind("default.t", "FROM given")
                session.cursor.execute(f"CREATE OR REPLACE TEMP VIEW {PARTS} AS {totals['added']}")
                wanted = sorted(session.fetch(query))
                self.assertEqual([row[: len(wanted[0])] for row in sorted(session.fetch(totals["merge"]))], wanted)

    def test_a_mean_price_has_the_querys_cents_also_with_a_plan_of_release_0_6_0(self) -> None:
        for is_old in (False, True):
            rig = Rig("select city, avg(price)::decimal(10, 2) as mean from log group by city")
            if is_old:
                assert rig.program.totals
                rig.program.totals.merge = rig.program.totals.merge.replace(
                    '"tidemark:t0:avg"', '(CAST("tidemark:t0" AS DOUBLE) / "tidemark:t1")', 1
                )
            for price in [*["50.00"] * 9, "73.65"]:
                rig.sources["default.log"].write(fact(city="a", price=Decimal(price)))
            rig.run()
            self.assertEqual(rig.shown(), rig.expected())

    def test_verify_allows_for_rounding_in_sums_that_cancel_and_for_no_more(self) -> None:
        for balance in ["sum(f)", "avg(f)", "sum(f) filter (f > 0) - sum(-f) filter (f < 0)"]:
            with self.subTest(balance):
                rig = Rig(f"select city, {balance} as balance, sum(n) as n from log group by city")
                for f in (0.1, 0.2, -0.3):
                    rig.sources["default.log"].write(fact(city="a", f=f, n=1))
                rig.run()
                for stored, wrong in [(0.0, 0), (-3e-17, 0), (1e-12, 1)]:
                    rig.view.write(rig.view.rows["a",] | {"balance": stored})
                    verified = rig.verify()
                    self.assertEqual((verified["missing"], verified["extra"]), (wrong, wrong))

    def test_verify_allows_for_a_row_or_an_exact_value_that_rounding_decides(self) -> None:
        cents, half_cent, cancelling = "sum(f)::decimal(9, 2) v from log", (0.105, 0.02), (0.1, 0.2, -0.3)
        # Each has the terms, the stored values that are right, and those that are wrong. None stands for no row.
        cases: list[tuple[str, tuple[float, ...], list[Any], list[Any]]] = [
            (f"city, {cents} group by city", half_cent, [Decimal("0.12"), Decimal("0.13")], [Decimal("0.14"), None]),
            (cents, half_cent, [Decimal("0.12"), Decimal("0.13")], [None]),
            ("city, count(*) v from log group by city having sum(f) > 0", cancelling, [3, None], [4]),
            ("city, count(*) v from log group by city having sum(f) <> 0", cancelling, [None], []),
            ("city, count(*) v from log group by city having sum(f) > 0", (0.1, 1e-9, -0.1), [3], [None]),
        ]
        for query, terms, right, wrong in cases:
            rig = Rig(f"select {query}")
            for f in terms:
                rig.sources["default.log"].write(fact(city="a", f=f))
            rig.run()
            (row,) = rig.view.rows.values()
            for value in [*right, *wrong]:
                with self.subTest(query=query, value=value):
                    rig.view.write(row | {"v": value}, deletes=value is None)
                    self.assertEqual(bool(rig.verify()["examples"]), value in wrong)

    def test_a_star_over_two_views_numbers_their_further_columns(self) -> None:
        rollup = "(select shop, max(n) as {}, count(*) as _count from {} group by shop)"
        query = f"select * from {rollup.format('a', 's.orders')} x join {rollup.format('b', 'log')} y using (shop)"
        for text in (query, f"with final as ({query}) select * from final"):
            with self.subTest(text):
                rig = Rig(text)
                self.assertEqual(rig.program.names, ["shop", "a", "_count", "b", "_count_1"])
                self.assertEqual((rig.plan["kind"], rig.plan["key"]), ("recompute", ["shop"]))
                self.follow(rig, random.Random(1), 2)

    def test_the_key_follows_from_the_query(self) -> None:
        for query, key, scans in [
            ("select count(*) n, city from s.orders group by city", ["city"], False),
            ("select n, id from s.orders", ["id"], False),
            ("select city, max(n) n from s.orders group by city", ["city"], True),
            ("select date_trunc('hour', ts) h, median(n) n from log group by h", ["h"], False),
            ("select * from log qualify row_number() over (partition by id order by ts) = 1", ["id"], True),
            ("select f, count(*) n from log group by f", ["_f", "_nulls"], False),
            ("select count(*) _key from log", ["_key2"], False),
            ("select city from log", [], False),
            ("from log union all from s.visits", ["_key", "_copy"], False),
            ("select distinct * from (select n from log union all select n from s.visits)", ["_key", "_copy"], True),
            ("select city from s.orders", ["_key", "_copy"], True),
        ]:
            with self.subTest(query):
                plan = Rig(query).plan
                self.assertEqual((plan["key"], plan["scans"]), (key, scans))

    def test_the_plan_knows_the_structs_whose_new_fields_change_its_result(self) -> None:
        part = pa.struct({"a": pa.int64()})
        outer = pa.struct({"a": pa.int64(), "part": part})
        table = Table(pa.schema({"s": outer, "l": pa.list_(part), "m": pa.map_(pa.string(), part)}), [])
        both = ['"s"."part"', '"s"']
        for select, expected in {
            "s.a, s.part.a b, l[1].a c, m['k'].a d, len(l) e, s is null f from t": [],
            "sum(u.a) x, count(s) y, max(s.part).a z from t, unnest(l) x(u)": [],
            "list_transform(list_filter(l, lambda x: x.a > 1), lambda x: x.a) x from t": [],
            "s::varchar x from t": both,
            "to_json(s.part) x from t": both[:1],
            "s.a from t where hash(s.part) > 1": both[:1],
            "list_transform(l, lambda x: concat(x)) x from t": ['"l".'],
            "string_agg(u order by u.a) x from t, unnest(l) x(u)": ['"l".'],
            "m::json x from t": ['"m".."value"'],
            "concat(*columns(*)) x from (select unnest(s.part) from t)": both[:1],
            "typeof(s) x from t": both,
            "to_json(t) x from t": [*both, '"l".', '"m".."value"'],
        }.items():
            with self.subTest(select):
                planner = Planner(Session(duckdb.connect()), f"select {select}", ["default.t"], lambda _: table)
                whole = planner.plan([], False)[0]["program"]["whole"]
                self.assertCountEqual(whole.get("default.t", []), expected)

    def test_a_query_that_depends_on_more_than_its_rows_is_refused(self) -> None:
        for query, reason in {
            "select id from log where ts > now()": "now",
            "select id from log where ts > ago(interval 1 day)": "ago",
            "select id, current_date d from log": "current_date",
            "select id, current_localtimestamp() t from log": "current_localtimestamp",
            "select id, age(ts) a from log": "age",
            "select id, current_schema s from log": "current_schema",
            "set default_collation = 'nocase'; from log": "only SET",
            "select id, random() r from log": "random",
            "select id from log using sample 3": "sample",
            "select id from log limit 3": "ORDER BY",
            "select city, first(n) n from log group by city": "ORDER BY",
            "select row_number() over () r from log": "ORDER BY",
            "select approx_quantile(n, 0.5) q from log": "order of the rows",
            "select * from log, duckdb_tables()": "duckdb_tables",
            "select id from log where n = $1": "parameters",
            "select id, n id from log": "different names",
            "select * from kafka.events": "topics",
            "select 1 one": "at least one table",
            "from log; from log": "one query",
            "delete from log": "one SELECT",
        }.items():
            with self.subTest(query), self.assertRaisesRegex(InvalidError, reason):
                Rig(query)

    def test_correcting_a_failing_row_cures_the_view(self) -> None:
        for query in ["select sum(city::int) s from s.orders", "select city::int c, max(n) n from s.orders group by c"]:
            with self.subTest(query):
                rig = Rig(query)
                rig.run()
                rig.sources["s.orders"].write(fact(id=1, city="seven", n=1))
                with self.assertRaisesRegex(duckdb.Error, "seven"):
                    rig.run()
                rig.sources["s.orders"].write(fact(id=1, city="7", n=1))
                rig.run()
                self.assertEqual(rig.shown(), rig.expected())

    def test_deleting_a_huge_float_leaves_the_small_one(self) -> None:
        rig = Rig("select city, sum(f) f from s.orders group by city")
        for row, deletes in [(fact(id=1, f=1.0), False), (fact(id=2, f=1e16), False), (fact(id=2), True)]:
            rig.sources["s.orders"].write(row | {"city": "a"}, deletes)
            rig.run()
        self.assertEqual(list(rig.view.rows.values()), [{"city": "a", "f": 1.0}])

    def test_two_rows_with_a_chosen_key_fail_the_round(self) -> None:
        rig = Rig("select city, n from s.orders", primary_key=["city"])
        rig.sources["s.orders"].write(fact(id=1, city="a", n=1))
        rig.run()
        rig.sources["s.orders"].write(fact(id=2, city="a", n=2))
        with self.assertRaisesRegex(InvalidError, "two rows of its query have the key city = a"):
            rig.run()

    def test_a_round_writes_only_what_differs(self) -> None:
        rig = Rig("select city, max(n) n from s.orders group by city")
        rig.sources["s.orders"].write(fact(id=1, city="a", n=5))
        self.assertEqual(rig.run(), 1)
        rig.sources["s.orders"].write(fact(id=2, city="a", n=3))
        self.assertEqual(rig.run(), 0)

    def test_verify_finds_spoilt_rows_and_allows_for_the_order_of_a_sum(self) -> None:
        rig = Rig("select city, sum(f) f from log group by city")
        for city in "abc":
            rig.sources["default.log"].write(fact(city=city, f=0.3))
        rig.run()
        rig.view.write({"city": "a", "f": 0.1 + 0.2})
        rig.view.write({"city": "b", "f": 0.31})
        rig.view.write({"city": "c"}, deletes=True)
        verified = rig.verify()
        self.assertEqual((verified["rows"], verified["missing"], verified["extra"]), (2, 2, 1))
        self.assertIn("extra: {'city': b, 'f': 0.31}", verified["examples"])
