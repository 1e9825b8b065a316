"""What is done to a table. Each operation changes the server and the model alike, and happens to a table at most once.

The source stops writing a column before an operation changes it, so that its writes give the same rows in either order.
"""

import base64
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

import duckdb
import pyarrow as pa
import tidemark
from peers.tablemodel import options
from peers.tablemodel.model import Change, Row, Timeline, require
from peers.tablemodel.options import Features
from peers.tablemodel.readers import EVERYTHING, Changelog, flight, plain
from peers.tablemodel.sources import JSON, WIDE, Capture, Debezium
from peers.tablemodel.table import UNTOUCHED, Table

DECIMAL = pa.decimal128(12, 2)
SPARE = {"id": -1}  # the row of the other table in a swap


@dataclass(frozen=True)
class Operation:
    name: str
    run: Callable[[Table], None]
    applies: Callable[[Features], bool] = lambda features: True
    gives: str = ""  # the feature that the table has afterwards, unless the operation is refused
    is_refused: Callable[[Features], bool] = lambda features: False
    not_after: tuple[str, ...] = ()

    def features_after(self, features: Features) -> Features:
        return options.replacing(features, self.gives) if self.gives and not self.is_refused(features) else features


def encode(**types: pa.DataType) -> str:
    return base64.b64encode(pa.schema(types).serialize()).decode()


def renaming(**names: str | None) -> Callable[[list[Row]], Iterable[Row]]:
    """None drops a column."""
    return lambda rows: ({new: value for name, value in row.items() if (new := names.get(name, name))} for row in rows)


def require_refusal(t: Table, action: str, **body: Any) -> None:
    with t.reshaping(), suppress(tidemark.InvalidError):
        t.servers.action(action, **body)
        raise AssertionError(f"{action} was not refused")


def rebuild(t: Table, reshape: Callable[[list[Row]], Iterable[Row]] = list, rule: str = "", of: str = "table", **plan: Any) -> bool:
    """Reports whether the table was rebuilt. A dry run must say the same as the rebuild."""
    plan["name"] = t.name if of == "table" else t.database
    try:
        refusal = t.servers.action("check_rebuild" if of == "table" else "check_ingestion_rebuild", **plan).get("reason")
    except tidemark.InvalidError as error:
        refusal = str(error)
    assert bool(refusal) == t.expects_refusal, f"the dry run says: {refusal}"
    if refusal:
        require_refusal(t, f"rebuild_{of}", **plan)
        return False
    before = t.describe()["id"]
    with t.reshaping(reshape, rule, only_inserts=bool(rule)):
        t.request(f"rebuild_{of}", **plan)
        t.write(only_inserts=bool(rule))
    assert t.describe()["id"] != before, "the table was not replaced"
    return True


def erase_errors(t: Table) -> None:
    """Comes before a drop, which is refused while rejected records have the column."""
    if not isinstance(t.source, JSON):
        return
    name = t.source.catch_up()["errors_table"]
    try:
        t.servers.action("describe_table", name=name)
    except tidemark.NotFoundError:  # no record was rejected
        return

    def is_empty() -> bool:
        with suppress(tidemark.AbortedError, tidemark.UnavailableError):  # an outage
            t.servers.db.sql(f"delete from {name}").fetchall()
            return True
        return False

    t.until("the errors are deleted", is_empty)
    t.servers.action("purge_table", name=name)


def alter_columns(t: Table) -> None:
    del t.columns["note"], t.columns["obsolete"]
    erase_errors(t)
    with t.reshaping(renaming(note="memo", obsolete=None)):
        if isinstance(t.source, Capture):
            t.source.sql("alter table t rename note to memo; alter table t drop obsolete, add tag text, alter size type float8")
        else:
            t.request("alter_table", drop=["obsolete"], rename={"note": "memo"}, widen=encode(size=pa.float64()), add=encode(tag=pa.string()))
    t.columns |= {"memo": "text", "tag": "text"}
    t.types |= {"note": None, "obsolete": None, "size": pa.float64()}


