"""Writes the tables that the tests of PostgreSQL's clients read to the server at TIDEMARK_FLIGHT."""

import datetime as dt
import uuid
from decimal import Decimal

import pyarrow as pa
import tidemark

PLACED = dt.datetime(2026, 7, 1, 10, 30, 0, 250000, tzinfo=dt.UTC)
TOKEN = uuid.UUID(int=7919**9)
ORDERS = pa.table(
    {
        "id": [1, 2, 3],
        "city": ["Oslo", "it's", None],
        "total": pa.array([Decimal("10.50"), Decimal("-0.01"), None], pa.decimal128(12, 2)),
        "placed": pa.array([PLACED, PLACED + dt.timedelta(days=180), None], pa.timestamp("us", "UTC")),
        "tags": [["a b", None], [], None],
        "address": [{"zip": 150}, {"zip": None}, None],
        "token": pa.array([TOKEN.bytes, None, None], pa.uuid()),
        "Paid": [True, False, None],
        "photo": [b"\x00\xff", b"", None],
    }
)

if __name__ == "__main__":
    db = tidemark.connect(progress=False)
    db.write("shop.orders", ORDERS, primary_key="id")
    db.write("shop.lines", pa.table({"line": pa.array([1, 2], pa.int32()), "order": [1, 1]}), primary_key=["order", "line"])
    db.write("numbers", pa.table({"n": range(1000)}))
