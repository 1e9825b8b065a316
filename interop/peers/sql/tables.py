"""Seeded tables of every type, on the server and in plain DuckDB, for sql/differential.py."""

import json
import math
import os
import random
import uuid
from decimal import Decimal
from typing import Any

import duckdb
import pyarrow as pa
import tidemark
from pyarrow import flight

ROWS = 150
SECOND = 1_790_000_000
PER_SECOND = {"s": 1, "ms": 10**3, "us": 10**6, "ns": 10**9}


def instants(unit: str, zone: str | None = None, step: int = 1) -> pa.Array:
    start = SECOND * PER_SECOND[unit]
    midnight = SECOND // 86400 * 86400 * PER_SECOND[unit]
    counts = [-step, midnight, start, start + step, start + 1003 * step, start + 7200 * PER_SECOND[unit]]
    return pa.array(counts, pa.timestamp(unit, zone))


def decimals(kind: pa.DataType) -> pa.Array:
    largest = "9" * (kind.precision - 2) + ".99"
    return pa.array(map(Decimal, ["-" + largest, "-0.01", "0", "1.5", "2", largest]), kind)


def integers(name: str, bits: int) -> pa.Array:
    low = 0 if name.startswith("u") else -(2 ** (bits - 1))
    return pa.array([low, 1, 2, 100, low + 2**bits - 2, low + 2**bits - 1], name)


FLOATS = [-math.inf, -0.0, 0.1, 1.5, 2.0, 16777216.0, math.inf, math.nan]
# The values of the columns that DuckDB reads from a lake's files.
COMMON = {
    **{name: integers(name, bits) for bits in (8, 16, 32, 64) for name in (f"int{bits}", f"uint{bits}")},
    **{f"naive_{unit}": instants(unit) for unit in PER_SECOND},
    **{f"zoned_{unit}": instants(unit, "Asia/Kolkata") for unit in ("s", "ms", "us")},
    **{f"took_{unit}": pa.array([-1, 0, 1, 5400, 90_000], pa.duration(unit)) for unit in ("s", "ms", "us")},
    "flag": pa.array([False, True]),
    "single": pa.array(FLOATS, pa.float32()),
    "real_number": pa.array(FLOATS),
    "price32": decimals(pa.decimal32(5, 2)),
    "price64": decimals(pa.decimal64(15, 2)),
    "price": decimals(pa.decimal128(12, 2)),
    "price38": decimals(pa.decimal128(38, 2)),
    "word": pa.array(["", "a", "A", "it's", "a;b -- /*", "é", "ſ", "s", "İ", "\N{KELVIN SIGN}", "ς", "\\x41", "2", "a%"]),
    'Odd "name"; --': pa.array(["x", "y", "z"]),
    "bytes": pa.array([b"", b"A", b"\\x41", b"\x00", b"\xff\xfe"]),
    "pair": pa.array([b"ab", b"a\x00", b"\xff\xff"], pa.binary(2)),
    "uid": pa.array([uuid.UUID(int=n).bytes for n in (0, 7919**9, 2**127, 2**128 - 1)], pa.uuid()),
    "born": pa.array([-719162, -1, 0, SECOND // 86400, SECOND // 86400 + 1, 2932896], pa.date32()),
    "clock_ms": pa.array([0, 1, 36_000_000, 86_399_999], pa.time32("ms")),
    "clock_us": pa.array([0, 1, 36 * 10**9, 86_399_999_999], pa.time64("us")),
    "numbers": pa.array([[], [None], [1, 2], [2**62]]),
    "counts": pa.array([[], [("a", None)], [("b", 1), ("a", 2)]], pa.map_(pa.string(), pa.int16())),
    "place": pa.array([{"city": None, "x": 1.5}, {"city": "a", "x": math.nan}, {"city": "b", "x": None}]),
}
# Those of the columns that make DuckDB read a table over Flight. They have no nanoseconds that it would drop.
RARE = {
    "zoned_ns": instants("ns", "UTC", 1),
    "took_ns": pa.array([-1000, 0, 1000, 5400 * 10**9], pa.duration("ns")),
    "clock_s": pa.array([0, 1, 86399], pa.time32("s")),
    "clock_ns": pa.array([0, 1, 1001, 36 * 10**12], pa.time64("ns")),
    "day64": pa.array([-86_400_000, 0, SECOND // 86400 * 86_400_000], pa.date64()),
    "ends": pa.array([-(2**31) + 1, 0, 2932896, 2**31 - 1], pa.date32()),
    "until": pa.array([-(2**63) + 1, 0, 2**63 - 1], pa.timestamp("us")),
    "half": pa.array([0.1, 1.5, 2, math.nan], pa.float32()).cast(pa.float16()),
    "price256": decimals(pa.decimal256(30, 2)),
    "document": pa.array(["1", "[]", "null"], pa.json_()),
    "span": pa.array([{"at": SECOND * 10**9 + n} for n in (0, 1, 1001)], pa.struct({"at": pa.timestamp("ns")})),
}
# DuckDB reads neither of these types.
IN_REFERENCE = {"half": pa.float32(), "price256": pa.decimal128(30, 2)}


def random_rows(r: random.Random, ids: list[int], columns: dict[str, pa.Array]) -> pa.Table:
    values = {name: pool.take(r.choices([*range(len(pool)), None], k=len(ids))) for name, pool in columns.items()}
    return pa.table({"id": ids, **values})


def sync(name: str) -> None:
    with flight.connect("grpc://" + os.environ["TIDEMARK_FLIGHT"]) as client:
        list(client.do_action(("sync_table", json.dumps({"name": name}).encode())))


def keep(reference: duckdb.DuckDBPyConnection, name: str, rows: pa.Table) -> None:
    """Copies rows into a table of DuckDB's own, since its scans of Arrow data have the faults that are looked for."""
    schema = pa.schema(field.with_type(IN_REFERENCE.get(field.name, field.type)) for field in rows.schema)
    reference.from_arrow(rows.cast(schema)).create(name)


def write_tables(r: random.Random, db: tidemark.Database, reference: duckdb.DuckDBPyConnection) -> dict[str, list[str]]:
    """Returns the columns of each table, apart from id."""
    tables = {}
    for kind in ("log", "keyed"):
        for lake in ("none", "current", "behind"):
            name = f"{kind}_{lake}"
            columns = COMMON | RARE if lake == "none" else COMMON
            options: dict[str, Any] = {"buckets": 2} | ({"primary_key": "id"} if kind == "keyed" else {})
            if lake != "none":
                options |= {"lake": True, "lake_freshness_ms": 86_400_000}
            first = random_rows(r, list(range(ROWS)), columns)
            later = random_rows(r, list(range(ROWS - 20, ROWS + 20)), columns)
            db.write(name, first, **options)
            if lake != "none":
                sync(name)
            db.write(name, later)
            if kind == "keyed":
                db.delete(name, list(range(10)))
                first = first.slice(10, ROWS - 30)
            if lake == "current":
                sync(name)
            keep(reference, name, pa.concat_tables([first, later]))
            plan = db.sql(f"explain from {name}").fetchall()[0][1]
            assert ("PARQUET" in plan.upper()) == (lake != "none"), plan
            tables[name] = list(columns)
    return tables
