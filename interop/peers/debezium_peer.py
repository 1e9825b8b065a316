"""Changes a real PostgreSQL at random while Debezium captures it, and compares the ingested tables with the source.

Usage: debezium_peer.py TIDEMARK KAFKA FLIGHT CACHE
"""

import datetime as dt
import json
import os
import random
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from decimal import Decimal
from pathlib import Path
from typing import Any

from pyarrow import flight

TIDEMARK, KAFKA, FLIGHT, CACHE = sys.argv[1], sys.argv[2], sys.argv[3], Path(sys.argv[4])
PATIENCE = 600
Row = dict[str, Any]
rng = random.Random(1)

# Each column has its type, a random literal, and how to read PostgreSQL's JSON as the table's value.
COLUMNS: dict[str, tuple[str, Callable[[], str], Callable[[Any], Any]]] = {
    "name": ("text", lambda: f"'naïve {rng.random()}'", str),
    "small": ("smallint", lambda: str(rng.randint(-32768, 32767)), int),
    "ratio": ("double precision", lambda: str(rng.random()), float),
    "flag": ("boolean", lambda: rng.choice(["true", "false"]), bool),
    "price": ("numeric(12, 2)", lambda: f"{rng.uniform(-1e9, 1e9):.2f}", Decimal),
    "amount": ("numeric", lambda: f"{rng.uniform(-9, 9):.{rng.randint(1, 9)}f}", lambda v: format(Decimal(v).normalize(), "f")),  # Debezium drops trailing zeros
    "day": ("date", lambda: f"date '1950-01-01' + {rng.randint(0, 40000)}", dt.date.fromisoformat),
    "clock": ("time", lambda: f"time '00:00' + interval '{rng.uniform(0, 86399):.6f} s'", dt.time.fromisoformat),
    "wall": ("timestamp", lambda: f"timestamp '1960-01-01' + interval '{rng.uniform(0, 2e9):.6f} s'", dt.datetime.fromisoformat),
    "instant": ("timestamptz", lambda: f"to_timestamp({rng.uniform(-1e8, 2e9):.6f})", dt.datetime.fromisoformat),
    "tags": ("text[]", lambda: f"array['a', '{rng.random()}']", list),
    "body": ("text", lambda: f"repeat('{rng.random()}', 400)", str),  # stored out of line, so that updates leave it out
    "blob": ("bytea", lambda: f"decode(repeat('{rng.getrandbits(32):08x}', 2000), 'hex')", lambda v: bytes.fromhex(v[2:])),
}
# Without schemas, nothing says what a number or a base64 text stands for.
DECLARED = "id int32, ratio float64, price decimal(12, 2), day date, clock time, wall timestamp, instant timestamp(us, UTC), blob binary"


def tidemark(*args: str) -> str:
    env = os.environ | {"TIDEMARK_SERVER": KAFKA, "TIDEMARK_FLIGHT": FLIGHT}
    return subprocess.run([TIDEMARK, *args], env=env, check=True, stdout=subprocess.PIPE, text=True, timeout=PATIENCE).stdout


def until(what: str, holds: Callable[[], bool]) -> None:
    deadline = time.monotonic() + PATIENCE
    while not holds():
        assert time.monotonic() < deadline, what
        time.sleep(0.5)


def run_until_exit(stack: ExitStack, command: list[Any], **options: Any) -> subprocess.Popen[bytes]:
    process = subprocess.Popen(command, **options)
    stack.callback(process.wait)
    stack.callback(process.send_signal, 3 if "user" in options else 9)  # PostgreSQL ends its children on SIGQUIT
    return process


class Postgres:
    def __init__(self, stack: ExitStack, directory: Path) -> None:
        self.bin, data, user = CACHE / "postgresql" / "bin", directory / "data", None
        data.mkdir(mode=0o700)
        if os.geteuid() == 0:  # PostgreSQL refuses to run as root, and another user may not reach the cache
            user = "nobody"
            directory.chmod(0o755)
            shutil.chown(data, user)
            subprocess.run(["micromamba", "create", "-qy", "--offline", "--clone", self.bin.parent, "-p", directory / "postgresql"], check=True)
            self.bin = directory / "postgresql" / "bin"
        # The port stays bound until the server has it too, so that no other program gets it.
        held = stack.enter_context(socket.socket())
        held.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        held.bind(("127.0.0.1", 0))
        self.port = str(held.getsockname()[1])
        subprocess.run([self.bin / "initdb", "-D", data, "-U", "postgres", "-E", "UTF8", "--no-locale", "--no-sync", "-A", "trust"],
                       check=True, user=user, cwd=directory, stdout=subprocess.DEVNULL)
        settings = ["wal_level=logical", "fsync=off", "listen_addresses=127.0.0.1", "unix_socket_directories=", "log_min_messages=fatal"]
        run_until_exit(stack, [self.bin / "postgres", "-D", data, "-p", self.port, *(f"--{s}" for s in settings)], user=user, cwd=directory)
        until("PostgreSQL starts", lambda: subprocess.run([self.bin / "pg_isready", "-q", "-U", "postgres", "-h", "127.0.0.1", "-p", self.port], check=False).returncode == 0)

    def sql(self, text: str) -> str:
        command = [str(self.bin / "psql"), "-h", "127.0.0.1", "-p", self.port, "-U", "postgres", "-qAt", "-v", "ON_ERROR_STOP=1"]
        return subprocess.run(command, input=text, check=True, stdout=subprocess.PIPE, encoding="utf-8", env={"PGCLIENTENCODING": "UTF8"}).stdout

    def rows(self) -> list[Row]:
        rows = [json.loads(line, parse_float=Decimal) for line in self.sql("select row_to_json(u) from users u order by id").splitlines()]
        return [{name: value if value is None or name not in COLUMNS else COLUMNS[name][2](value) for name, value in row.items()} for row in rows]


