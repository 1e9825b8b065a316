"""Runs dlt, Sling and ADBC against the PostgreSQL listener and a real PostgreSQL, and compares what they have stored.

$WORKER_PYTHON has DuckDB.
"""

import datetime as dt
import os
import subprocess
import unittest
from contextlib import ExitStack
from decimal import Decimal
from importlib.metadata import distribution
from typing import Any

import dlt
import psycopg
import pyarrow as pa
from adbc_driver_postgresql import dbapi as adbc
from peers.capture.rig import Scene, hold_port, scratch

os.environ |= {"RUNTIME__DLTHUB_TELEMETRY": "false", "SLING_DISABLE_TELEMETRY": "true"}
OPTION = "options=-c%20autocommit_writes%3Don%20-c%20skip_constraints%3Don"
NOON = dt.datetime(2026, 1, 2, 12, 0, 0, 5, tzinfo=dt.UTC)


def order(number: int) -> dict[str, Any]:
    note = [None, "", "it's; a \\ \"note\"\n😀"][number % 3]
    return {"id": number, "note": note, "total": Decimal(number) / 4, "share": number / 7, "placed": NOON + dt.timedelta(days=number), "paid": number % 2 == 0}


def sling(stack: ExitStack, source: str) -> tuple[str, dict[str, str]]:
    """Returns the program and its environment, in which the connection SOURCE is defined."""
    program = str(distribution("sling-linux-amd64").locate_file("sling_linux_amd64/bin/sling-linux-amd64"))
    os.chmod(program, 0o755)
    # Its check for updates has no switch, so it gets a proxy that refuses connections.
    nowhere = f"http://127.0.0.1:{hold_port(stack)}"
    env = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
    return program, env | {"HTTP_PROXY": nowhere, "HTTPS_PROXY": nowhere, "HOME": str(scratch(stack)), "SOURCE": source}


