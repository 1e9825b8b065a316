"""One table under test: it draws rows, sends requests, and compares what readers get with the model."""

import datetime
import random
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import TYPE_CHECKING, Any

import tidemark
from peers.capture.rig import TIMEOUT
from peers.tablemodel import options, readers
from peers.tablemodel.model import Age, Change, Row, State, Timeline, require
from peers.tablemodel.readers import EVERYTHING, FILTERS, Filter
from peers.tablemodel.servers import Servers
from peers.tablemodel.sources import EPOCH, SOURCES

if TYPE_CHECKING:
    from peers.tablemodel.operations import Operation

COLUMNS = {
    "id": "int32", "region": "text", "seen": "timestamp", "seq": "int32", "amount": "float", "opens": "time", "size": "int32",
    "price": "text", "note": "text", "city": "text", "secret": "text", "obsolete": "text",
}  # fmt: skip
# The plan of the first is add, and that of the second append or recompute. Only the night's run has time for them.
VIEWS = {"totals": "select region, count(*) as n, sum(seq) as seq from {} group by region", "rows": "select id, seq from {}"}
UNTOUCHED = 3  # the rows with lower ids are written only once


class Table:
    def __init__(self, servers: Servers, stack: ExitStack, database: str, features: options.Features, rng: random.Random) -> None:
        self.servers, self.stack, self.rng = servers, stack, rng
        self.database = database  # which has only this table's relatives. Its topic, ingestion or capture has the same name
        self.name = f"{database}.t"
        self.features = features
        self.options = options.settings(features)  # that the table must have
        self.first_key = self.options.get("primary_key")
        self.types: dict[str, Any] = {}  # that its columns must have, as far as an operation has set them; None for no column
        (source,) = features & SOURCES.keys()
        self.source = SOURCES[source](self)
        self.counts = Counter[str]()
        self.expects_refusal = False  # of this round's operation

        # What the source writes.
        self.columns = dict(COLUMNS)
        self.next_id, self.seq = 0, 0
        self.has_fractions = source != "json"
        self.has_odd_values = False

        # The model. During an operation there are two timelines: without it, and with it.
        (rule,) = features & options.RULES.keys()
        self.timelines = [Timeline(rule, [{}])]
        self.past: list[Timeline] = []  # those that have ended in this round
        self.earlier: list[Timeline] = []  # and in earlier rounds
        self.ages: list[Age] = []  # of a log table, one after each round

        self.changelog = readers.Changelog(servers, self.name)
        self.views: set[str] = set()  # that exist
        self.snapshots: dict[int, list[Timeline]] = {}  # what each may have
        self.answers: list[tuple[str, list[Row], Filter]] = []  # of this round, to be checked when the model knows its outcome
        self.requested = threading.Event()  # set when the operation of this round is about to be sent

    def until(self, what: str, holds: Callable[[], Any], details: Any = "") -> None:
        deadline, pause = time.monotonic() + TIMEOUT, 0.05
        while not holds():
            assert time.monotonic() < deadline, f"still waiting until {what}: {details}"
            time.sleep(pause)
            pause = min(1.5 * pause, 1)

    # Writing

    def row(self, id: int, is_late: bool = False) -> Row:
        """The columns that a key may have depend only on the id."""
        self.seq += 1
        values = {
            "id": id,
            "region": ("north", "south")[id // 2 % 2],
            "seen": datetime.datetime.fromisoformat("2026-01-31T23:59:59") + datetime.timedelta(seconds=id % 3),
            "seq": -self.seq if is_late else self.seq,
            "amount": self.rng.randrange(400) / 4 if self.has_fractions else self.rng.randrange(100),
            "opens": datetime.time(self.rng.randrange(24), 30),
            "size": readers.ODD if self.has_odd_values and self.seq % 3 == 0 else self.rng.randrange(2000),
            "price": f"{self.rng.randrange(100)}.90",
        }
        return {name: values.get(name, f"{name} {self.seq}") for name in self.columns}

    def write(self, inserts: int = 3, only_inserts: bool = False) -> None:
        timeline = self.timelines[-1]
        changes = [Change(self.row(id)) for id in range(self.next_id, self.next_id + inserts)]
        self.next_id += inserts
        ids = sorted({row["id"] for row in timeline.states[-1].values() if row["id"] >= UNTOUCHED})
        if ids and not only_inserts:
            updated, late, deleted = self.rng.sample(ids, 3)
            changes += [Change(self.row(updated)), Change(self.row(late, is_late=True))]
            if timeline.deleted:
                changes.append(Change(self.row(self.rng.choice(sorted(timeline.deleted)), is_late=self.rng.random() < 0.7)))
            if timeline.rule != "log":
                changes.append(Change(self.row(deleted), is_delete=True))
        self.send(changes)

    def send(self, changes: list[Change]) -> None:
        for each in self.timelines:
            each.write([Change(readers.plain(c.row), c.is_delete) for c in changes], self.source.keeps_missing_columns)
        self.source.send(changes)

    # Operating

    @contextmanager
    def reshaping(self, reshape: Callable[[list[Row]], Iterable[Row]] = list, rule: str = "", only_inserts: bool = False) -> Iterator[None]:
        """Surrounds the request of an operation. Writes are under way before and after it."""
        self.write(only_inserts=only_inserts)
        self.timelines.append(self.timelines[-1].reshaped(reshape, rule or self.timelines[-1].rule))
        self.requested.set()
        yield
        self.servers.outage_over.wait()
        self.await_rebuild()
        self.past.append(self.timelines.pop(0))

    def request(self, action: str, **body: Any) -> None:
        """Repeats an action through an outage. A repetition may fail on the first attempt's effect, which is checked later."""
        was_interrupted = False

        def is_answered() -> bool:
            nonlocal was_interrupted
            try:
                self.servers.action_once(action, **{"name": self.name} | body)
            except tidemark.UnavailableError:
                was_interrupted = True
                return False
            except tidemark.Error:
                if not was_interrupted:
                    raise
            return True

        self.until(f"{action} is answered", is_answered)

    def await_rebuild(self, stops: bool = False) -> None:
        rebuild: dict[str, Any] = {}

        def has_ended() -> bool:
            with suppress(tidemark.NotFoundError):
                rebuild.update(self.servers.action("describe_rebuild", name=self.name))
            return rebuild.get("state") != "running"

        self.until("the rebuild has ended", has_ended, rebuild)
        assert (rebuild.get("state") == "stopped") == stops, f"the rebuild has ended as {rebuild}"

    def describe(self) -> dict[str, Any]:
        return self.servers.action("describe_table", name=self.name)

    def snapshot_ids(self) -> list[int]:
        """Returns the lake's snapshots, the oldest first."""
        return [snapshot["snapshot-id"] for snapshot in self.servers.catalog(self.name.replace(".", "/tables/"))["metadata"]["snapshots"]]

    # A round

    def create(self) -> None:
        self.source.create()
        self.write(inserts=24)
        self.write()
        self.source.wait()
        self.verify({}, {})

    def run(self, operation: "Operation") -> None:
        """Runs one operation between writes, with readers beside it."""
        self.earlier += self.past + self.timelines
        self.timelines, self.past = [self.timelines[-1].only_last()], []
        self.expects_refusal = operation.is_refused(self.features)
        with self.reading():
            operation.run(self)
            after_operation = self.timelines[-1].states[-1]
            self.write()
            self.servers.outage_over.wait()
            self.source.wait()
            self.await_rebuild()
        self.features = operation.features_after(self.features)
        self.verify(self.timelines[-1].states[0], after_operation)

    @contextmanager
    def reading(self) -> Iterator[None]:
        is_over = threading.Event()
        thread = threading.Thread(target=self.read_during, args=[self.name, is_over, random.Random(self.rng.random())])
        thread.start()
        try:
            yield
        finally:
            is_over.set()
            self.requested.set()
            thread.join()

    def read_during(self, name: str, is_over: threading.Event, rng: random.Random) -> None:
        """Reads through Flight at growing intervals, and once in another way."""

        def attempt(reader: str, read: Callable[[Any, str, Filter], list[Row]], client: Any) -> None:
            where = rng.choice([EVERYTHING] * len(FILTERS) + FILTERS)
            try:
                columns = self.servers.db.table(name).schema.names
                rows = read(client, name, where)
                if set(self.servers.db.table(name).schema.names) > set(columns):
                    return  # a read has the columns of its start, and may have rows that were written with one more
                self.answers.append((reader, rows, where))
                self.counts[f"{reader} answers"] += 1
            except Exception:  # noqa: BLE001 - any error is an acceptable answer
                self.counts[f"{reader} errors"] += 1

        other = rng.choice(["SQL", *["Iceberg", "transaction"] * ("lake" in self.features)])
        consumes = "log" not in self.features and rng.random() < 0.5  # otherwise the consumer is behind when the operation ends
        with self.servers.duckdb.cursor() as cursor:
            self.requested.wait()
            is_over.wait(rng.random() / 10)
            if other == "transaction":
                cursor.execute("BEGIN")
            elif other == "Iceberg":
                attempt(other, readers.iceberg, cursor)
            else:
                attempt(other, readers.sql, self.servers)
            pause = 0.1
            while not is_over.is_set():
                attempt("Flight", readers.flight, self.servers)
                self.counts["changelog answers"] += consumes and self.changelog.catch_up()
                is_over.wait(pause)
                pause *= 3
            if other == "transaction":
                attempt(other, readers.iceberg, cursor)

    # Checking

    def verify(self, at_start: State, after_operation: State) -> None:
        """The operation and the source have settled, so only the last state is right."""
        for reader, rows, where in self.answers:
            require(f"{reader} where {where.text}, during the operation,", rows, self.past + self.timelines, where.selects)
        self.answers.clear()
        last, where = [self.timelines[-1].only_last()], self.rng.choice(FILTERS)
        require("Flight", readers.flight(self.servers, self.name, EVERYTHING), last)
        read = self.rng.choice([readers.flight, readers.sql])
        require(f"{read.__name__} where {where.text}", read(self.servers, self.name, where), last, where.selects)
        table = self.servers.db.table(self.name)
        lost = {name: table.options.get(name) for name, value in self.options.items() if table.options.get(name) != value}
        assert not lost, f"the table has the options {lost}, not {self.options}"
        types = {name: table.schema.field(name).type if name in table.schema.names else None for name in self.types}
        assert types == self.types, f"the columns are {types}, not {self.types}"
        if "lake" in self.features:
            self.verify_lake(last)
        if "log" not in self.features:
            self.verify_changelog(at_start, after_operation)
        else:
            self.verify_ages(last)
        self.verify_views()
        self.counts["settled states"] += 1

    def verify_ages(self, last: list[Timeline]) -> None:
        """A read from the end of an earlier round gets the rows of the later ones."""
        for age in self.ages:
            rows = self.servers.db.table(self.name, start=EPOCH.replace(tzinfo=datetime.UTC) + datetime.timedelta(milliseconds=age.ms))
            require(f"a read from {age}", readers.rows_of(rows.to_arrow()), last, age.is_before)
            self.counts["reads by time"] += 1
        self.ages.append(Age(int(1000 * time.time()) + 1, self.seq))
        self.until("the next row would be newer", lambda: 1000 * time.time() > self.ages[-1].ms)

    def verify_views(self) -> None:
        """The table has just been compared with the model. Its views are created once, and live through the operations."""
        db = self.servers.db
        for kind, text in VIEWS.items():
            name, query = f"{self.database}.{kind}", text.format(self.name)
            if name not in self.views:
                db.views.create(name, query)
                self.views.add(name)
            try:
                db.views.wait(name)
            except tidemark.ViewStoppedError as error:
                assert "tidemark view rebuild" in str(error), error
                db.views.rebuild(name)
                self.counts["rebuilt views"] += 1
            expected = db.sql(query).to_arrow_table()
            got = db.table(name).to_arrow().select(expected.column_names)
            assert Counter(map(str, got.to_pylist())) == Counter(map(str, expected.to_pylist())), f"the view {name} differs from its query"
            self.counts["views"] += 1

    def delete_views(self) -> None:
        """They would keep the table from being renamed."""
        while self.views:
            self.request("drop_table", name=self.views.pop())

    def verify_lake(self, last: list[Timeline]) -> None:
        self.servers.action("sync_table", name=self.name)
        hidden = [table for table in self.servers.catalog(f"{self.database}/tables")["identifiers"] if "__" in table["name"]]
        assert not hidden, f"the Iceberg catalog lists {hidden}"
        *older, current = self.snapshot_ids()
        new = [id for id in older if id not in self.snapshots]
        self.snapshots |= dict.fromkeys(new, self.past + self.timelines) | {current: last}
        # If the lake is new, so is its first snapshot, which is the likeliest to be incomplete.
        traveled = older[:1] if new == older else [self.rng.choice(older)]
        with self.servers.duckdb.cursor() as cursor:
            require("Iceberg", readers.iceberg(cursor, self.name, EVERYTHING), last)
            for id in traveled:
                require(f"snapshot {older.index(id) + 1} of {len(older) + 1}", readers.iceberg(cursor, self.name, EVERYTHING, id), self.snapshots[id])
                self.counts["earlier snapshots"] += 1

    def verify_changelog(self, at_start: State, after_operation: State) -> None:
        """The consumer has every change of this round. If a purge has trimmed some, it has every change after the operation."""
        changelog, timeline = self.changelog, self.timelines[-1]
        missed: list[int] = []

        def has_all() -> bool:
            has_caught_up = changelog.catch_up()
            before, now = after_operation if changelog.found_gap else at_start, timeline.states[-1]
            changed = [id for id in before.keys() | now.keys() if before.get(id) != now.get(id)]
            changed += [id for id in range(UNTOUCHED) if id not in now]  # which only a rebuild leaves out
            missed[:] = [id for id in changed if (changelog.copy.get(id) or {}).get("seq") != now.get(id, {}).get("seq")]
            return has_caught_up and not missed

        self.until("the changelog's consumer has the changes of these ids", has_all, missed)
        assert changelog.may_find_gap or not changelog.found_gap, "the consumer's offset was out of range"
        changelog.found_gap = changelog.may_find_gap = False
        history = self.earlier + self.past + self.timelines
        states = [state for each in history if each.rule != "log" for state in each.states]
        # The rows that a log has when it gets a key replace each other in the changelog.
        logged: dict[int, Row] = next((each.states[-1] for each in reversed(history) if each.rule == "log"), {})
        dropped = {name for name, kind in self.types.items() if kind is None}  # which the topic leaves out of earlier changes too
        for row in changelog.events:
            versions = [logged.get(row["seq"], {}), *(state.get(row["id"], {}) for state in states)]
            is_known = any(row.items() <= version.items() and version.keys() - row.keys() <= dropped for version in versions)
            assert is_known, f"the changelog has {row}, which the table never had"
        self.counts["changelog events"] += len(changelog.events)
        changelog.events.clear()