def alter_options(t: Table) -> None:
    changes = {"lake": True, "sort_by": ["seen", "seq"], "bloom_filter": ["id"], "compression": "zstd"}
    with t.reshaping():
        t.request("alter_table", **changes, byte_planes=False)  # which do not go with a compression
    t.options |= changes
    t.options.pop("byte_planes", None)


def migrate_values(t: Table) -> None:
    """The source's values outgrow their types, and it gains a column."""
    with t.reshaping():
        if isinstance(t.source, Capture):
            # A capture stops at a soft-deleted row's timestamp, whose zone it cannot know.
            zone = "" if "soft deletes" in t.features else ", alter seen type timestamptz"
            t.source.sql("alter table t alter seq type bigint, add extra text" + zone)
        elif "writer" in t.features:
            t.request("alter_table", widen=encode(seq=pa.int64()), add=None if "add columns" in t.features else encode(extra=pa.string()))
    t.columns |= {"seq": "int64", "extra": "text"}
    t.seq += WIDE
    t.has_fractions, t.has_odd_values = True, "json" in t.features
    t.write()


def migrate_key(t: Table) -> None:
    """Ids outgrow 32 bits, and JSON's timestamps gain nanoseconds. A captured table's key gains a column too."""
    if "writer" in t.features:
        rebuild(t, types=encode(id=pa.int64()))
    else:
        with t.reshaping():
            if isinstance(t.source, Capture):
                t.options["primary_key"] = ["id", "region"]
                t.options.pop("bucket_key", None)  # which follows a primary key that it equals
                t.source.sql("alter table t alter id type bigint, drop constraint t_pkey, add primary key (id, region)")
    if isinstance(t.source, JSON):  # once a rebuild has changed the key, they would be errors
        t.source.has_nanoseconds = t.options.get("primary_key") == t.first_key
    t.columns["id"] = "int64"
    t.types["id"] = pa.int64()
    t.next_id += WIDE
    t.write()


def rebuild_buckets(t: Table) -> None:
    rebuild(t, buckets=3)
    t.options["buckets"] = 3


def rebuild_partitions(t: Table) -> None:
    layout: dict[str, Any] = {"partition_by": ["region"]} | ({} if "log" in t.features else {"primary_key": ["region", "id"]})
    if "bucket key" in t.features:  # which would follow a primary key that it equals
        layout["bucket_key"] = ["id"]
    if rebuild(t, **layout):
        t.options |= layout


def rebuild_columns(t: Table) -> None:
    columns = dict(t.columns)
    del t.columns["secret"], t.columns["city"], t.columns["price"]
    erase_errors(t)
    if isinstance(t.source, Debezium):  # an event that loses and gains columns at once would wait for a person
        t.write()
        t.source.wait()
    if isinstance(t.source, JSON):  # an ingestion follows a rename only once its records have
        t.columns["town"] = "text"
        t.write()
        t.source.wait()
    if rebuild(t, renaming(secret=None, city="town"), drop=["secret"], rename={"city": "town"}, types=encode(price=DECIMAL, amount=DECIMAL)):
        t.columns["town"] = "text"
        t.types |= {"secret": None, "city": None, "price": DECIMAL, "amount": DECIMAL}
    else:
        t.columns = columns


def rebuild_where(t: Table) -> None:
    rebuild(t, lambda rows: (row for row in rows if row["id"] >= UNTOUCHED), where=f"id >= {UNTOUCHED}")


def rebuild_keep(t: Table) -> None:
    keep, by = t.rng.choice(["first", "last"]), t.rng.choice(["", "seq"])
    key = options.settings(options.replacing(t.features, "last"))["primary_key"]

    def winners_last(rows: list[Row]) -> Iterable[Row]:
        ordered = sorted(rows, key=lambda row: row[by]) if by else rows
        return reversed(ordered) if keep == "first" else ordered

    rebuild(t, winners_last, "last", primary_key=key, keep=keep, keep_by=by)
    t.options["primary_key"] = key
    t.options.pop("log_retention_ms", None)


