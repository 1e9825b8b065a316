"""Spark reads the lake. Usage: lake/spark.py CATALOG_URL ICEBERG_JAR, with queries on standard input, one a line.

It prints each result as one line of JSON: a list of rows, in which each value is text or null.
The query APPENDED TABLE counts the rows, and the distinct ids, that an incremental read gets after the first snapshot with rows.
"""

import json
import sys

from pyspark.sql import DataFrame, SparkSession

catalog = "spark.sql.catalog.lake"
spark = SparkSession.builder.master("local[1]").config(map={
    "spark.driver.extraClassPath": sys.argv[2],
    "spark.driver.host": "127.0.0.1",
    "spark.driver.bindAddress": "127.0.0.1",
    "spark.ui.enabled": "false",
    "spark.sql.session.timeZone": "UTC",
    "spark.sql.shuffle.partitions": "1",
    catalog: "org.apache.iceberg.spark.SparkCatalog",
    catalog + ".type": "rest",
    catalog + ".uri": sys.argv[1],
    catalog + ".rest.auth.type": "basic",
    catalog + ".rest.auth.basic.username": "ann",
    catalog + ".rest.auth.basic.password": "ann-secret",
}).getOrCreate()


def appended(table: str) -> DataFrame:
    first = spark.sql(f"SELECT snapshot_id FROM {table}.snapshots WHERE summary['added-records'] > 0 ORDER BY committed_at").collect()[0][0]
    rows = spark.read.format("iceberg").option("start-snapshot-id", first).load(table)
    return rows.selectExpr("count(*) AS n", "count(DISTINCT id) AS ids")


for query in sys.stdin:
    frame = appended(query.split()[1]) if query.startswith("APPENDED ") else spark.sql(query)
    rows = frame.select([frame[name].cast("string") for name in frame.columns]).collect()
    print(json.dumps([list(row) for row in rows], separators=(",", ":")))
