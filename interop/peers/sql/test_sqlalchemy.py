"""SQLAlchemy's reflection and queries over Flight SQL, against the server at $TIDEMARK_FLIGHT."""

import datetime as dt
import os
import unittest
from decimal import Decimal

import pandas as pd
import pyarrow as pa
import sqlalchemy as sa
import tidemark

BIG = 2**63 - 1


def setUpModule() -> None:
    db = tidemark.connect()
    trips = {
        "id": [1, 2, BIG],
        "city": ["Osaka", "Bergen", "Osaka"],
        "fare": pa.array([Decimal("1.10"), Decimal("2.20"), Decimal("4.40")], pa.decimal128(9, 2)),
        "paid": [dt.datetime(2026, 1, day) for day in (1, 2, 3)],
    }
    db.write("trips", trips)
    db.write("geo.cities", {"city": ["Osaka", "Bergen"], "country": ["JP", "NO"]}, primary_key="city")


class SQLAlchemyTest(unittest.TestCase):
    def setUp(self) -> None:
        url = f"adbc+flightsql://{os.environ['TIDEMARK_FLIGHT']}?tls=false"
        engine = sa.create_engine(url, connect_args={"autocommit": True}, pool_pre_ping=True)
        self.addCleanup(engine.dispose)
        self.connection = self.enterContext(engine.connect())
        self.trips = sa.Table("trips", sa.MetaData(), autoload_with=self.connection)
        self.cities = sa.Table("cities", sa.MetaData(), schema="geo", autoload_with=self.connection)

    def test_reflects_databases_tables_and_types(self) -> None:
        inspector = sa.inspect(self.connection)
        self.assertLessEqual({"default", "geo"}, set(inspector.get_schema_names()))
        self.assertEqual([inspector.has_table(name, "geo") for name in ("cities", "trips")], [True, False])
        self.assertEqual(
            [type(column.type) for column in self.trips.columns], [sa.BigInteger, sa.String, sa.Numeric, sa.DateTime]
        )

    def test_joins_groups_and_sorts_with_parameters(self) -> None:
        trips, cities = self.trips, self.cities
        total = sa.func.sum(trips.c.fare).label("total")
        query = (
            sa.select(cities.c.country, total, sa.func.max(trips.c.id))
            .join_from(trips, cities, trips.c.city == cities.c.city)
            .where(trips.c.paid >= dt.datetime(2026, 1, 1), trips.c.city.in_(["Osaka", "Bergen", "it's"]))
            .group_by(cities.c.country)
            .order_by(total.desc())
        )
        self.assertEqual(self.connection.execute(query).all(), [("JP", Decimal("5.50"), BIG), ("NO", Decimal("2.20"), 2)])
        self.assertEqual(self.connection.execute(query.limit(1).offset(1)).all(), [("NO", Decimal("2.20"), 2)])

    def test_pandas_reads_a_query(self) -> None:
        frame = pd.read_sql(sa.select(self.trips.c.city).distinct().order_by("city"), self.connection)
        self.assertEqual(frame["city"].tolist(), ["Bergen", "Osaka"])


if __name__ == "__main__":
    unittest.main()
