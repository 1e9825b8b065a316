"""Spark reads the lake. Usage: lake_spark.py CATALOG_URL ICEBERG_JAR, with queries on standard input, one a line.

It prints each result as one line of JSON: a list of rows, in which each value is text or null.
"""

import json
import sys

from pyspark.sql import SparkSession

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
for query in sys.stdin:
    frame = spark.sql(query)
    rows = frame.select([frame[name].cast("string") for name in frame.columns]).collect()
    print(json.dumps([list(row) for row in rows], separators=(",", ":")))
