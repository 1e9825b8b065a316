"""A real PostgreSQL, a Tidemark server, and a comparison of their tables through psycopg.

$TIDEMARK is the program. $POSTGRESQL is the prefix of an installation from conda-forge; without it, Debian's is used.
"""

import atexit
import functools
import os
import shutil
import signal
import socket
import subprocess
import tempfile
import threading
import time
import unittest
import urllib.request
import uuid
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from decimal import Decimal
from pathlib import Path
from typing import Any

import psycopg
import pyarrow as pa
import tidemark
from psycopg import sql

TIMEOUT = float(os.environ.get("CAPTURE_TIMEOUT", "300"))
PROGRAM = os.environ["TIDEMARK"]
OWNER = "nobody" if os.geteuid() == 0 else None  # PostgreSQL refuses to run as root
# About 6 kB that do not compress, so PostgreSQL stores them outside the row.
LARGE = "(select string_agg(md5(random()::text), '') from generate_series(1, 200))"
ADDED = {"tableoid", "_row_hash", "_row_number"}  # the columns that a capture may add for its key

shared = ExitStack()
atexit.register(shared.close)


def until(what: str, holds: Callable[[], Any]) -> None:
    deadline = time.monotonic() + TIMEOUT
    while not holds():
        assert time.monotonic() < deadline, f"still waiting until {what}"
        time.sleep(0.02)


def hold_port(stack: ExitStack) -> int:
    """The port stays bound, so that no other program gets it while its server restarts."""
    held = stack.enter_context(socket.socket())
    held.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    held.bind(("127.0.0.1", 0))
    return int(held.getsockname()[1])


def scratch(stack: ExitStack) -> Path:
    directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="capture-", ignore_cleanup_errors=True)))
    if OWNER:
        shutil.chown(directory, OWNER)
    return directory


@functools.cache
def programs(prefix: str = os.environ.get("POSTGRESQL", "")) -> Path:
    if not prefix:
        return max(Path("/usr/lib/postgresql").glob("*/bin/postgres")).parent
    if not OWNER:
        return Path(prefix) / "bin"
    clone = scratch(shared) / "postgresql"  # another user may not reach the cache
    subprocess.run(["micromamba", "create", "-qy", "--offline", "--clone", prefix, "-p", clone], check=True)
    return clone / "bin"


def as_owner(*command: Any) -> None:
    subprocess.run(command, check=True, user=OWNER, cwd="/", stdout=subprocess.DEVNULL)


class PostgresClient:
    port: int
    programs: Path

    def connect(self, database: str = "postgres") -> psycopg.Connection[Any]:
        options = "-c timezone=UTC -c datestyle=ISO -c intervalstyle=postgres -c extra_float_digits=3 -c bytea_output=hex"
        return psycopg.connect(
            host="127.0.0.1", port=self.port, user="postgres", dbname=database, autocommit=True, options=options,
            client_encoding="UTF8", prepare_threshold=None,
        )

    def sql(self, text: str, database: str = "postgres") -> list[tuple[Any, ...]]:
        with self.connect(database) as connection:
            cursor = connection.execute(text.encode())
            return cursor.fetchall() if cursor.description else []

    def url(self, database: str, user: str = "postgres") -> str:
        return f"postgres://{user}@127.0.0.1:{self.port}/{database}"

    def client(self, program: str, *args: Any) -> list[str]:
        return [str(self.programs / program), "-h", "127.0.0.1", "-p", str(self.port), "-U", "postgres", *map(str, args)]


