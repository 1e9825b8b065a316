"""Times four queries through db.sql beside DuckDB on local Parquet, on ten years of the nycflights13 flights."""

import importlib.metadata
import json
import os
import statistics
import sys
import time
import zipfile
from collections.abc import Callable
from typing import Any

import duckdb
import tidemark

QUERIES = {
    "count": "select count(*) from flights",
    "day": "select * from flights where year = 2017 and month = 3 and day = 14",
    "group": "select carrier, avg(dep_delay) from flights group by 1",
    "tail": "select * from flights where tailnum = 'N14228'",
}
ROUNDS = 7


def load(lake: str) -> None:
    archive = importlib.metadata.distribution("nycflights13").locate_file("nycflights13/data/flights.csv.zip")
    zipfile.ZipFile(str(archive)).extract("flights.csv")
    duckdb.sql("""
        COPY (SELECT * EXCLUDE (n) REPLACE (year + n AS year) FROM read_csv('flights.csv', nullstr = 'NA'), range(10) AS r(n)
              ORDER BY year, month, day) TO 'flights.parquet'
    """)
    options: dict[str, Any] = {"lake": True} if lake == "true" else {}
    tidemark.connect().write("flights", duckdb.sql("FROM 'flights.parquet'"), **options)


def server_cpu(pid: str) -> float:
    with open(f"/proc/{pid}/stat", encoding="ascii") as file:
        user, system = file.read().rpartition(")")[2].split()[11:13]
    return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")


def timed(sql: Callable[[str], Any], query: str, pid: str) -> tuple[Any, float, float]:
    """Returns the rows, and the wall and CPU time in ms of this process and the server."""
    wall, cpu = time.perf_counter(), time.process_time() + server_cpu(pid)
    rows = sql(query).to_arrow_table()
    return rows, 1000 * (time.perf_counter() - wall), 1000 * (time.process_time() + server_cpu(pid) - cpu)


def measure(pid: str) -> None:
    """Prints the first and the median times. Before each round, a row that all four queries match is written."""
    db = tidemark.connect()
    local = duckdb.connect()
    local.sql("CREATE VIEW flights AS FROM 'flights.parquet'")
    db.sql("select 1").to_arrow_table()  # loads the libraries
    fresh = [{"year": 2017, "month": 3, "day": 14, "carrier": "new", "tailnum": "N14228"}]
    times: dict[str, list[tuple[float, ...]]] = {name: [] for name in QUERIES}
    for written in range(1, ROUNDS + 1):
        db.write("flights", fresh)
        for name, query in QUERIES.items():
            got, *ours = timed(db.sql, query, pid)
            want, *theirs = timed(local.sql, query, pid)
            if name == "count":
                assert got[0][0].as_py() == want[0][0].as_py() + written
            else:
                assert got.num_rows == want.num_rows + (1 if name == "group" else written), name
            times[name].append((*ours, *theirs))
    figures = {}
    for name, rounds in times.items():
        wall, cpu, parquet_wall, parquet_cpu = zip(*rounds, strict=True)
        figures[name] = {
            "first-ms": wall[0],
            "ms": statistics.median(wall),
            "cpu-ms": statistics.mean(cpu),
            "parquet-ms": statistics.median(parquet_wall),
            "parquet-cpu-ms": statistics.mean(parquet_cpu),
        }
    print(json.dumps(figures))


if __name__ == "__main__":
    globals()[sys.argv[1]](*sys.argv[2:])
