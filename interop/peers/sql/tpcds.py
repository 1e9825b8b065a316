"""Compares the 99 queries of TPC-DS with plain DuckDB. Usage: sql/tpcds.py generate DIRECTORY SCALE, then sql/tpcds.py check DIRECTORY

generate needs a DuckDB with the extension tpcds built in. check writes the tables to the server at TIDEMARK_FLIGHT, with
lakes or, after a further argument no-lakes, without. PGHOST and PGPORT name its PostgreSQL listener.
After the argument views, it makes a view of each query instead.
"""

import json
import math
import os
import re
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import duckdb
import pyarrow as pa
import pyarrow.parquet as pq


def generate(directory: Path, scale: float) -> None:
    db = duckdb.connect(config={"autoinstall_known_extensions": False})
    db.execute(f"CALL dsdgen(sf = {scale})")
    for (table,) in db.sql("SHOW TABLES").fetchall():
        db.table(table).to_parquet(str(directory / f"{table}.parquet"))
    queries = [query for (query,) in db.sql("SELECT query FROM tpcds_queries() ORDER BY query_nr").fetchall()]
    queries[89] = re.sub(r"\) AT\b", ') AS "at"', queries[89], flags=re.IGNORECASE)  # a keyword in later versions
    (directory / "queries.json").write_text(json.dumps(queries), encoding="utf-8")


def rows_of(result: pa.Table) -> list[tuple[Any, ...]]:
    """Sorts them, since ORDER BY leaves ties in any order."""
    rows = zip(*(column.to_pylist() for column in result.columns), strict=True)
    return sorted(rows, key=lambda row: [f"{value:.6g}" if isinstance(value, float) else str(value) for value in row])


def is_same(got: pa.Table, want: pa.Table) -> bool:
    """Sums of floats depend on the order of their rows."""

    def is_close(a: Any, b: Any) -> bool:
        if isinstance(a, float) and isinstance(b, float):
            return math.isclose(a, b, rel_tol=1e-9, abs_tol=1e-9) or (math.isnan(a) and math.isnan(b))
        return bool(a == b)

    if (got.schema.types, got.num_rows) != (want.schema.types, want.num_rows):
        return False
    return all(all(map(is_close, a, b)) for a, b in zip(rows_of(got), rows_of(want), strict=True))


def key_of(rows: pa.Table) -> dict[str, Any]:
    """The dimensions have a primary key."""
    is_unique = len(rows.column(0).unique()) == rows.num_rows and rows.column(0).null_count == 0
    return {"primary_key": rows.column_names[0]} if is_unique else {}


def check(directory: Path, has_lakes: bool) -> None:
    import adbc_driver_flightsql.dbapi as adbc  # the environment that generates has only DuckDB and pyarrow
    import psycopg
    import tidemark
    from peers.sql.tables import sync

    db, reference = tidemark.connect(progress=False), duckdb.connect()
    for run in db.sql, reference.sql:  # a bad plan must fail its query, not the machine
        run("SET memory_limit = '1GB'; SET temp_directory = ''")
    for file in directory.glob("*.parquet"):
        rows = pq.read_table(file)
        reference.from_arrow(rows).create(file.stem)
        key = key_of(rows)
        if not has_lakes:
            db.write(file.stem, rows, **key)
            continue
        most = rows.num_rows - rows.num_rows // 10  # each lake is a tenth behind
        db.write(file.stem, rows.slice(0, most), lake=True, lake_freshness_ms=86_400_000, **key)
        sync(file.stem)
        db.write(file.stem, rows.slice(most))
    cursor = adbc.connect("grpc://" + os.environ["TIDEMARK_FLIGHT"], autocommit=True).cursor()

    def through_adbc(text: str) -> pa.Table:
        cursor.execute(text)
        return cursor.fetch_arrow_table()

    def through_psycopg(text: str) -> pa.Table:
        """Gives the rows DuckDB's types, which fails if they do not hold them."""
        schema = reference.sql(text).limit(0).to_arrow_table().schema
        rows = postgres.execute(text.encode()).fetchall()
        return pa.table([pa.array([row[at] for row in rows], kind) for at, kind in enumerate(schema.types)], schema=schema)

    postgres = psycopg.connect(autocommit=True, options="-c postgres_semantics=off")  # DuckDB is the reference
    ways: dict[str, Callable[[str], pa.Table]] = {
        "db.sql": lambda query: db.sql(query).to_arrow_table(),
        "Flight SQL": through_adbc,
        "PostgreSQL": through_psycopg,
    }
    queries = json.loads((directory / "queries.json").read_text(encoding="utf-8"))
    wanted = [reference.sql(query).to_arrow_table() for query in queries]
    print(f"DuckDB {duckdb.__version__}: {sum(each.num_rows > 0 for each in wanted)} queries have rows", flush=True)
    failures = []
    for way, answer in ways.items():
        right = 0
        for number, (query, want) in enumerate(zip(queries, wanted, strict=True), 1):
            try:
                problem = "" if is_same(answer(query), want) else "other rows"
            except (duckdb.Error, adbc.Error, psycopg.Error, tidemark.Error) as error:
                problem = str(error)[:300]
            right += not problem
            if problem:
                print(f"{way}, query {number}: {problem}", flush=True)
            # That version chooses a bad order for its joins of lakes, as the manual says.
            is_known = (duckdb.__version__, number, has_lakes) == ("2.0.0", 64, True) and "Out of Memory" in problem
            if problem and not is_known:
                failures.append(number)
        print(f"{way}: {right} of {len(queries)}", flush=True)
    cursor.close()
    cursor.connection.close()
    assert len(queries) == 99 and not failures


def check_views(directory: Path) -> None:
    import tidemark

    db, reference = tidemark.connect(progress=False), duckdb.connect()
    for file in directory.glob("*.parquet"):
        rows = pq.read_table(file)
        reference.from_arrow(rows).create(file.stem)
        db.write(file.stem, rows, buckets=1, **key_of(rows))
    queries = json.loads((directory / "queries.json").read_text(encoding="utf-8"))
    failures = []
    for number, query in enumerate(queries, 1):
        want = reference.sql(query).to_arrow_table()
        db.views.create(f"q{number}", query, buckets=1)
        got = db.table(f"q{number}").to_arrow().select(want.column_names).cast(want.schema)
        if not is_same(got, want):
            failures.append(number)
            print(f"query {number}: other rows", flush=True)
        db.views.delete(f"q{number}")
    print(f"DuckDB {duckdb.__version__}: {len(queries) - len(failures)} views of {len(queries)} are right")
    assert len(queries) == 99 and not failures, failures


if __name__ == "__main__":
    if sys.argv[1] == "generate":
        generate(Path(sys.argv[2]), float(sys.argv[3]))
    elif sys.argv[3:] == ["views"]:
        check_views(Path(sys.argv[2]))
    else:
        check(Path(sys.argv[2]), has_lakes=sys.argv[3:] != ["no-lakes"])