def rebuild_ingestion(t: Table, reshape: Callable[[list[Row]], Iterable[Row]] = list, **plan: Any) -> None:
    rebuild(t, reshape, of="ingestion", **plan)
    if "log retention" in t.features:  # the times of rows that only the lake has are rounded up
        t.ages.clear()


def rebuild_edited(t: Table) -> None:
    """A write or delete by hand stops the ingestion's rebuild, also after a purge, unless the loss is allowed."""
    (original,) = (row for row in t.timelines[-1].states[-1].values() if row["id"] == 1)
    t.rng.choice([write_by_hand, delete])(t)
    t.source.wait()
    purge(t)
    t.request("rebuild_ingestion", name=t.database)
    t.await_rebuild(stops=True)
    t.source.wait()
    require("Flight, after the rebuild has stopped,", flight(t.servers, t.name, EVERYTHING), [t.timelines[-1].only_last()])
    rebuild_ingestion(t, lambda rows: [original, *(row for row in rows if abs(row["id"]) != 1)], allow_loss=True)


def write_by_hand(t: Table) -> None:
    """Copies a row under another id."""
    changed = {"id": -1, "seq": 0}
    copy = t.servers.db.table(t.name, where="id = 1").to_arrow()
    for name, value in changed.items():
        copy = copy.drop_columns(name).append_column(name, [[value]])
    with t.reshaping(lambda rows: [*rows, *(row | changed for row in rows if row["id"] == 1)]):
        t.servers.db.write(t.name, copy)


def repeat_events(t: Table) -> None:
    """The source sends a suffix of its events again. The table then has the same rows as before, or its reads warn."""
    source, timeline = t.source, t.timelines[-1]
    assert isinstance(source, JSON)
    source.sent.clear()  # the earlier events may have columns that are gone
    for _ in range(3):
        t.write()
        t.send([Change(t.row(t.rng.choice(sorted(timeline.deleted))))])
    source.wait()
    first, expected = t.rng.randrange(len(source.sent)), timeline.only_last()
    for change, _ in source.sent[first:]:  # for the states that readers may see meanwhile
        timeline.write([Change(plain(change.row), change.is_delete)], source.keeps_missing_columns)
    assert timeline.states[-1] == expected.states[-1]
    t.requested.set()
    source.send_from(first)
    t.servers.outage_over.wait()
    source.catch_up()
    rows = flight(t.servers, t.name, EVERYTHING)
    if differences := expected.differences(rows, EVERYTHING.selects):
        assert "ingest accept" in str(t.describe().get("read_warnings")), f"reads have no warning, although {differences[0]}"
        t.counts["warnings of lacking rows"] += 1
        t.send([Change(t.row(id)) for id in sorted(expected.states[-1].keys() - {row["id"] for row in rows})])


def delete(t: Table) -> None:
    """The row is written only once, so the statement can be repeated through an outage."""
    statement = f"delete from {t.name} where id = 1"
    outcome: list[str] = []

    def is_answered() -> bool:
        try:
            t.servers.db.sql(statement).fetchall()
        except (tidemark.Error, duckdb.Error) as error:
            outcome[:] = [str(error)]
            return t.expects_refusal and "change the rows there" in str(error)
        assert not t.expects_refusal, f"{statement} was not refused"
        return True

    with t.reshaping(lambda rows: (row for row in rows if row["id"] != 1 or t.expects_refusal)):
        t.until(f"{statement} is answered", is_answered, outcome)


def expire(t: Table) -> None:
    """Trims the rows of the first rounds, and has the retention remove the others."""
    t.delete_views()  # which would keep the rows
    t.requested.set()
    t.servers.outage_over.wait()
    timeline, age = t.timelines[-1], t.rng.choice(t.ages)
    timeline.states.append({seq: row for seq, row in timeline.states[-1].items() if age.is_before(row)})
    t.servers.tidemark.run("table", "trim", t.name, "--before", f"@{age.ms}", "--execute")
    require(f"Flight, after a trim before {age},", flight(t.servers, t.name, EVERYTHING), [timeline.only_last()])
    timeline.states.append({})
    t.request("alter_table", retention_ms=max(int(1000 * time.time()) - t.ages[-1].ms, 1000))
    t.until("all rows have expired", lambda: t.servers.db.table(t.name).count_rows() == 0)
    t.request("alter_table", retention_ms=t.options.get("retention_ms", 0))


