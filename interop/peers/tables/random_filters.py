"""Compares random filters over random tables with DuckDB. Usage: tables/random_filters.py write|check SEED [FILTERS]

TIDEMARK_FLIGHT names the server. Both steps make the same rows from the seed.
"""

import datetime
import decimal
import json
import math
import os
import random
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import adbc_driver_flightsql.dbapi
import duckdb
import pyarrow as pa
import tidemark
from pyarrow import flight

URI = "grpc://" + os.environ["TIDEMARK_FLIGHT"]
EPOCH = datetime.datetime(2024, 2, 27)
STEPS = 40  # each column has this many values, in order
BLOCKS = 8
WORDS = sorted(a + b for a in ["", "a", "A", "a%", "b_", "it's", "é", "z" * 40] for b in ["", "!", "a", "b/", "ü"])
FLOATS = [-math.inf, *(n / 4 for n in range(-17, 0)), -0.0, *(n / 4 for n in range(19)), math.inf, math.nan]


def quoted(text: str) -> str:
    return "'" + text.replace("'", "''") + "'"


def float_literal(r: random.Random, value: float) -> str:
    return repr(value + r.choice([0, 0, 0.125])) if math.isfinite(value) else quoted(repr(value))


def zoned_literal(r: random.Random, value: datetime.datetime) -> str:
    zone = datetime.timezone(datetime.timedelta(minutes=r.choice([0, 60, -330])))
    return "timestamptz " + quoted(value.astimezone(zone).isoformat(" "))


@dataclass
class Column:
    """A column as it is after the schema change. Its literals mean the same to Tidemark and DuckDB."""

    type: pa.DataType
    value: Callable[[int], Any]
    literal: Callable[[random.Random, Any], str]


def text_column() -> Column:
    return Column(pa.string(), WORDS.__getitem__, lambda r, v: quoted(v))