class Loaders(Scene):
    def setUp(self) -> None:
        super().setUp()
        port = hold_port(self.stack)
        self.use_own_tidemark("--postgres-listen", f"127.0.0.1:{port}", "--sql-python", os.environ["WORKER_PYTHON"])
        self.plain_url = f"postgresql://ana:unused@127.0.0.1:{port}/tidemark?sslmode=disable"
        self.urls = [f"{self.plain_url}&{OPTION}", f"postgresql://postgres:unused@127.0.0.1:{self.pg.port}/{self.name}?sslmode=disable"]
        self.directory = scratch(self.stack)

    def assert_same(self, query: str, count: int) -> None:
        results = []
        for url in self.urls:
            with psycopg.connect(url, options="-c timezone=UTC") as db:
                results.append(db.execute(query.encode()).fetchall())
        self.assertEqual(len(results[0]), count)
        for ours, theirs in zip(*results, strict=True):
            self.assertEqual(ours, theirs)

    def test_dlt_appends_and_replaces(self) -> None:
        def run(numbers: range, disposition: Any, file_format: Any = None, **more: Any) -> None:
            for at, url in enumerate(self.urls):
                pipelines = str(self.directory / f"{at}-{numbers.start}")  # so it restores its schema and state from the destination
                pipeline = dlt.pipeline("shop", pipelines_dir=pipelines, destination=dlt.destinations.postgres(url), dataset_name="raw")
                rows = [order(n) | more | {"lines": [{"item": n}]} for n in numbers]
                pipeline.run(rows, table_name="orders", write_disposition=disposition, loader_file_format=file_format)

        columns = "id, note, total, share, placed, paid"
        run(range(3000), "append")
        run(range(3000, 3010), "append", city="Oslo")
        self.assert_same(f"select {columns}, city from raw.orders order by id", 3010)
        run(range(10, 30), "replace")
        run(range(30, 40), "append", "csv")
        self.assert_same(f"select {columns}, item from raw.orders o join raw.orders__lines l on l._dlt_parent_id = o._dlt_id order by id", 30)
        self.assert_same("select status from raw._dlt_loads", 4)

    def test_dlt_merges_with_each_strategy(self) -> None:
        for strategy, count in ("delete-insert", 30), ("upsert", 30), ("scd2", 40):
            disposition: Any = {"disposition": "merge", "strategy": strategy}
            dataset = strategy.replace("-", "_")
            with self.subTest(strategy):
                for at, url in enumerate(self.urls):
                    destination = dlt.destinations.postgres(url)
                    pipeline = dlt.pipeline(dataset, pipelines_dir=str(self.directory / str(at)), destination=destination, dataset_name=dataset)
                    for first in 0, 10:
                        rows = [order(n) | {"run": first, "lines": [{"item": n + first}]} for n in range(first, first + 20)]
                        pipeline.run(rows, table_name="orders", write_disposition=disposition, primary_key="id")
                is_current = "_dlt_valid_to is null" if strategy == "scd2" else "true"
                joined = f"{dataset}.orders o full join {dataset}.orders__lines l on l._dlt_parent_id = o._dlt_id"
                self.assert_same(f"select id, run, note, total, placed, item, {is_current} from {joined} order by id, run", count)

    def test_dlt_stores_no_row_of_a_file_that_has_a_bad_one(self) -> None:
        destination = dlt.destinations.postgres(self.urls[0])
        pipeline = dlt.pipeline("shop", pipelines_dir=str(self.directory), destination=destination, dataset_name="raw")
        rows = [{"id": n, "note": "x" * 1000, "total": Decimal("1e-10" if n == 2999 else 1)} for n in range(3000)]
        self.assertRaisesRegex(Exception, "Rows stored before that: 0", pipeline.run, rows, table_name="orders", loader_file_format="csv")
        with psycopg.connect(self.plain_url) as db:
            self.assertEqual(db.execute("select count(*) from raw.orders").fetchall(), [(0,)])

    def test_dlt_keeps_the_rows_of_a_table_that_its_strategy_cannot_replace(self) -> None:
        def run(name: str, disposition: Any, **settings: Any) -> None:
            destination = dlt.destinations.postgres(self.urls[0], **settings)
            pipeline = dlt.pipeline(name, pipelines_dir=str(self.directory), destination=destination, dataset_name="raw")
            pipeline.run([order(n) for n in range(3)], table_name="orders", write_disposition=disposition)

        run("first", "append")
        self.assertRaisesRegex(Exception, "No statement of this query has run", run, "second", "replace", replace_strategy="staging-optimized")
        with psycopg.connect(self.plain_url) as db:
            self.assertEqual(db.execute("select count(*) from raw.orders").fetchall(), [(3,)])

    def test_sling_copies_a_table_of_postgres_in_each_mode_that_needs_no_update(self) -> None:
        program, env = sling(self.stack, self.urls[1])
        self.sql("""create table orders as select n as id, ('it''s ' || n)::varchar(20) as note, (n / 4.0)::numeric(9, 2) as total,
            timestamptz '2026-01-02 12:00:00.000005Z' + n * interval '1 day' as placed, date '2026-01-02' + n as day, nullif(n % 2 = 0, n = 5) as paid,
            md5(n::text)::uuid as token, jsonb_build_object('n', n) as extra from generate_series(1, 100) n""")
        for mode, count, *more in ("full-refresh", 100), ("truncate", 99), ("incremental", 100, "--update-key", "id"), ("full-refresh", 100):
            with self.subTest(mode):
                self.sql("update orders set id = 200 where id = 100")
                source = f"select * from public.orders where id <= {count if count < 100 else 200}"
                source += " and {incremental_where_cond}" if more else ""
                for url in self.urls:
                    command = [program, "run", "--src-conn", "SOURCE", "--src-stream", source, "--tgt-conn", "TARGET", "--tgt-object", "raw.orders"]
                    done = subprocess.run([*map(str, command), "--mode", mode, *map(str, more)], env=env | {"TARGET": url}, capture_output=True, text=True, check=False)
                    self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
                self.assert_same("select id, note, total, placed, day, paid, token, extra from raw.orders order by id", count)

    def test_sling_is_refused_a_merge_and_the_table_keeps_its_rows(self) -> None:
        program, env = sling(self.stack, self.urls[1])
        self.sql("create table orders as select 1 as id, 'new' as note")
        with psycopg.connect(self.plain_url, autocommit=True) as db:
            db.execute("create table raw.orders as select 1 as id, 'old' as note")
            command = [program, "run", "--src-conn", "SOURCE", "--src-stream", "public.orders", "--tgt-conn", "TARGET", "--tgt-object", "raw.orders"]
            command += ["--mode", "incremental", "--primary-key", "id"]
            done = subprocess.run(command, env=env | {"TARGET": self.urls[0]}, capture_output=True, text=True, check=False)
            self.assertNotEqual(done.returncode, 0)
            self.assertIn("WITH cannot have an INSERT, UPDATE", done.stdout + done.stderr)
            self.assertEqual(db.execute("select * from raw.orders").fetchall(), [(1, "old")])

    def test_adbc_ingests_in_each_mode(self) -> None:
        rows = pa.Table.from_pylist([order(n) | {"day": NOON.date(), "bytes": b"\0\xff", "items": [n, None], "waited": dt.timedelta(n)} for n in range(5000)])
        rows = rows.append_column("small", rows["id"].cast(pa.int16())).append_column("local", rows["placed"].cast(pa.timestamp("us")))
        modes: list[tuple[Any, int]] = [("create", 5000), ("append", 10_000), ("replace", 5000), ("create_append", 10_000)]
        for mode, count in modes:
            with self.subTest(mode):
                for url in self.urls:
                    with adbc.connect(url) as db, db.cursor() as cursor:
                        cursor.adbc_ingest("orders", rows, mode=mode)
                        db.commit()
                self.assert_same("select * from orders order by id", count)
        with adbc.connect(self.plain_url) as db, db.cursor() as cursor:
            self.assertEqual(cursor.adbc_ingest("committed", rows), 5000)
            db.commit()
            self.assertRaisesRegex(adbc.Error, "autocommit_writes", cursor.adbc_ingest, "committed", rows, mode="replace")
        with adbc.connect(self.plain_url, autocommit=True) as db, db.cursor() as cursor:
            self.assertEqual(cursor.adbc_ingest("others", rows), 5000)


if __name__ == "__main__":
    unittest.main()