def rename(t: Table) -> None:
    move(t, "rename_table", f"{t.database}.renamed")


def swap(t: Table) -> None:
    other, old = f"{t.database}.swapped", t.name
    t.request("create_table", name=other, schema=encode(id=pa.int32()), options={"primary_key": ["id"], "lake": True})
    t.servers.db.write(other, [SPARE])
    t.servers.action("sync_table", name=other)
    t.past.append(Timeline("last", [{-1: SPARE}]))  # readers keep the old name
    move(t, "swap_tables", other)
    rows = t.servers.db.table(other if t.expects_refusal else old).to_arrow().to_pylist()
    assert rows == [SPARE], f"the other table has {rows}"


def move(t: Table, action: str, to: str) -> None:
    t.delete_views()
    if t.expects_refusal:
        require_refusal(t, action, name=t.name, to=to)
        return
    id = t.describe()["id"]
    with t.reshaping():
        t.request(action, to=to, table_id=id)
        t.name = to
        t.changelog = Changelog(t.servers, to)


def purge(t: Table) -> None:
    seq, snapshots = t.seq, list(t.snapshots)[:-1]  # the last one may still be current
    t.changelog.may_find_gap = True
    with t.reshaping():
        t.servers.action("purge_table", name=t.name)
    db = t.servers.db
    old = [name for name in db.tables(t.database) if "__old_" in name]
    assert not old, f"the purge has left {old}"
    if "log" not in t.features:
        changes = db.table(t.name, changes=True).to_arrow().to_pylist()
        kept = [c for c in changes if c["_change"] in ("+I", "+U") and abs(c["seq"]) <= seq and not c.get("_deleted_at")]
        assert not kept, f"the purge has left {len(kept)} changes, such as {kept[0]}"
    if "lake" in t.features:
        left = set(t.snapshot_ids()).intersection(snapshots)
        assert not left, f"the purge has left the snapshots {left}"


def has(*names: str) -> Callable[[Features], bool]:
    """Returns a test for any of some features."""
    return lambda features: not features.isdisjoint(names)


def has_fixed_key(features: Features) -> bool:
    """A source decides the key unless the ingestion names another, and a versioned delete has no other columns."""
    return has("capture", "versioned deletes")(features) or {"debezium", "no partitions"} <= features


# The topic has what these take from the table.
REMOVALS = ("alter columns", "rebuild columns", "rebuild where", "rebuild keep", "delete", "expire")
OPERATIONS = [
    Operation("alter columns", alter_columns),
    Operation("alter options", alter_options, gives="lake"),
    Operation("migrate values", migrate_values),
    Operation("migrate key", migrate_key),
    Operation("rebuild buckets", rebuild_buckets),
    Operation("rebuild partitions", rebuild_partitions, applies=has("no partitions", "by day"), gives="by region", is_refused=has_fixed_key),
    Operation("rebuild columns", rebuild_columns, is_refused=has("capture")),
    Operation("rebuild where", rebuild_where, is_refused=has("capture")),
    # Only a bucket key gives the rows of an id an order.
    Operation("rebuild keep", rebuild_keep, gives="last", applies=lambda features: {"log", "bucket key"} <= features),
    Operation("delete", delete, is_refused=has("capture")),
    Operation("expire", expire, applies=has("log")),
    Operation("rebuild ingestion", rebuild_ingestion, applies=has("json", "debezium"), not_after=REMOVALS),
    Operation("rebuild edited", rebuild_edited, applies=has("json", "debezium"), not_after=REMOVALS),
    # To a log or a sum, a repeated record is one more.
    Operation("repeat events", repeat_events, applies=lambda features: not has("writer", "capture", "log", "aggregate")(features)),
    Operation("rename", rename, is_refused=has("capture")),
    Operation("swap", swap, is_refused=lambda features: "writer" not in features),
    Operation("purge", purge),
]
