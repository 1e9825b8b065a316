"""Statements that join a few rows to a table's primary key, and statements that meet other writers."""

import datetime as dt
import random
import uuid
from collections.abc import Iterator
from decimal import Decimal
from typing import Any
from unittest import mock

import duckdb
import pyarrow as pa
from support import ServerTest

import tidemark
from tidemark._client import scan
from tidemark._engine.write import lookup
from tidemark._engine.write.change import Change

ROWS = 500
SOURCES = [
    "(values (7, 1), (499, 2), (900, 3)) s(k, d)",
    "(select k::int as k, 1 as d from few) s",
    "few s",
    "few",
]
JOINS = [
    "merge into @ t using {source} on t.k = {s}.k when matched then update set n = n + d",
    "merge into @ t using {source} on {s}.k + 1 = t.k and d > 1 when matched then delete when not matched then insert values (-{s}.k - 1000, d)",
    "update @ t set n = n + d from {source} where t.k = {s}.k and n < 400",
    "update @ t set n = n + d + e from (select 5 as e), {source} where t.k = {s}.k",
    "delete from @ t using {source} where t.k = {s}.k and d = 1",
    "insert into @ as t select k, d from {source} on conflict (k) do update set n = t.n + excluded.n",
]


class KeyLookupTest(ServerTest):
    def setUp(self) -> None:
        super().setUp()
        self.reference = duckdb.connect()
        self.frames = {"few": pa.table({"k": [7, 499, 900], "d": [1, 2, 3]})}
        self.reference.register("few", self.frames["few"])

    def create(self, rows: pa.Table, key: str = "k", name: str = "") -> None:
        name = self.name + name
        self.db.drop_table(name, missing_ok=True)
        self.db.write(name, rows, primary_key=key.split(", "), buckets=2)
        self.reference.register("given", rows)
        self.reference.execute(f"create or replace table {name} as from given; alter table {name} add primary key ({key})")

    def numbers(self, name: str = "") -> None:
        self.create(pa.table({"k": range(ROWS), "n": range(ROWS)}), name=name)

    def rows_read(self, statement: str, parameters: Any = None) -> int:
        """Runs a statement here and in DuckDB alone, compares the tables, and returns the number of rows that the server has sent."""
        sizes = []
        fetch = scan.fetch

        def counted(*arguments: Any) -> Iterator[pa.RecordBatch]:
            for batch in fetch(*arguments):
                sizes.append(batch.num_rows)
                yield batch

        statement = statement.replace("@", self.name)
        with mock.patch.object(scan, "fetch", counted):
            self.db.sql(statement, parameters, **self.frames)
        self.reference.execute(statement, parameters).fetchall()
        everything = f"select columns(*)::varchar from {self.name} order by all"
        self.assertEqual(self.db.sql(everything).fetchall(), self.reference.sql(everything).fetchall(), statement)
        return sum(sizes)

    def test_only_the_rows_of_the_sources_keys_are_read(self) -> None:
        for join in JOINS:
            for source in SOURCES:
                statement = join.format(source=source, s="few" if source == "few" else "s")
                with self.subTest(statement):
                    self.numbers()
                    self.assertLessEqual(self.rows_read(statement), 3)

    def test_parameters_named_queries_and_conditions_of_a_large_source_are_kept(self) -> None:
        self.numbers()
        self.numbers("_other")
        self.enterContext(mock.patch.object(lookup, "MAX_ROWS", 10))
        for statement, parameters in [
            ("update @ t set n = ? from (values (?), (?)) s(id) where k = id and n <> ?", [1, 2, 3, 3]),
            ("with s as (select unnest($Keys) as id) update @ t set n = $n from s where k = id", {"Keys": [5, 400], "n": 0}),
            ("insert into @ values (?, 1), (?, 2) on conflict do nothing", [9, 9000]),
            ("update @ t set n = -o.n from @_other o where o.n in (20, 30) and t.k = o.k", None),
        ]:
            with self.subTest(statement):
                self.assertLessEqual(self.rows_read(statement, parameters), 4)

    def test_each_type_of_key_is_looked_up(self) -> None:
        morning = dt.datetime(2026, 1, 31, 8)
        counts = range(50)
        for keys in [
            pa.array(counts, pa.int16()),
            pa.array([2**64 - 1 - n for n in counts], pa.uint64()),
            pa.array([Decimal(n) / 4 for n in counts], pa.decimal128(9, 2)),
            pa.array([f"it's \\ é {n}" for n in counts]),
            pa.array([bytes([n, 0, 255]) for n in counts]),
            pa.array([uuid.UUID(int=n << 120).bytes for n in counts], pa.uuid()),
            pa.array([morning.date() + dt.timedelta(n) for n in counts]),
            pa.array([dt.time(8, n, 0, 500_000) for n in counts]),
            *(pa.array([morning + dt.timedelta(n) for n in counts], pa.timestamp(unit, zone)) for unit in ("ms", "ns") for zone in (None, "UTC")),
        ]:
            with self.subTest(str(keys.type)):
                self.create(pa.table({"k": keys, "j": [1] * 50, "n": counts}), "k, j")
                self.frames["few"] = pa.table({"k": keys.take([3, 49, None])})
                self.reference.register("few", self.frames["few"])
                self.assertEqual(self.rows_read("update @ t set n = -n from few where t.k = few.k and j = 1"), 2)

    def test_a_join_that_may_match_other_keys_still_finds_them(self) -> None:
        self.enterContext(mock.patch.object(lookup, "MAX_ROWS", 10))
        self.numbers()
        for statement in [
            "update @ t set n = n + 1 from range(11) s(id) where k = id",
            "update @ t set n = n + 1 from few where t.k = few.k or t.k = d",
            "update @ t set n = n + 1 from few where t.k = few.k + t.n - t.k",
            "update @ t set n = n + 1 from few a right join (values (7), (8)) b(id) on a.k = id where t.k = coalesce(a.k, 100)",
            "update @ t set n = n + 1 from few a left join (values (7)) b(id) on a.k = id where t.k = coalesce(id, 100) and a.k < 500",
            "update @ t set n = n + 1 from (values (7.5), (8.0)) s(id) where k = id",
            "merge into @ t using few on t.k = few.k when not matched by source and t.k > 50 then delete",
        ]:
            with self.subTest(statement):
                self.rows_read(statement)
        self.create(pa.table({"k": [2**53, 2**53 + 1], "n": [0, 0]}))
        self.rows_read("update @ set n = 1 from (select (2 ** 53)::double as id) s where k = id")
        self.create(pa.table({"k": ["a", "A", "á", "b"], "n": [0] * 4}))
        for collation in "nocase", "noaccent":
            self.rows_read(f"update @ set n = n + 1 from (select 'a' collate {collation} as id) s where k = id")
        self.db.sql("set default_collation = 'nocase'")
        self.assertEqual(self.db.sql(f"update {self.name} set n = 9 from (select 'B' as id) s where k = id").fetchall(), [(1,)])

    def test_the_source_is_computed_once(self) -> None:
        self.numbers()
        source = f"(select floor(random() * {ROWS})::int as id, now() as began) s"
        for _ in range(3):
            statement = f"update {self.name} set n = -1 from {source} where k = id and began = now()"
            self.assertEqual(self.db.sql(statement).fetchall(), [(1,)])

    def test_generated_joins_change_what_duckdb_changes(self) -> None:
        r = random.Random(1)
        self.create(pa.table({"k": [n // 5 for n in range(50)], "j": [n % 5 for n in range(50)], "n": range(50)}), "k, j")
        conditions = ["t.k = a", "b = j", "t.j = b % 2", "t.k = 3", "a > 4", "n > 20", "t.k = t.j", "(t.k = a or b = 1)", "t.k >= a", "a is null"]
        for _ in range(30):
            values = ", ".join(f"({r.choice([*range(12), 'null::int'])}, {r.randrange(6)})" for _ in range(r.randint(1, 4)))
            condition = " and ".join(r.sample(conditions, r.randint(1, 3)))
            self.rows_read(f"update @ t set n = n + 1 from (values {values}) s(a, b) where {condition}")


class ConflictTest(ServerTest):
    def test_a_statement_runs_again_if_another_client_has_changed_its_row(self) -> None:
        other = self.enterContext(tidemark.connect())
        compute = Change.compute
        kinds: dict[str, Any] = {"keyed": {"primary_key": "k"}, "log": {}}
        for name, options in kinds.items():
            self.db.write(self.name + name, {"k": [1], "n": [0]}, **options)
            increment = f"update {self.name}{name} set n = n + 1"
            rivals = [increment]

            def compute_and_lose(change: Change, *arguments: Any, rivals: list[str] = rivals) -> Any:
                request, (schema, batches) = compute(change, *arguments)
                rows = list(batches)
                if rivals:
                    other.sql(rivals.pop())
                return request, (schema, iter(rows))

            with self.subTest(name), mock.patch.object(Change, "compute", compute_and_lose):
                self.assertEqual(self.db.sql(increment + " returning n").fetchall(), [(2,)])
                self.assertEqual(self.db.sql(f"select n from {self.name}{name}").fetchall(), [(2,)])
