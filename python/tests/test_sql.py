from typing import Any
from unittest import mock

import duckdb
import pandas as pd
import pyarrow as pa
import pyarrow.dataset as ds
from support import ServerTest

import tidemark
from tidemark._engine.scan import queries as _sqlscan


class SQLTest(ServerTest):
    def setUp(self) -> None:
        super().setUp()
        self.db.write(self.name, {"n": [1, 2, 3]})

    def one(self, query: str, **frames: Any) -> Any:
        return self.db.sql(query, **frames).fetchall()[0][0]

    def test_results_views_and_temporary_tables_carry_over(self) -> None:
        self.assertEqual(self.one("select sum(n) from big", big=self.db.sql(f"from {self.name} where n > 1")), 5)
        self.db.sql(f"create view large as from {self.name} where n > 1; create temp table held as from large")
        self.db.sql(
            "-- a comment; \ncreate or replace temporary view chosen as from large join mine using (n)",
            mine=pd.DataFrame({"n": [3, 4]}),
        )
        self.db.sql("create macro total() as (select sum(n) from chosen); alter view large rename to larger")
        self.db.sql("create view large as from larger")
        self.db.write(self.name, {"n": [4]})
        self.assertEqual(self.db.sql("select total(), (select sum(n) from held), ';'").fetchall(), [(7, 5, ";")])
        with self.assertRaisesRegex(tidemark.InvalidError, "choose another name"):
            self.db.sql(f"create or replace view {self.name} as select 1")

    def test_a_join_is_planned_by_the_sizes_of_its_tables(self) -> None:
        self.db.write(f"{self.name}_large", {"n": range(54_321)})
        query = f"select count(*) from {self.name} join {self.name}_large using (n)"
        self.assertRegex(self.db.sql(f"explain {query}").fetchall()[0][1], "54,?321")
        self.assertEqual(self.one(query), 3)
        with mock.patch.object(_sqlscan, "_size", return_value=10**15):  # the size is no work
            self.assertEqual(self.one(query), 3)

    def test_settings_and_variables_hold(self) -> None:
        self.db.write(f"{self.name}.inner", {"n": [9]})
        self.db.sql(f"set timezone = 'Pacific/Chatham'; set variable top = (select max(n) from {self.name})")
        self.db.write(self.name, {"n": [4]})
        self.assertEqual(
            self.db.sql("select current_setting('timezone'), getvariable('top')").fetchall(), [("Pacific/Chatham", 3)]
        )
        self.db.sql(f"reset timezone; set threads = 1; use {self.name}")
        self.assertNotEqual(self.one("select current_setting('timezone')"), "Pacific/Chatham")
        self.assertEqual(self.one('select n from "inner"'), 9)

    def test_half_precision_floats_are_widened(self) -> None:
        halves = pa.array([0.1, 1.5], pa.float32()).cast(pa.float16())
        rows = pa.table({"n": [1, 2], "h": halves, "vector": pa.FixedSizeListArray.from_arrays(halves, 1)})
        name = f"{self.name}_halves"
        self.db.write(name, rows)
        self.assertEqual(self.db.sql(f"select h, vector from {name} where n = 2").fetchall(), [(1.5, (1.5,))])
        for condition, count in {"h = 0.1": 0, "h < 0.1": 1, "h >= 1.5": 1, "h in (0.1, 1.5)": 1}.items():
            self.assertEqual(self.one(f"select count(*) from {name} where {condition}"), count, condition)

    def test_tables_are_listed_described_and_suggested(self) -> None:
        self.db.sql("create view mine as select 1")
        self.assertEqual(self.one(f"describe {self.name}"), "n")
        of_users = {name for name in self.db.tables() if "__old_" not in name}  # other tests rebuild tables
        self.assertEqual({name for (name,) in self.db.sql("show tables").fetchall()}, {"mine", *of_users})
        with self.assertRaisesRegex(duckdb.CatalogException, f"Did you mean {self.name}\\?"):
            self.db.sql(f"from {self.name}x")
        self.db.drop_table(self.name)
        self.assertNotIn((self.name,), self.db.sql("show tables").fetchall())
        with self.assertRaisesRegex(duckdb.CatalogException, f"name {self.name} does not exist"):
            self.db.sql(f"from {self.name}")

    def test_describe_shows_the_key_and_the_required_columns(self) -> None:
        schema = pa.schema([("id", pa.int64()), pa.field("it's", pa.int64(), nullable=False), ("note", pa.string())])
        for name in f"{self.name}_keyed", f"{self.name}.keyed":
            self.db.write(name, pa.table([[1], [2], ["x"]], schema=schema), primary_key="id")
            for query in f"describe {name}", f"DESC {name}; -- all", f"show {name}", f"from (describe table {name}) limit 3":
                described = [(row[0], row[2], row[3]) for row in self.db.sql(query).fetchall()]
                self.assertEqual(described, [("id", "NO", "PRI"), ("it's", "NO", None), ("note", "YES", None)], query)

    def test_a_query_reads_the_table_that_it_names(self) -> None:
        names = [self.name.upper(), *(f"{database}.{self.name}" for database in ("main", "temp", "system", "memory"))]
        for name in names:
            self.db.write(name, {"n": [name]})
        first = self.db.sql(f"select n, 'main' from {self.name}")
        for name in names:
            with self.subTest(name):
                self.assertEqual(self.one(f"from {name}"), name)
        self.assertEqual(first.fetchall()[0], (1, "main"))
        with self.assertRaisesRegex(tidemark.InvalidError, "cannot tell"):
            self.db.sql(f"from {self.name}, {self.name.upper()} as other")

    def test_one_statement_reads_one_state(self) -> None:
        self.db.write(self.name + "k", {"n": [1, 2, 3]}, primary_key="n", buckets=2)
        for name in self.name, self.name + "k":
            self.db.sql(f"create or replace view every as from {name}")
            for query in (
                f"select (select sum(n) from {name} where n > 0) - (select sum(n) from {name} where n < 999)",
                f"select (select count(*) from {name}) - (select count(n) from every where n > 0)",
                "select (select count(*) from every) - (select count(n) from every where n > 0)",
                f"with t as not materialized (from {name}) select (select max(n) from t) - (select max(n) from t where n > 0)",
            ):
                with self.subTest(query), self.writes_after_each_scan(name):
                    self.assertEqual(self.one(query), 0)

    def writes_after_each_scan(self, name: str) -> Any:
        scanner = _sqlscan._CountingTable.scanner

        def scan_and_write(table: Any, *arguments: Any, **options: Any) -> Any:
            rows = scanner(table, *arguments, **options).to_reader().read_all()
            self.db.write(name, {"n": [self.db.table(name).count_rows() + 1]})
            return ds.dataset(rows).scanner()

        return mock.patch.object(_sqlscan._CountingTable, "scanner", scan_and_write)
