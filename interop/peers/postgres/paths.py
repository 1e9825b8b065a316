"""Runs the statements of sql/differential.py and sql/tpcds.py through PostgreSQL's drivers, at PGHOST and PGPORT."""

import datetime as dt
import functools
import json
import os
import re
import subprocess
from itertools import count
from pathlib import Path
from typing import Any

import psycopg
import pyarrow as pa
from psycopg.adapt import Loader

Rows = list[list[str | None]]


def takes(parameters: list[pa.Scalar]) -> bool:
    """Reports whether Python has values that psycopg sends exactly."""
    tests = (pa.types.is_integer, pa.types.is_decimal, pa.types.is_string, pa.types.is_binary, pa.types.is_boolean)
    return all(any(test(value.type) for test in tests) for value in parameters)


def _with_infinity(base: type[Loader]) -> type[Loader]:
    class WithInfinity(Loader):
        format = base.format

        def __init__(self, oid: int, context: Any = None) -> None:
            self.finite = base(oid, context)

        def load(self, data: Any) -> Any:
            data = bytes(data)
            if data in (b"infinity", b"\x7f" + b"\xff" * (len(data) - 1)):
                return "infinity"
            if data in (b"-infinity", b"\x80" + b"\x00" * (len(data) - 1)):
                return "-infinity"
            return self.finite.load(data)

    return WithInfinity


@functools.cache
def connection() -> psycopg.Connection[Any]:
    db = psycopg.connect(autocommit=True, cursor_factory=psycopg.RawCursor, options="-c postgres_semantics=off")  # DuckDB is the reference
    for name in "date", "timestamp":
        for form in psycopg.pq.Format:
            base = db.adapters.get_loader(db.adapters.types[name].oid, form)
            assert base is not None
            db.adapters.register_loader(name, _with_infinity(base))
    psycopg.types.json.set_json_loads(lambda data: bytes(data).decode(), db)
    return db


def _for_duckdb(value: Any) -> str | None:
    if isinstance(value, bytes):
        return "".join(f"\\x{byte:02x}" for byte in value)
    if isinstance(value, dt.timedelta):
        return f"{value // dt.timedelta(microseconds=1)} microseconds"
    if isinstance(value, list):
        return json.dumps(value)
    return None if value is None else str(value)


def through_psycopg(text: str, parameters: list[pa.Scalar], binary: bool) -> tuple[Rows, int]:
    """Returns the values as text that DuckDB reads, and the number of columns."""
    numbers = count(1)
    text = re.sub(r"\?", lambda _: f"${next(numbers)}", text)
    cursor = connection().execute(text.encode(), [value.as_py() for value in parameters] or None, binary=binary)
    if cursor.description is None:  # it has written
        return [[str(cursor.rowcount)]], 1
    return [list(map(_for_duckdb, row)) for row in cursor], len(cursor.description or [])


@functools.cache
def _java() -> subprocess.Popen[str]:
    """The process ends with its input."""
    source = Path(__file__).with_name("PostgresJdbc.java")
    command = ["java", "-XX:TieredStopAtLevel=1", "-cp", os.environ["PGJDBC"], str(source), "statements"]
    return subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)


def through_jdbc(text: str) -> tuple[Rows, int]:
    java = _java()
    assert java.stdin is not None and java.stdout is not None
    print(text.encode().hex(), file=java.stdin, flush=True)
    width, *cells = (None if cell == "-" else bytes.fromhex(cell).decode() for cell in java.stdout.readline().rstrip("\n").split(","))
    if width is None or not width.isdigit():
        raise RuntimeError(width)
    return [cells[at : at + int(width)] for at in range(0, len(cells), int(width))], int(width)
