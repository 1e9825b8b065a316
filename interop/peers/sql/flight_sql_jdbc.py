"""`write ADDRESS` stores a table of the types that JDBC has trouble with. `spark URL JAR` reads it as a JDBC source."""

import datetime as dt
import sys
from decimal import Decimal

AT = dt.datetime(2026, 1, 31, 8, tzinfo=dt.UTC)


def write(address: str) -> None:
    import pyarrow as pa
    import tidemark

    columns = {
        "id": [1, 2, 3],
        "name": pa.array(["a", "it's", None], pa.string_view()),
        "u8": pa.array([200, 1, None], pa.uint8()),
        "u64": pa.array([2**64 - 1, 1, None], pa.uint64()),
        "f16": pa.array([1.5, 0, None], pa.float32()).cast(pa.float16()),
        "at": pa.array([AT, AT + dt.timedelta(hours=1), None], pa.timestamp("us", "Europe/Oslo")),
        "day": [AT.date(), None, None],
        "price": pa.array([Decimal("1.50"), None, None], pa.decimal128(9, 2)),
        "ok": [True, False, None],
    }
    tidemark.connect(address).write("shop.kinds", columns, primary_key="id")


def spark(url: str, jar: str) -> None:
    from pyspark.sql import SparkSession

    session = (
        SparkSession.builder.master("local[1]")
        .config("spark.ui.enabled", "false")
        .config("spark.driver.host", "127.0.0.1")
        .config("spark.driver.bindAddress", "127.0.0.1")
        .config("spark.driver.extraClassPath", jar)
        .config("spark.driver.extraJavaOptions", "-Duser.timezone=UTC")
        .getOrCreate()
    )
    source = session.read.format("jdbc").options(
        url=url, dbtable="shop.kinds", driver="org.apache.arrow.driver.jdbc.ArrowFlightJdbcDriver"
    )
    kinds = source.load()
    first = kinds.where("id = 1").collect()[0]
    assert (first.u8, first.u64, first.f16, first.day, first.price) == (200, 2**64 - 1, 1.5, AT.date(), 1.5), first
    assert first["at"].timestamp() == AT.timestamp(), first
    assert kinds.count() == 3
    for condition, ids in {
        "name = 'it\\'s'": [2],
        "name like 'i%' or name is null": [2, 3],
        "id in (1, 3) and not ok <=> true": [3],
        "day = date '2026-01-31' and price > 1": [1],
        "at > timestamp '2026-01-31 08:30:00Z'": [2],
    }.items():
        assert sorted(row.id for row in kinds.where(condition).select("id").collect()) == ids, condition
    parts = source.options(partitionColumn="id", lowerBound=1, upperBound=4, numPartitions=3).load()
    assert parts.groupBy().sum("id").collect()[0][0] == 6
    session.stop()


if __name__ == "__main__":
    globals()[sys.argv[1]](*sys.argv[2:])