class Postgres(PostgresClient):
    """A server whose superuser needs no password. The role "reader" does."""

    def __init__(self, stack: ExitStack, *settings: str, make: Callable[[Path], None] | None = None, installation: Path | None = None) -> None:
        self.programs = installation or programs()
        self.directory = scratch(stack)
        self.data = self.directory / "data"
        self.port = hold_port(stack)
        self.settings = list(settings)
        self.process: subprocess.Popen[bytes] | None = None
        (make or self.initialize)(self.data)
        stack.callback(self.stop, signal.SIGQUIT)
        self.start()

    def initialize(self, data: Path) -> None:
        as_owner(self.programs / "initdb", "-D", data, "-U", "postgres", "-E", "UTF8", "--no-locale", "--no-sync", "-A", "trust")
        rules = data / "pg_hba.conf"
        rules.write_text("host all reader 127.0.0.1/32 scram-sha-256\n" + rules.read_text())

    def start(self) -> None:
        settings = ["wal_level=logical", "fsync=off", "listen_addresses=127.0.0.1", "unix_socket_directories=", "shared_buffers=32MB", *self.settings]
        command = [str(self.programs / "postgres"), "-D", str(self.data), "-p", str(self.port), *(f"--{s}" for s in settings)]
        with open(self.directory / "log", "ab") as log:
            self.process = subprocess.Popen(command, user=OWNER, cwd="/", stdout=log, stderr=log)
        until("PostgreSQL starts", self.answers)

    def answers(self) -> bool:
        assert self.process is not None
        assert self.process.poll() is None, (self.directory / "log").read_text()
        with suppress(psycopg.OperationalError), self.connect():
            return True
        return False

    def stop(self, how: int = signal.SIGINT) -> None:
        """SIGINT is a clean shutdown. After SIGQUIT the next start recovers as from a crash."""
        if self.process:
            self.process.send_signal(how)
            self.process.wait(TIMEOUT)
            self.process = None

    def standby(self, stack: ExitStack, *settings: str) -> "Postgres":
        return Postgres(stack, *settings, make=lambda data: as_owner(*self.client("pg_basebackup", "-D", data, "-R", "-c", "fast", "--no-sync")))

    def version(self) -> int:
        return int(self.sql("show server_version_num")[0][0]) // 10000

    def switch_over(self, standby: "Postgres") -> None:
        """Promotes the standby once it has everything, and follows it."""
        until("the standby streams", lambda: standby.sql("select 1 from pg_stat_wal_receiver where status = 'streaming'"))
        self.stop()
        standby.sql("select pg_promote()")
        as_owner("touch", self.data / "standby.signal")
        with open(self.data / "postgresql.auto.conf", "a") as settings:
            settings.write(f"primary_conninfo = 'host=127.0.0.1 port={standby.port} user=postgres dbname=postgres'\n")
        self.start()


def url_of(database: str, *servers: Postgres) -> str:
    return f"postgres://postgres@{','.join(f'127.0.0.1:{pg.port}' for pg in servers)}/{database}"


class TidemarkClient:
    kafka: str
    http: str
    flight: str

    def get(self, path: str) -> str:
        with urllib.request.urlopen(f"http://{self.http}{path}", timeout=TIMEOUT) as response:
            return str(response.read().decode())

    def run(self, *args: Any, stdin: str = "", code: int = 0) -> str:
        """Runs a command, checks its exit code, and returns all that it printed."""
        env = os.environ | {"TIDEMARK_SERVER": self.kafka, "TIDEMARK_FLIGHT": self.flight}
        done = subprocess.run(
            [PROGRAM, *map(str, args)], env=env, input=stdin, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=TIMEOUT, check=False
        )
        assert done.returncode == code, f"exit code {done.returncode}: {done.stdout}"
        return done.stdout


class Tidemark(TidemarkClient):
    def __init__(self, stack: ExitStack, *args: str) -> None:
        self.directory = scratch(stack)
        self.data = self.directory / "data"
        self.store = f"file://{self.directory}/store"
        self.kafka, self.http, self.flight = (f"127.0.0.1:{hold_port(stack)}" for _ in range(3))
        self.args = args
        self.start()
        stack.callback(self.kill)
        self.db = stack.enter_context(tidemark.connect(self.flight, stale_reads=True))  # tests look at stopped tables

    def start(self) -> None:
        listeners = ["--kafka-listen", self.kafka, "--http-listen", self.http, "--flight-listen", self.flight]
        # A capture must take no setting from its server's environment.
        env = {k: v for k, v in os.environ.items() if not k.startswith("TIDEMARK")}
        env |= {"PGPASSWORD": "opensesame", "PGOPTIONS": "-c datestyle=German", "PGSSLMODE": "require"}
        with open(self.directory / "log", "ab") as log:
            command = [PROGRAM, "serve", "--data-dir", str(self.data), "--store", self.store, *listeners, *self.args]
            self.process = subprocess.Popen(command, stdout=log, stderr=log, env=env)
        until("Tidemark starts", self.is_ready)

    def is_ready(self) -> bool:
        assert self.process.poll() is None, self.log()
        with suppress(OSError):
            self.get("/readyz")
            return True
        return False

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def log(self) -> str:
        return (self.directory / "log").read_text()


