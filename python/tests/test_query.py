import contextlib
import datetime as dt
import io
from collections.abc import Iterator
from decimal import Decimal
from typing import Any
from unittest import mock

import duckdb
import pandas as pd
import polars as pl
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.dataset as ds
from support import ServerTest, shell

import tidemark
from tidemark._client import expression as _expression
from tidemark._client import progress as _progress
from tidemark._client import scan as _scan

DATA = pa.table(
    {
        "n": [1, 2, 3, None],
        'odd "name"': ["it's", "b", None, "ü"],
        "x": [0.5, float("nan"), None, float("-inf")],
        "at": pa.array([-1, 1_000, 86_400_000, None], pa.timestamp("ms", "Europe/Oslo")),
        "day": [dt.date(2026, 1, d) for d in (1, 2, 3, 4)],
        "price": pa.array([Decimal("1.50"), Decimal(-2), None, Decimal(0)], pa.decimal128(9, 2)),
        "raw": [b"\x00", b"\xff", None, b""],
        "ok": [True, False, None, True],
        "user": [{"id": 1}, {"id": None}, None, {"id": 4}],
    }
)


@contextlib.contextmanager
def requests() -> Iterator[list[dict[str, Any]]]:
    """Records the read commands."""
    seen: list[dict[str, Any]] = []
    with mock.patch.object(_scan, "command", side_effect=_scan.command) as command:  # type: ignore[attr-defined]
        yield seen
    seen += [dict(call.kwargs) for call in command.call_args_list]


