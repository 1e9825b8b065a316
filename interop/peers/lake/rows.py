"""Reads lakes with PyIceberg. Usage: lake/rows.py S3_ADDRESS

Each line of the input has the address of a node's HTTP listener, a table and some of its columns. The answer is a line of JSON, with
"rows" or "error".
"""

import json
import os
import sys
from typing import Any

from pyiceberg.catalog import load_catalog
from pyiceberg.exceptions import RESTError


def read(node: str, table: str, *columns: str) -> list[dict[str, Any]]:
    store = {
        "s3.endpoint": f"http://{sys.argv[1]}",
        "s3.access-key-id": os.environ["AWS_ACCESS_KEY_ID"],
        "s3.secret-access-key": os.environ["AWS_SECRET_ACCESS_KEY"],
        "s3.region": "us-east-1",
    }
    catalog = load_catalog(type="rest", uri=f"http://{node}/iceberg", **store)
    return catalog.load_table(f"default.{table}").scan(selected_fields=columns).to_arrow().to_pylist()


def main() -> None:
    for line in sys.stdin:
        try:
            print(json.dumps({"rows": read(*line.split())}), flush=True)
        except (RESTError, FileNotFoundError) as error:  # a load that is late, or a snapshot that has expired meanwhile
            print(json.dumps({"error": repr(error)}), flush=True)


if __name__ == "__main__":
    main()
