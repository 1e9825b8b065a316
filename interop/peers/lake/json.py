"""Prints a lake's table as PyIceberg reads it, one row a line, with every digit. Usage: lake/json.py TABLE

LAKE_CATALOG names the server. It fails if a snapshot that is kept has a null in the column `n`.
"""

import datetime
import decimal
import json
import os
import sys
from typing import Any

from pyiceberg.catalog import load_catalog


def text(value: Any) -> str:
    if isinstance(value, dict):
        return "{" + ",".join(f"{json.dumps(key)}:{text(member)}" for key, member in value.items()) + "}"
    if isinstance(value, list):
        return "[" + ",".join(map(text, value)) + "]"
    if isinstance(value, decimal.Decimal):
        return format(value, "f")
    if isinstance(value, (datetime.date, datetime.time)):
        return json.dumps(value.isoformat())
    return json.dumps(value)


def main() -> None:
    table = load_catalog("lake", type="rest", uri=os.environ["LAKE_CATALOG"]).load_table(sys.argv[1])
    for snapshot in table.snapshots():
        values = table.scan(snapshot_id=snapshot.snapshot_id, selected_fields=("n",)).to_arrow()["n"]
        if values.null_count:
            sys.exit(f"snapshot {snapshot.snapshot_id} has nulls in place of values")
    for row in table.scan().to_arrow().to_pylist():
        print(text(row))


if __name__ == "__main__":
    main()