class QueryTest(ServerTest):
    def setUp(self) -> None:
        super().setUp()
        self.db.write(self.name, DATA)
        self.table = self.db.table(self.name)

    def test_duckdb_pushes_filters_down_and_gets_its_own_answers(self) -> None:
        local = duckdb.connect()
        local.from_arrow(DATA).create(self.name)
        for condition in (
            "n = 2",
            "n > 1 and n <= 3",
            "n = 1 or n = 3",
            "n in (1, 3, 7)",
            "n is null",
            '''"odd ""name""" = 'it''s' ''',
            "\"at\" < timestamptz '1970-01-01 00:00:00Z'",
            "day >= '2026-01-03'",
            "price < 1.5",
            r"raw = '\xFF'::blob",
            "ok = true",
            '"user".id = 4',
        ):
            query = f"select day from {self.name} where {condition} order by 1"
            with self.subTest(condition):
                with requests() as seen:
                    self.assertEqual(self.db.sql(query).fetchall(), local.sql(query).fetchall())
                self.assertEqual([request["columns"] for request in seen], [["day"]])
                self.assertTrue(seen[0]["filter"])
        for condition in ("x > 0", "x <> 0.5", "n % 2 = 1", "n not in (1, 2)", "n is distinct from 1"):
            query = f"select day from {self.name} where {condition} order by 1"
            self.assertEqual(self.db.sql(query).fetchall(), local.sql(query).fetchall(), condition)

    def test_a_count_transfers_no_rows(self) -> None:
        with requests() as seen:
            self.assertEqual(self.db.sql(f"select count(*) from {self.name}").fetchall(), [(4,)])
            self.assertEqual(self.db.sql(f"select count(*) from {self.name} where n > ?", [1]).fetchall(), [(2,)])
            self.assertEqual(self.table.where("ok -- comment").where("n = 1").count_rows(), 1)
        self.assertEqual(seen, [])

    def test_a_table_serves_many_queries_with_the_newest_rows(self) -> None:
        table = self.table
        self.assertEqual(duckdb.sql('select count(*) from "table" a join "table" b using (n)').fetchall(), [(3,)])
        self.db.write(self.name, {"n": [9]})
        self.assertEqual(duckdb.sql('select max(n) from "table"').fetchall(), [(9,)])
        self.assertEqual(pa.table(table).num_rows, 5)
        self.assertEqual(len(pd.DataFrame.from_arrow(table)), 5)
        self.assertEqual(list(table.where("n > 2").to_pandas(["n"]).n), [3, 9])
        self.assertEqual(table.head(2).column_names, DATA.column_names)
        self.assertEqual(self.db.table(self.name, columns=["n"], start=1, end=3).to_arrow()["n"].to_pylist(), [2, 3])

    def test_sql_joins_databases_and_local_frames(self) -> None:
        self.db.write(f"{self.name}_db.my-names", {"n": [1, 2], "name": ["one", "two"]})
        query = f'select name from {self.name.upper()} join {self.name}_db."my-names" using (n) join mine using (n)'
        self.assertEqual(self.db.sql(query, mine=pd.DataFrame({"n": [2]})).fetchall(), [("two",)])
        self.assertEqual(self.db.sql(f"from {self.name}").columns, DATA.column_names)

    def test_sql_does_not_pretend_to_store(self) -> None:
        with self.assertRaisesRegex(tidemark.InvalidError, "db.write"):
            self.db.sql("create table copy (n int)")
        with self.assertRaises(duckdb.Error):
            self.db.sql(f"truncate {self.name}")

    def test_polars_reads_lazily(self) -> None:
        with requests() as seen:
            lazy = self.table.to_polars().filter((pl.col("x") > 0) & (pl.col("n") < 3)).select("n")
        self.assertEqual(seen, [])
        with requests() as seen:
            self.assertEqual(lazy.collect().rows(), pl.DataFrame(DATA).filter(pl.col("x") > 0).select("n").rows())
        self.assertEqual([(request["columns"], request["filter"]) for request in seen], [(["n", "x"], '"n" < 3')])

    def test_what_the_server_cannot_evaluate_is_filtered_in_the_client(self) -> None:
        n = pc.field("n")
        for expression, sent in (
            ((n * 2 > 2) & (n < 3), '"n" < 3'),
            ((n * 2 > 4) | (n < 2), None),
            (~n.isin([1, 2]), 'NOT (("n" IS NOT NULL AND "n" IN (1, 2)))'),
            (n.isin([1, None]), '("n" IS NULL OR "n" IN (1))'),
            (pc.field("x").is_null(nan_is_null=True), None),
            (pc.field(0) == 2, None),
        ):
            with self.subTest(str(expression)):
                scan = self.table.scanner(["day"], expression)
                self.assertEqual(scan.where, sent)
                self.assertEqual(scan.to_table(), DATA.filter(expression).select(["day"]))
                self.assertEqual(scan.count_rows(), DATA.filter(expression).num_rows)

    def test_filters_run_in_the_client_if_pyarrow_changes_how_it_pickles_them(self) -> None:
        self.assertTrue(_expression.is_format_known())
        self.addCleanup(_expression.is_format_known.cache_clear)
        metadata = _expression._metadata

        def swapped(schema: pa.Schema) -> Iterator[tuple[str, str]]:
            return ((kind, {"less": "greater"}.get(text, text)) for kind, text in metadata(schema))

        for changed in mock.Mock(side_effect=IndexError), mock.Mock(return_value=iter([])), swapped:
            _expression.is_format_known.cache_clear()
            with mock.patch.object(_expression, "_metadata", changed), requests() as seen:
                self.assertEqual(self.db.sql(f"select n from {self.name} where n < 2").fetchall(), [(1,)])
                self.assertEqual(self.db.sql(f"select count(*) from {self.name} where n < 3").fetchall(), [(2,)])
                self.assertEqual(self.table.to_polars().filter(pl.col("n") < 2).select("n").collect().rows(), [(1,)])
                narrow = self.table.filter(pc.field("n") < 2).select("ok")
                self.assertEqual((narrow.to_arrow().to_pydict(), narrow.count_rows()), ({"ok": [True]}, 1))
            self.assertEqual({request["filter"] for request in seen}, {None})

    def test_buffers_are_aligned(self) -> None:
        for _ in range(4):
            self.db.write(self.name + "a", {"n": range(2000), "s": ["odd"] * 2000})
        chunks = self.db.table(self.name + "a", where="n > 5").to_arrow()["n"].chunks
        self.assertEqual({chunk.buffers()[1].address % 8 for chunk in chunks}, {0})

    def test_arrows_own_scanner_fails_instead_of_finding_no_rows(self) -> None:
        with self.assertRaisesRegex(OSError, "to_reader"):
            ds.Scanner.from_dataset(self.table).to_table()

    def test_a_handle_keeps_its_schema_through_a_change(self) -> None:
        table = self.db.create_table(self.name + "w", {"n": pa.int8()})
        self.db.write(table.name, {"n": [1]})
        self.db.alter_table(table.name, widen={"n": pa.int64()}, add={"m": pa.int8()})
        self.assertEqual(table.to_arrow(), pa.table({"n": pa.array([1], pa.int8())}))
        self.db.write(table.name, {"n": [1000]})
        with self.assertRaisesRegex(tidemark.AbortedError, r"call db.table\(\) again"):
            table.to_arrow()

    def test_a_string_is_one_column_or_a_filter(self) -> None:
        self.db.write(self.name + "s", {"id": [1, 2], "i": [0, 0], "d": [0, 0]})
        self.assertEqual(self.db.table(self.name + "s", columns="id").schema.names, ["id"])
        self.assertEqual(self.db.table(self.name + "s").to_arrow("id", "id = 2").to_pydict(), {"id": [2]})

    def test_a_further_filter_cannot_widen_a_handle(self) -> None:
        self.db.write(self.name + "n", {")": [")", "b"]})
        narrow = self.db.table(self.name + "n", where="\")\" = ')' /* ) */ -- )")
        self.assertEqual(narrow.where("(1 = 1)").count_rows(), 1)
        with self.assertRaisesRegex(tidemark.InvalidError, "position 6"):
            narrow.where("1 = 1) or (1 = 1")

    def test_errors_have_a_class_and_a_plain_message(self) -> None:
        with self.assertRaisesRegex(tidemark.NotFoundError, r'^table "default.absent"[^.]*\. db.tables\(\)'):
            self.db.table("absent")
        with self.assertRaisesRegex(tidemark.AlreadyExistsError, r"^table .* exists$"):
            self.db.create_table(self.name, DATA.schema)
        with self.assertRaisesRegex(tidemark.InvalidError, '^invalid filter.*"price"'):
            self.table.where("prize > 1").to_arrow()
        shell(f"tidemark table trim {self.name} --before 2 --execute")
        with self.assertRaises(tidemark.OutOfRangeError):
            self.db.table(self.name, start=0).to_arrow()
        with self.assertRaisesRegex(tidemark.InvalidError, "not in the address"):
            tidemark.connect("grpc://a:b@127.0.0.1")

    def test_catalog_calls(self) -> None:
        self.db.create_database(self.name)
        self.db.create_table(f"{self.name}.a", {"n": pa.int8(), "m": pa.int8()})
        self.assertIn(self.name, self.db.databases())
        self.assertIn(self.name, self.db.tables())
        self.assertEqual(self.db.tables(self.name), [f"{self.name}.a"])
        table = self.db.alter_table(f"{self.name}.a", rename={"n": "k"}, drop="m", retention=dt.timedelta(seconds=9))
        self.assertEqual(repr(table).splitlines()[1:], ["  k  int8", "buckets=1, retention_ms=9000"])
        self.db.drop_table(table.name)
        self.db.drop_table(table.name, missing_ok=True)
        self.db.drop_database(self.name)
        self.assertNotIn(self.name, self.db.databases())

    def test_long_transfers_show_their_progress(self) -> None:
        with mock.patch.object(_progress, "_QUIET_SECONDS", 0), contextlib.redirect_stderr(io.StringIO()) as shown:
            self.table.to_arrow()
            self.assertEqual(shown.getvalue(), "")
            tidemark.connect(progress=True).table(self.name).to_arrow()
        self.assertRegex(shown.getvalue(), r"reading default\.\w+ \[#+\] 100% 4 rows, \d+ s\n$")
