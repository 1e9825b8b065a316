"""db.sql changes no value and no constant without a word, and takes the server's names."""

import datetime as dt
import warnings
from decimal import Decimal
from typing import Any

import duckdb
import pandas as pd
import pyarrow as pa
from support import ServerTest

import tidemark


class ExactSQLTest(ServerTest):
    def rows(self, query: str, parameters: Any = None, /, **frames: Any) -> Any:
        return self.db.sql(query.replace("TABLE", self.name), parameters, **frames).fetchall()

    def test_a_constant_that_duckdb_would_change_is_refused_with_advice(self) -> None:
        wall = pa.array([dt.datetime.fromisoformat("2026-01-01 09:00")], pa.timestamp("ms"))
        day = [dt.date(2026, 1, 1)]
        self.db.write(self.name, {"n": [2], "wall": wall, "zoned": wall.cast(pa.timestamp("ms", "UTC")), "day": day})
        for condition, advice in {
            "wall >= '2026-01-01 10:00:00+02:00'": "in UTC, as '2026-01-01 08:00:00'",
            "'2026-01-01T10:00-0130' < TABLE.wall": "in UTC, as '2026-01-01 11:30:00'",
            "zoned = timestamp '2026-01-01 11:00+02'": "in UTC",
            "wall between '2026-01-01' and '2026-01-01 08:59:59.9999'": "TIMESTAMP before",
            "day not in ('2025-01-01', '2026-01-01 10:00')": "time of day",
            "wall = '2026-01-01 10:00:00.5 Europe/Oslo'": "in UTC, as '2026-01-01 09:00:00.5'",
            "day = '2026/1/1 10:00'": "time of day",
            "n = '0_1.5'": "without quotes",
            "n = '1.5'": "without quotes",
            "(n) = ($$1.5$$)": "without quotes",
            "n is not distinct from e'1.5'": "without quotes",
            "n in (1 + 1, '1.5')": "without quotes",
        }.items():
            with self.subTest(condition), self.assertRaisesRegex(tidemark.InvalidError, advice):
                self.rows(f"from TABLE where {condition}")
        for statement in (
            "create view v as from default.TABLE where n = '1.5'",
            "set variable x = (select max(n) from TABLE where n = '1.5')",
            "pivot (from TABLE where n = '1.5') on day",
            "from (pivot TABLE on day) where n = '1.5'",
            "explain select 'é',\u00a0n from\u00a0TABLE where n = '1.5'",
        ):
            with self.subTest(statement), self.assertRaisesRegex(tidemark.InvalidError, "without quotes"):
                self.rows(statement)
        self.db.sql("set timezone = 'UTC'")
        for condition in (
            "zoned = '2026-01-01 11:00+02'",
            "wall = '2026-01-01 09:00:00.000000Z'",
            "wall = timestamptz '2026-01-01 11:00+02'",
            "wall = '2026-01-01 11:00+02'::timestamptz",
            "day between '2026-01-01 00:00:00' and '2026-01-01 23:59:59'",
            "day < '5881580-07-10' and wall < 'infinity'",
            "0.75 * n = '1.5'",
            "n in (select 2 from (select 1.5 n) where n = '1.5')",
        ):
            self.assertEqual(self.rows(f"select n from TABLE where {condition}"), [(2,)], condition)

    def test_nanoseconds_that_duckdb_drops_give_a_warning(self) -> None:
        took = pa.duration("ns")
        fine = pa.array([[("a", [1001])]], pa.map_(pa.string(), pa.list_(took)))
        self.db.write(self.name, {"whole": pa.array([1000], took), "fine": fine})
        with self.assertWarnsRegex(RuntimeWarning, "column fine .* nanoseconds"):
            self.rows("select fine from TABLE")
        with self.assertWarnsRegex(RuntimeWarning, "a parameter has nanoseconds"):
            self.rows("select ?", [pd.Timedelta(1001)])
        with warnings.catch_warnings(action="error", category=RuntimeWarning):
            self.assertEqual(self.rows("select whole from TABLE"), [(dt.timedelta(microseconds=1),)])
            self.assertEqual(self.rows("set variable cut_nanoseconds = true; select count(fine) from TABLE"), [(1,)])

    def test_parameters_keep_their_digits(self) -> None:
        self.assertEqual(self.rows("select epoch_ns($at)", {"at": pd.Timestamp(1001)}), [(1001,)])
        with self.assertRaisesRegex(tidemark.InvalidError, "38 digits"):
            self.rows("select ?", [Decimal("1" * 39)])

    def test_a_decimal_that_duckdb_lacks_fails_only_the_statements_that_read_it(self) -> None:
        kinds = {"wide": pa.decimal256(70, 2), "narrow": pa.decimal256(30, 2), "hundreds": pa.decimal128(5, -2)}
        self.db.write(self.name, {name: pa.array([Decimal(700)], kind) for name, kind in kinds.items()})
        self.assertEqual(self.rows("select narrow, hundreds from TABLE where hundreds > 650"), [(700, 700)])
        with self.assertRaisesRegex(duckdb.Error, 'leave out the column "wide"'):
            self.rows("select count(*) from TABLE where wide > 1")

    def test_a_table_is_found_however_it_is_named(self) -> None:
        self.db.write(self.name, {"n": [1, 2]})
        for source in (
            "default.TABLE",
            'tidemark."default" . TABLE',
            "/* a /* b */ ; ' */ tidemark.default.TABLE",
            "-- ;\rTABLE as a$b$",
            f"query_table('{self.name[:4]}' || '{self.name[4:]}')",
        ):
            self.assertEqual(self.rows(f"select sum(n) from {source}"), [(3,)], source)
        handle = self.db.table(self.name, where="n > 1")
        self.assertEqual(self.rows("from mine", mine=handle), [(2,)])

    def test_a_listing_by_name_has_the_rows_of_the_whole_one_and_opens_no_other_table(self) -> None:
        name, other = self.name, self.name + "_other"
        for each in name, other:
            self.db.write(each, {"id": [1]})
        narrow = [f"table_name = '{name}'", f"'{name}' = c.table_name and ordinal_position = 1", f"table_name in ('{name}', 'none')"]
        wide = [f"table_name = '{name}' or table_name = '{other}'", f"table_name in ('{name}', '{name}' || '_other')"]
        wide += [f"'{other}' in (table_name, '{other}') and table_name like '{name}%'", f"table_name not in ('none') and table_name like '{name}%'"]
        for condition in narrow + wide:
            with self.subTest(condition), tidemark.connect() as db:
                found = db.sql(f"select table_name from information_schema.columns c where {condition} order by 1").fetchall()
                self.assertEqual(found, [(name,)] if condition in narrow else [(name,), (other,)])
                self.assertEqual(f"default.{other}" in db._engine.attached_tables(), condition in wide)

    def test_the_catalog_lists_each_table_once_and_nothing_internal(self) -> None:
        self.db.write(self.name, {"id": [1], "name": ["Ana"]})
        self.db.sql("create view mine as select 1")
        tables = [(name.rpartition(".")[0] or "default", name.rpartition(".")[2]) for name in self.db.tables()]
        listed = self.rows("select table_catalog, table_schema, table_name, table_type from information_schema.tables")
        self.assertIn(("tidemark", "default", self.name, "BASE TABLE"), listed)
        self.assertIn(("tidemark", "main", "mine", "VIEW"), listed)
        self.assertEqual(len(listed), len(set(listed)))
        self.assertLessEqual({row[1:3] for row in listed}, {*tables, ("main", "mine")})
        for query in "show all tables", "from (show all tables)":
            self.assertCountEqual([row[:3] for row in self.rows(query)], [row[:3] for row in listed])
        self.assertEqual(self.rows("from (show tables) order by name"), self.rows("show tables"))
        self.assertEqual(self.rows("select table_name from information_schema.views"), [("mine",)])
        self.assertNotIn(":", str(self.rows("from information_schema.schemata")))
        columns = """select column_name from tidemark.information_schema.columns where table_name = 'TABLE'
            and table_catalog = current_database() and table_schema = current_schema() order by ordinal_position"""
        self.assertEqual(self.rows(columns), [("id",), ("name",)])