def source_rows(connection: psycopg.Connection[Any], table: str, schema: pa.Schema) -> list[str]:
    """Has psycopg convert the values, except those that Tidemark holds as PostgreSQL's text."""
    columns = []
    for field in schema:
        template = "{0}"
        if field.type == pa.string():
            template = "case when num_nulls({0}) = 0 then format('%s', {0}) end"
        elif field.type == pa.float32():
            template = "{0}::float8"
        elif pa.types.is_list(field.type) and field.type.value_type == pa.string():
            template = "{0}::text[]"
        columns.append(sql.SQL(template).format(sql.Identifier(field.name)))
    query = sql.SQL("select {} from {}").format(sql.SQL(", ").join(columns), sql.Identifier(*table.split(".", 1)))
    return sorted(map(row_text, connection.execute(query)))


def row_text(row: Sequence[Any]) -> str:
    """Texts compare NaN and -0.0 exactly, and times whatever class their zone has."""

    def text(value: Any) -> str:
        if isinstance(value, list):
            return f"[{row_text(value)}]"
        if isinstance(value, Decimal) and "." in f"{value:f}":  # a column's scale may be larger than that of its values
            return f"{value:f}".rstrip("0").rstrip(".")
        if isinstance(value, Decimal):
            return f"{value:f}"
        return value.isoformat() if hasattr(value, "isoformat") else repr(value)

    return ", ".join(map(text, row))


def assert_equal(connection: psycopg.Connection[Any], table: str, stored: pa.Table, left_out: Sequence[str] = ()) -> None:
    quoted = sql.Identifier(*table.split(".", 1)).as_string()
    names = connection.execute("select attname from pg_attribute where attrelid = %s::regclass and attnum > 0 and not attisdropped", [quoted])
    wanted = {name for (name,) in names} - set(left_out)
    assert set(stored.column_names) - ADDED == wanted, f"{table} has the columns {wanted}, not {stored.column_names}"
    stored = stored.select([name for name in stored.column_names if not name.startswith("_row_")])
    theirs = source_rows(connection, table, stored.schema)
    ours = sorted(map(row_text, zip(*(column.to_pylist() for column in stored.columns), strict=True)))
    if ours != theirs:
        missing, extra = (sorted(row[:300] for row in set(a) - set(b)) for a, b in ((theirs, ours), (ours, theirs)))
        raise AssertionError(f"{table}: {len(ours)} rows for {len(theirs)}; {len(missing)} missing: {missing[:3]}; {len(extra)} extra: {extra[:3]}")


def await_recovery(db: tidemark.Database, name: str) -> tidemark.Capture:
    """Waits like db.captures.wait, but also through the failures that an outage leaves for a while."""
    deadline = time.monotonic() + TIMEOUT
    while True:
        try:
            return db.captures.wait(name, timeout=TIMEOUT)
        except tidemark.Error as error:
            if time.monotonic() > deadline or "is stopped" in str(error):
                raise
            time.sleep(0.1)


@contextmanager
def repeating(*steps: Callable[[], Any]) -> Iterator[None]:
    """Calls each step over and over, in a thread of its own."""
    is_done = threading.Event()
    errors: list[Exception] = []

    def repeat(step: Callable[[], Any]) -> None:
        try:
            while not is_done.wait(0.002):
                step()
        except Exception as error:  # noqa: BLE001 - raised below
            errors.append(error)

    threads = [threading.Thread(target=repeat, args=[step]) for step in steps]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        is_done.set()
        for thread in threads:
            thread.join()
    if errors:
        raise errors[0]


