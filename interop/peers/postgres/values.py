"""Random values of PostgreSQL's types, and a table's rows as text."""

import datetime as dt
import random
import uuid
from collections.abc import Callable
from decimal import Decimal
from typing import Any

import psycopg

PIECES = ["a", "é😀", " ", ",", ";", '"', "'", "\\", "\t", "\n", "\r", "\\N", "\\.", "NULL", "{", "}", "%", "$1", "--", "\v"]


def text(r: random.Random) -> str:
    return "".join(r.choices(PIECES, k=r.randrange(5)))


def instant(r: random.Random) -> dt.datetime:
    return dt.datetime(1900, 1, 1) + dt.timedelta(days=r.randrange(60_000), microseconds=r.randrange(86_400 * 10**6))


VALUES: dict[str, Callable[[random.Random], Any]] = {
    "boolean": lambda r: r.random() < 0.5,
    "smallint": lambda r: r.randrange(-(2**15), 2**15),
    "bigint": lambda r: r.randrange(-(2**63), 2**63) >> r.randrange(64),
    "real": lambda r: r.randrange(-9999, 9999) / 10,
    "double precision": lambda r: r.choice([r.uniform(-1, 1) * 10.0 ** r.randrange(-300, 300), float("nan"), float("-inf"), 2.0]),
    "numeric(20, 4)": lambda r: Decimal(r.randrange(-(10**15), 10**15)).scaleb(-r.randrange(5)),
    "text": text,
    "bytea": lambda r: r.randbytes(r.randrange(4)),
    "uuid": lambda r: str(uuid.UUID(int=r.getrandbits(128))),
    "json": lambda r: r.choice(['{"a": [1, "\\n"]}', "null", '""']),
    "date": lambda r: instant(r).date(),
    "time": lambda r: instant(r).time(),
    "timestamp": instant,
    "timestamp with time zone": lambda r: instant(r).replace(tzinfo=dt.timezone(dt.timedelta(minutes=30 * r.randrange(-20, 20)))),
    "interval": lambda r: instant(r) - instant(r),
    "integer[]": lambda r: [r.choice([None, r.randrange(-99, 99)]) for _ in range(r.randrange(3))],
    "text[]": lambda r: [r.choice([None, text(r)]) for _ in range(r.randrange(3))],
}
COLUMNS = ", ".join(f"c{at} {kind}" for at, kind in enumerate(VALUES))


def copy_out(db: psycopg.Connection[Any], table: str, options: str = "") -> list[bytes]:
    with db.cursor().copy(f"copy {table} to stdout {options}".encode()) as copy:
        return list(map(bytes, copy))
