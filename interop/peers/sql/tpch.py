"""Writes the tables of TPC-H at a scale factor as Parquet files, and its queries as tpch.json, into a directory."""

import importlib.metadata
import json
import sys
from pathlib import Path

import duckdb

scale, directory = float(sys.argv[1]), Path(sys.argv[2])
db = duckdb.connect(config={"autoinstall_known_extensions": False})
files = importlib.metadata.distribution("duckdb-extension-tpch").files or []
(extension,) = (file for file in files if file.name.endswith(".duckdb_extension"))
db.load_extension(str(extension.locate()))
db.execute(f"CALL dbgen(sf = {scale})")
keys = {
    "customer": ["c_custkey"],
    "lineitem": ["l_orderkey", "l_linenumber"],
    "nation": ["n_nationkey"],
    "orders": ["o_orderkey"],
    "part": ["p_partkey"],
    "partsupp": ["ps_partkey", "ps_suppkey"],
    "region": ["r_regionkey"],
    "supplier": ["s_suppkey"],
}
for table in keys:
    db.table(table).to_parquet(str(directory / f"{table}.parquet"))
queries = [query for (query,) in db.sql("SELECT query FROM tpch_queries() ORDER BY query_nr").fetchall()]
(directory / "tpch.json").write_text(json.dumps({"keys": keys, "queries": queries}), encoding="utf-8")