@functools.cache
def shared_servers() -> tuple[Postgres, Tidemark]:
    return Postgres(shared), Tidemark(shared)


class Scene(unittest.TestCase):
    """Each test has a database and a capture of the same name."""

    pg: Postgres
    server: Tidemark

    def setUp(self) -> None:
        self.stack = self.enterContext(ExitStack())
        self.name = "c" + uuid.uuid4().hex[:8]
        self.pg, self.server = shared_servers()
        self.db = self.server.db
        self.pg.sql(f"create database {self.name}")

    def tearDown(self) -> None:
        if self.name in self.db.captures.names():
            with suppress(tidemark.CaptureStoppedError):
                self.db.captures.delete(self.name)

    def use_own_postgres(self, *settings: str) -> None:
        self.pg = Postgres(self.stack, *settings)
        self.pg.sql(f"create database {self.name}")

    def use_own_tidemark(self, *args: str) -> None:
        self.server = Tidemark(self.stack, *args)
        self.db = self.server.db

    def sql(self, text: str) -> list[tuple[Any, ...]]:
        return self.pg.sql(text, self.name)

    def connect(self) -> psycopg.Connection[Any]:
        return self.stack.enter_context(self.pg.connect(self.name))

    def create(self, tables: str = "public.*", **settings: Any) -> None:
        self.db.captures.create(self.name, self.pg.url(self.name), tables, wait=False, **settings)

    def capture(self, setup: str, **settings: Any) -> None:
        self.sql(setup)
        self.create(**settings)
        self.check()

    def wait(self) -> tidemark.Capture:
        return await_recovery(self.db, self.name)

    def check(self) -> None:
        """Waits for the capture, and compares all its tables."""
        tables = [t for t in self.wait().tables.values() if t.state not in ("removed", "skipped")]
        self.assertTrue(tables)
        with self.pg.connect(self.name) as connection:
            for t in tables:
                stored = self.db.table(t.name).to_arrow()
                if "_deleted_at" in stored.column_names:
                    stored = stored.filter(stored["_deleted_at"].is_null()).drop_columns("_deleted_at")
                assert_equal(connection, t.source, stored, t.left_out)

    def step(self, *statements: str) -> None:
        """Runs each text as a transaction, and then checks."""
        for text in statements:
            self.sql(text)
        self.check()

    def rows(self, table: str) -> pa.Table:
        return self.db.table(f"{self.name}.{table}").to_arrow()

    def changes(self, table: str) -> pa.Table:
        return self.db.table(f"{self.name}.{table}", changes=True).to_arrow()

    def state(self, table: str) -> tidemark.CapturedTable:
        return self.db.captures.describe(self.name).tables[f"{self.name}.{table}"]

    def stopped(self) -> str:
        with self.assertRaisesRegex(tidemark.CaptureStoppedError, "is stopped") as caught:
            self.wait()
        return str(caught.exception)

    def pages_read(self, table: str) -> int:
        """Counts what the source has fetched from a table's pages. A connection reports that when it ends."""
        until("the readers have left", lambda: len(self.sql("select 1 from pg_stat_activity where application_name = 'tidemark' and datname = current_database()")) <= 3)
        return int(self.sql(f"select heap_blks_read + heap_blks_hit from pg_statio_user_tables where relname = '{table}'")[0][0])

    def repairs(self, table: str) -> int:
        """Counts the finished copies and repairs."""
        lines = self.server.log().splitlines()
        return sum("was compared with its source" in line and f"{self.name}.{table} " in line for line in lines)

    @contextmanager
    def paused(self) -> Iterator[None]:
        """The capture finds what happens meanwhile in the catalog before it does in the stream."""
        self.db.captures.pause(self.name)
        until("the slot is free", lambda: not self.sql("select 1 from pg_replication_slots where active and database = current_database()"))
        yield
        self.db.captures.resume(self.name)