def start_debezium(stack: ExitStack, directory: Path, port: str) -> subprocess.Popen[bytes]:
    converter = "org.apache.kafka.connect.json.JsonConverter"
    files = {"worker": {
        "bootstrap.servers": KAFKA, "listeners": "http://127.0.0.1:0", "offset.storage.file.filename": directory / "offsets",
        "plugin.path": CACHE / "debezium", "plugin.discovery": "service_load", "key.converter": converter, "value.converter": converter,
    }}
    for name, schemas in ("typed", "true"), ("bare", "false"):
        files[name] = {
            "name": name, "connector.class": "io.debezium.connector.postgresql.PostgresConnector", "plugin.name": "pgoutput",
            "database.hostname": "127.0.0.1", "database.port": port, "database.user": "postgres", "database.dbname": "postgres",
            "topic.prefix": name, "slot.name": name, "publication.name": "everything", "skipped.operations": "none",
            "key.converter": converter, "key.converter.schemas.enable": schemas, "value.converter": converter, "value.converter.schemas.enable": schemas,
        }
    for name, settings in files.items():
        (directory / name).write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    java = ["java", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", CACHE / "kafka" / "*"]
    return run_until_exit(stack, [*java, "org.apache.kafka.connect.cli.ConnectStandalone", *(directory / name for name in files)])


def literal(column: str) -> str:
    return "null" if rng.random() < 0.15 else COLUMNS[column][1]()


def insert(key: int) -> str:
    return f"insert into users (id, {', '.join(COLUMNS)}) values ({key}, {', '.join(map(literal, COLUMNS))}) on conflict do nothing;"


def changes(count: int) -> str:
    """Transactions of inserts, updates of a few columns, and deletes. Some are rolled back."""
    statements = []
    for _ in range(count):
        statements.append("begin;")
        for _ in range(rng.randint(1, 5)):
            key, columns = rng.randrange(60), rng.sample(list(COLUMNS), 2)
            update = f"update users set {', '.join(f'{c} = {literal(c)}' for c in columns)} where id = {key};"
            statements.append(rng.choices([insert(key), update, f"delete from users where id = {key};"], [3, 5, 1])[0])
        statements.append(rng.choices(["commit;", "rollback;"], [9, 1])[0])
    return "\n".join(statements)


def ingested(table: str) -> list[Row]:
    with flight.connect(f"grpc://{FLIGHT}") as client:
        info = client.get_flight_info(flight.FlightDescriptor.for_path(table))
        return sorted((row for e in info.endpoints for row in client.do_get(e.ticket).read_all().to_pylist()), key=lambda row: row["id"])


def compare(db: Postgres, debezium: subprocess.Popen[bytes], marker: int) -> None:
    """Inserts last rows, enough for each partition to get one, and compares once they have arrived."""
    markers = set(range(marker, marker + 20))
    db.sql("".join(map(insert, sorted(markers))))
    want = db.rows()
    for name in "typed", "bare":
        def arrived(name: str = name) -> bool:
            assert debezium.poll() is None, "Kafka Connect has ended"
            state = json.loads(tidemark("ingest", "describe", name, "--wait", "--output", "json"))
            assert state["errors"] == 0, state
            return state["records"] > 0 and markers <= {row["id"] for row in ingested(name)}

        until(f"the rows from {marker} arrive in {name}", arrived)
        got = ingested(name)
        assert [row["id"] for row in got] == [row["id"] for row in want], name
        for have, row in zip(got, want):
            for column, value in row.items():
                unlabelled = name == "bare" and column == "amount"  # it stays {"scale", "value"}
                assert unlabelled or have.get(column) == value, (name, row["id"], column, have.get(column), value)
    print(f"{len(want)} rows are equal", flush=True)


def main(stack: ExitStack) -> None:
    directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
    db = Postgres(stack, directory)
    db.sql(f"""create table users (id integer primary key, {', '.join(f'{name} {c[0]}' for name, c in COLUMNS.items())});
        alter table users alter body set storage external, alter blob set storage external;
        create publication everything for all tables;""" + changes(40))
    for name, partitions, flags in ("typed", "4", ["--buckets", "3"]), ("bare", "2", ["--format", "debezium", "--schema", DECLARED]):
        tidemark("topic", "create", f"{name}.public.users", "--partitions", partitions)
        tidemark("ingest", "create", name, "--topic", f"{name}.public.users", *flags)
    debezium = start_debezium(stack, directory, db.port)
    compare(db, debezium, 1000)
    db.sql(changes(300))
    compare(db, debezium, 2000)
    COLUMNS["visits"] = ("bigint", lambda: str(rng.getrandbits(62)), int)
    db.sql("alter table users add visits bigint, alter small type integer;" + changes(100))
    compare(db, debezium, 3000)
    db.sql("truncate users;" + changes(20))
    compare(db, debezium, 4000)
    # Within a transaction only the LSN orders the changes. In a backlog, the partitions are read in any order.
    for name in "typed", "bare":
        tidemark("ingest", "pause", name)
    db.sql(changes(50) + "truncate users;" + changes(50))
    db.sql("".join(["begin;", *map(insert, range(100, 120)), "truncate users;", *map(insert, range(110, 130)), "commit;"]) + changes(20))
    for name in "typed", "bare":
        tidemark("ingest", "resume", name)
    compare(db, debezium, 5000)


with ExitStack() as cleanups:
    main(cleanups)