COLUMNS = {
    "k": Column(pa.int16(), lambda n: n // 10 - 1, lambda r, v: str(v)),
    "i": Column(pa.int64(), lambda n: n * 3 - 50, lambda r, v: str(v + r.choice([0, 0, 1, 0.5]))),
    "u": Column(pa.uint32(), lambda n: 2**32 - STEPS + n, lambda r, v: str(v + r.choice([0, 0, 5]))),
    "f": Column(pa.float64(), FLOATS.__getitem__, float_literal),
    "g": Column(pa.float32(), FLOATS.__getitem__, float_literal),
    "price": Column(
        pa.decimal128(12, 2), lambda n: decimal.Decimal(n * 7 - 99) / 100, lambda r, v: f"{v:.2f}{r.choice(['', '', '5'])}"
    ),
    "s": text_column(),
    "renamed": text_column(),
    "ok": Column(pa.bool_(), lambda n: n >= STEPS // 2, lambda r, v: str(v)),
    "d": Column(pa.date32(), lambda n: EPOCH.date() + datetime.timedelta(n), lambda r, v: f"date '{v}'"),
    "zoned": Column(
        pa.timestamp("us", "Asia/Kolkata"),
        lambda n: EPOCH.replace(tzinfo=datetime.UTC) + datetime.timedelta(hours=2 * n, microseconds=-(n % 2)),
        zoned_literal,
    ),
    "naive": Column(
        pa.timestamp("ms"),
        lambda n: EPOCH + datetime.timedelta(days=n, milliseconds=n % 3),
        lambda r, v: f"timestamp '{v + datetime.timedelta(microseconds=r.choice([0, 0, 1]))}'",
    ),
    "added": Column(pa.int32(), lambda n: n, lambda r, v: str(v)),
    "place.city": text_column(),
}
PAIRS = [("i", "added"), ("f", "g"), ("f", "i"), ("price", "k"), ("s", "renamed"), ("d", "naive")]
KEY = ["k", "s", "i2"]
TABLES: dict[str, dict[str, Any]] = {
    "plain": {"compression": "lz4"},
    "parts": {"partition_by": ["ok", "day(zoned)"], "bucket_key": ["s"], "buckets": 2},
    "keyed": {"primary_key": KEY, "bucket_key": ["k"], "buckets": 3},
    "lake": {"lake": True, "log_retention_ms": 1},
}


def random_block(r: random.Random, first_id: int, keyed: bool) -> pa.Table:
    """Each column keeps to a few neighbouring values, so that statistics can skip the block."""
    rows = r.randrange(200, 600) if keyed else r.randrange(2000, 7000)
    columns = {"id": pa.array(range(first_id, first_id + rows), pa.int64())}
    for name, column in COLUMNS.items():
        low, width = r.randrange(-3, STEPS), r.choice([4, 8, STEPS])
        values = [column.value(min(max(n, 0), STEPS - 1)) for n in range(low, low + width)]
        if not (keyed and name in KEY):
            values = r.choice([values, values, [*values, None], [*values, None], [None]])
        columns[name] = pa.array(values, column.type).take(r.choices(range(len(values)), k=rows))
    no_place = pa.array(r.choices([False, False, True] if r.random() < 0.5 else [False], k=rows))
    columns["place"] = pa.StructArray.from_arrays([columns.pop("place.city")], ["city"], mask=no_place)
    columns["i2"] = pa.array(r.choices(range(30), k=rows), pa.int8())
    return pa.table(columns)


def random_blocks(seed: str, name: str) -> list[pa.Table]:
    r = random.Random(seed + name)
    blocks = [random_block(r, n * 10_000, name == "keyed") for n in range(BLOCKS)]
    for n in range(BLOCKS // 2):  # written before the column is added
        at = blocks[n].schema.get_field_index("added")
        blocks[n] = blocks[n].set_column(at, "added", pa.nulls(len(blocks[n]), pa.int32()))
    return blocks


def in_first_schema(block: pa.Table) -> pa.Table:
    narrow = {"i": pa.int32(), "f": pa.float32()}
    block = block.cast(pa.schema((f.name, narrow.get(f.name, f.type)) for f in block.schema))
    return block.drop_columns("added").rename_columns({"renamed": "old"}).append_column("added", block["id"])


def action(kind: str, **body: Any) -> Any:
    with flight.connect(URI) as client:
        (result,) = client.do_action((kind, json.dumps(body).encode()))
        return json.loads(result.body.to_pybytes())


def write(seed: str) -> None:
    db = tidemark.connect(URI)
    for name, options in TABLES.items():
        blocks = random_blocks(seed, name)
        db.create_table(name, in_first_schema(blocks[0]).schema, **options)
        for n, block in enumerate(blocks):
            if n == BLOCKS // 2:  # a new column takes the name of a dropped one
                db.alter_table(name, drop="added", rename={"old": "renamed"}, widen={"i": pa.int64(), "f": pa.float64()})
                db.alter_table(name, add={"added": pa.int32()})
            if name == "lake" and n == BLOCKS - 2:
                move_to_lake(name)
                db.alter_table(name, log_retention_ms=86_400_000)
            db.write(name, in_first_schema(block) if n < BLOCKS // 2 else block)
            if name == "lake" and n % 2 == 0:
                action("sync_table", name=name)


def move_to_lake(name: str) -> None:
    action("sync_table", name=name)
    deadline = time.monotonic() + 120
    while action("count_rows", name=name, filter="id >= 0").get("files", 0) == 0:
        assert time.monotonic() < deadline, "no rows have left the log"
        time.sleep(0.1)


def random_test(r: random.Random, favoured: list[str]) -> str:
    name = r.choice(favoured if favoured and r.random() < 0.6 else list(COLUMNS))
    column, negation = COLUMNS[name], r.choice(["", "", "not "])
    operator = r.choice(["=", "=", "!=", "<>", "<", "<=", ">", ">="])

    def literal() -> str:
        return "null" if r.random() < 0.03 else column.literal(r, column.value(r.randrange(STEPS)))

    def pattern() -> str:
        word = r.choice(WORDS)[: r.randrange(4)].replace("%", "#%")
        return quoted(r.choice(["", "", "%", "_"]) + word + r.choice(["", "%", "%", "_", "%a"])) + " escape '#'"

    tests = [
        f"{name} {operator} {literal()}",
        f"{name} {operator} {literal()}",
        f"{literal()} {operator} {name}",
        f"{name} {negation}in ({', '.join(literal() for _ in range(r.randrange(1, 5)))})",
        f"{name} {negation}between {literal()} and {literal()}",
        f"{r.choice([name, name, 'place'])} is {negation}null",
        f" {operator} ".join(r.choice(PAIRS)),
    ]
    if column.type == pa.string():
        tests += [f"{name} {negation}{r.choice(['like', 'like', 'ilike'])} {pattern()}"] * 2
    return r.choice(tests)


def random_filter(r: random.Random, favoured: list[str], depth: int) -> str:
    if depth == 0:
        return random_test(r, favoured)
    terms = [random_filter(r, favoured, r.randrange(depth)) for _ in range(r.randrange(2, 4))]
    return r.choice(["", "", "not "]) + "(" + r.choice([" and ", " and ", " or "]).join(terms) + ")"


def check(seed: str, filters: str) -> None:
    db, client, local = tidemark.connect(URI), flight.connect(URI), duckdb.connect()
    local.sql("set TimeZone = 'UTC'")
    sql = adbc_driver_flightsql.dbapi.connect(URI, autocommit=True)

    def through_documents(name: str, where: str) -> pa.Table:
        command = json.dumps({"op": "read", "path": [name], "columns": ["id"], "filter": where})
        info = client.get_flight_info(flight.FlightDescriptor.for_command(command))
        return pa.concat_tables(client.do_get(e.ticket).read_all() for e in info.endpoints)

    def through_flight_sql(name: str, where: str) -> pa.Table:
        with sql.cursor() as cursor:
            cursor.execute(f"select id from {name} where {where}")
            return cursor.fetch_arrow_table()

    def through_package(name: str, where: str) -> pa.Table:
        return db.table(name, columns=["id"], where=where).to_arrow()

    def through_pushdown(name: str, where: str) -> pa.Table:
        return db.sql(f"select id from {name} where {where}").to_arrow_table()

    db.sql("set TimeZone = 'UTC'")
    for name in TABLES:
        local.register("written", pa.concat_tables(random_blocks(seed, name)))
        newest = f"qualify id = max(id) over (partition by {', '.join(KEY)})" if name == "keyed" else ""
        local.sql(f"create table {name} as from written {newest}")
        r, skipped = random.Random(seed + name), set[str]()
        favoured = {"parts": ["ok", "zoned", "s"], "keyed": ["k", "s"]}.get(name, [])
        certain = ["id >= 0", "id < 0", "k = 0 and s = 'a' and ok and zoned < timestamptz '2024-02-28 00:00:00+00'"]
        for where in certain + [random_filter(r, favoured, r.randrange(3)) for _ in range(int(filters))]:
            want = local.sql(f"select id from {name} where {where} order by id").to_arrow_table()["id"]
            for read in (through_documents, through_flight_sql, through_package, through_pushdown):
                got = read(name, where).sort_by("id")["id"]
                assert got.equals(want), f"seed {seed}, {read.__name__}: {len(got)} rows of {name}, not {len(want)}, where {where}"
            counted = action("count_rows", name=name, filter=where)
            assert counted["rows"] == len(want), f"seed {seed}: {counted} of {name}, not {len(want)}, where {where}"
            skipped.update(counted)
        expected = {
            "plain": {"rows_skipped"},
            "parts": {"partitions_skipped", "buckets_skipped"},
            "keyed": {"buckets_skipped", "key_ranges"},
            "lake": {"files", "files_skipped"},
        }
        assert expected[name] <= skipped, f"seed {seed}: reads of {name} counted only {skipped}"
    sql.close()


if __name__ == "__main__":
    globals()[sys.argv[1]](*sys.argv[2:])
