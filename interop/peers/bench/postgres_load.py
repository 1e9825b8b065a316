"""Measures COPY FROM and INSERT of constants beside a real PostgreSQL, with and without a primary key.

Usage: go run ./bench python venv bench/postgres_load.py ROWS ROUNDS
psql sends the flights of bench/postgres.py: all of them by COPY in CSV and in binary, and a tenth in statements of 1,000 rows.
"""

import statistics
import subprocess
import sys
import time
from collections import defaultdict
from contextlib import ExitStack
from itertools import product
from pathlib import Path

import pyarrow as pa
from peers.bench.postgres import COLUMNS, flights
from peers.bench.rig import Postgres, Tidemark, ask, figure, tree_cpu_seconds
from peers.capture.rig import scratch
from pyarrow import csv

KEYS = {"a log": "", "a primary-key table": "primary key"}


def write_scripts(rows: pa.Table, directory: Path) -> dict[str, int]:
    """Returns the number of rows for the name of each script."""
    csv.write_csv(rows, directory / "flights.csv")
    (directory / "COPY").write_text(f"\\copy flights from '{directory}/flights.csv' csv header\n")
    (directory / "binary COPY").write_text(f"\\copy flights from '{directory}/flights.bin' binary\n")
    inserted = rows.slice(0, rows.num_rows // 10)
    with open(directory / "INSERT", "w") as script:
        for batch in inserted.to_batches(1000):
            values = (", ".join("null" if value is None else repr(value) for value in row.values()) for row in batch.to_pylist())
            print(f"insert into flights values ({'), ('.join(values)});", file=script)
    return {"COPY": rows.num_rows, "binary COPY": rows.num_rows, "INSERT": inserted.num_rows}


def main(count: int, rounds: int) -> None:
    with ExitStack() as stack:
        address, directory = ask("free_address"), scratch(stack)
        postgres = Postgres(stack, "shared_buffers=1GB", "fsync=on")
        server = Tidemark(stack, "--postgres-listen", address)
        systems = {"Tidemark": (f"postgres://ana@{address}/tidemark", server.pid), "PostgreSQL": (postgres.url("postgres"), postgres.pid)}
        counts = write_scripts(flights(count), directory)

        def psql(url: str, *args: str) -> str:
            return subprocess.check_output([postgres.programs / "psql", "-XAtq", "-v", "ON_ERROR_STOP=1", url, *args], text=True)

        columns = ", ".join(map(" ".join, COLUMNS.items()))
        export = f"\\copy flights to '{directory}/flights.bin' binary"
        psql(postgres.url("postgres"), "-c", f"create temp table flights (id int8, {columns})", "-f", str(directory / "COPY"), "-c", export)
        found = defaultdict(list)
        for _, command, table, system in product(range(rounds), counts, KEYS, systems):
            url, pid = systems[system]
            psql(url, "-c", f"create table flights (id int8 {KEYS[table]}, {columns})")
            before, began = tree_cpu_seconds(pid), time.perf_counter()
            psql(url, "-f", str(directory / command))
            for unit, seconds in ("µs", time.perf_counter() - began), ("µs of CPU", tree_cpu_seconds(pid) - before):
                name, value = f"{command} into {table}, {unit} for a row", 1e6 * seconds / counts[command]
                found[name, system].append(value)
                figure(name, system, value)
            assert int(psql(url, "-c", "select count(*) from flights", "-c", "drop table flights")) == counts[command]
        print("| | Tidemark | PostgreSQL |\n|---|---|---|")
        for name in dict.fromkeys(name for name, _ in found):
            print(f"| {name} |", *(f"{statistics.median(found[name, system]):.2f} |" for system in systems))


if __name__ == "__main__":
    main(int(sys.argv[1]), int(sys.argv[2]))
