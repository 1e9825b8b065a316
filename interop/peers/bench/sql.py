"""Times db.sql beside DuckDB on local Parquet: four queries on ten years of the nycflights13 flights, and TPC-H."""

import importlib.metadata
import json
import statistics
import sys
import time
import zipfile
from collections import defaultdict
from collections.abc import Callable
from datetime import timedelta
from pathlib import Path
from typing import Any

import duckdb
import pyarrow as pa
import tidemark
from peers.bench.rig import timed

QUERIES = {
    "count": "select count(*) from {}",
    "group": "select carrier, avg(dep_delay) from {} group by 1",
    "day": "select * from {} where year = 2017 and month = 3 and day = 14",
    "tail": "select * from {} where tailnum = 'N14228'",
}
TABLES: dict[str, dict[str, Any]] = {
    "log": {"lake": True},
    "lake_only": {"lake": True, "log_retention": timedelta(milliseconds=1)},
    "keyed": {"lake": True, "primary_key": "id"},
    "no_lake": {},
}
ROUNDS = 5
Figures = dict[str, float]


def sync(db: tidemark.Database, table: str) -> None:
    db._connection.action("sync_table", timeout=3600, name=table)


def load_flights() -> None:
    """Writes a year at a time, so that the lakes have the files that rounds and merges leave."""
    archive = importlib.metadata.distribution("nycflights13").locate_file("nycflights13/data/flights.csv.zip")
    zipfile.ZipFile(str(archive)).extract("flights.csv")
    duckdb.sql("CREATE TABLE one_year AS FROM read_csv('flights.csv', nullstr = 'NA') ORDER BY month, day")
    years = (f"SELECT {n} * 1000000 + rowid AS id, * REPLACE (year + {n} AS year) FROM one_year" for n in range(10))
    duckdb.sql(f"COPY ({' UNION ALL '.join(years)}) TO 'flights.parquet'")
    db = tidemark.connect()
    for year in range(2013, 2023):
        rows = duckdb.sql(f"FROM 'flights.parquet' WHERE year = {year}").to_arrow_table()
        for table, options in TABLES.items():
            db.write(table, rows.to_reader(max_chunksize=1000), **options)
            if options:
                sync(db, table)
    bucket = db._connection.describe("lake_only").placements[0]["bucket"]
    while db._connection.action("describe_bucket", bucket=bucket)["bytes"]:
        time.sleep(0.2)


class Timer:
    """Times statements through the server, also as the first of a connection, which has nothing cached, and on local files."""

    def __init__(self, pid: str) -> None:
        self.db = tidemark.connect()
        self.local = duckdb.connect()
        self.db.sql("select 1").to_arrow_table()  # loads the libraries
        self._server_pid = int(pid)
        self._samples: dict[str, dict[str, list[float]]] = defaultdict(lambda: defaultdict(list))

    def run(self, name: str, query: str) -> tuple[pa.Table, pa.Table]:
        """Returns the rows through the server, and those of the local files."""
        rows = {}
        first = tidemark.connect()
        first.sql("select 1").to_arrow_table()
        ways: dict[str, Callable[[str], Any]] = {"": self.db.sql, "first-": first.sql, "parquet-": self.local.sql}
        for way, sql in ways.items():
            rows[way], seconds, cpu = timed(self._server_pid, lambda: sql(query).to_arrow_table())  # noqa: B023
            self._samples[name][f"{way}ms"].append(1000 * seconds)
            self._samples[name][f"{way}cpu-ms"].append(1000 * cpu)
        return rows[""], rows["parquet-"]

    def medians(self) -> dict[str, Figures]:
        return {
            name: {unit: statistics.median(values) for unit, values in samples.items()}
            for name, samples in self._samples.items()
        }


def measure_flights(pid: str) -> None:
    """Prints median times. Before each round, a row that all four queries match is written."""
    timer = Timer(pid)

    def rounds(name: str, table: str, inserts: bool) -> None:
        timer.local.sql(f"CREATE OR REPLACE VIEW {table} AS FROM 'flights.parquet'")
        before = timer.db.table(table).where("id < 0").count_rows()
        for written in range(before + 1, before + ROUNDS + 1):
            fresh = {"year": 2017, "month": 3, "day": 14, "carrier": "new", "tailnum": "N14228", "flight": written}
            extra = written if inserts else before
            timer.db.write(table, [fresh | {"id": -extra}])
            for kind, query in QUERIES.items():
                got, want = timer.run(f"{name}/{kind}", query.format(table))
                if kind == "count":
                    assert got[0][0].as_py() == want[0][0].as_py() + extra
                else:
                    assert got.num_rows == want.num_rows + (1 if kind == "group" else extra), kind

    for table in TABLES:
        rounds(table, table, inserts=True)
    timer.db.write("keyed", timer.local.sql("SELECT id, -1 AS air_time FROM keyed WHERE id % 100 = 0"))
    sync(timer.db, "keyed")
    rounds("keyed_after_updates", "keyed", inserts=False)
    print(json.dumps(timer.medians()))


def load_tpch() -> None:
    db = tidemark.connect()
    for table in json.loads(Path("tpch.json").read_text(encoding="utf-8"))["keys"]:
        db.write(table, duckdb.sql(f"FROM '{table}.parquet'"), lake=True)
        sync(db, table)


def measure_tpch(pid: str) -> None:
    """Prints the 22 queries' times and their sum. Before each, a row that joins nothing is written to the largest tables."""
    tpch = json.loads(Path("tpch.json").read_text(encoding="utf-8"))
    timer = Timer(pid)
    for table in tpch["keys"]:
        timer.local.sql(f"CREATE VIEW {table} AS FROM '{table}.parquet'")
    for number, query in enumerate(tpch["queries"], 1):
        timer.db.write("lineitem", [{"l_orderkey": -1}])
        timer.db.write("orders", [{"o_orderkey": -2}])
        got, want = timer.run(f"q{number:02}", query)
        assert got.num_rows == want.num_rows, number
    queries = timer.medians()
    total = {unit: sum(each[unit] for each in queries.values()) for unit in queries["q01"]}
    print(json.dumps(queries | {"sum": total}))


if __name__ == "__main__":
    globals()[sys.argv[1]](*sys.argv[2:])
