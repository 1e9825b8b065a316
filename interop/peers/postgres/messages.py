"""Sends the same messages of PostgreSQL's protocol to two servers, for postgres/beside.py."""

import socket
import struct
from contextlib import closing


def message(kind: str, *parts: str | bytes) -> bytes:
    body = b"".join(part.encode() + b"\0" if isinstance(part, str) else part for part in parts)
    return kind.encode() + struct.pack("!I", len(body) + 4) + body


def query(*texts: str) -> bytes:
    return b"".join(message("Q", text) for text in texts)


def parse(text: str, name: str = "") -> bytes:
    return message("P", name, text, b"\0\0")


def bind(statement: str = "", portal: str = "") -> bytes:
    return message("B", portal, statement, bytes(6))


def execute(portal: str = "", rows: int = 0) -> bytes:
    return message("E", portal, struct.pack("!I", rows))


def run(*texts: str) -> bytes:
    return b"".join(parse(text) + bind() + execute() for text in texts)


def describe(kind: bytes, name: str = "") -> bytes:
    return message("D", kind, name)


def close(kind: bytes, name: str = "") -> bytes:
    return message("C", kind, name)


SYNC = message("S")
ROWS = "select n from flow"  # which has 1, 2 and 3
SET, SHOW, WRONG = "set application_name = 'changed'", "show application_name", "close absent"
CURSOR = f"declare c cursor for {ROWS}"
HELD = f"declare c cursor with hold for {ROWS}"

FLOWS = {
    "empty statements": [query("", ";", "-- x"), parse(""), describe(b"S"), bind(), describe(b"P"), execute(), SYNC],
    "tags": [
        query("show timezone", "start transaction", "savepoint s", "release s", "end", "begin", "abort", "reset all", "unlisten *"),
        query("discard all", "discard plans", "discard temp", "deallocate all", "close all", "copy flow to stdout"),
        query(f"begin; {CURSOR}; move 1 in c; fetch 5 from c; close c; commit"),
    ],
    "Npgsql's pool resets a session and keeps its statements": [
        parse(SHOW, "s"),
        SYNC,
        query(SET, "set session authorization default; reset all; close all; unlisten *; discard sequences; discard temp"),
        query("set role to default", "reset session authorization", SHOW, "deallocate s"),
    ],
    "a named statement leaves the unnamed one": [parse(ROWS), parse(SHOW, "s"), SYNC, bind(), execute(), SYNC],
    "a query ends the unnamed statement": [parse(ROWS), SYNC, query(SHOW), bind(), SYNC],
    "a failed parse ends the unnamed statement": [parse(ROWS), SYNC, parse("select 1; select 2"), SYNC, bind(), SYNC],
    "names are unique": [parse(ROWS, "s"), parse(ROWS, "s"), SYNC, bind("s", "p"), bind("s", "p"), SYNC],
    "a statement outlasts a rollback": [query("begin"), parse(ROWS, "s"), SYNC, query("rollback"), bind("s"), execute(), SYNC],
    "a portal outlasts its statement": [parse(ROWS, "s"), bind("s", "p"), close(b"S", "s"), execute("p"), bind("s"), SYNC],
    "closing and describing what is absent": [close(b"S", "s"), close(b"P", "p"), describe(b"S", "s"), SYNC, describe(b"P", "p"), SYNC],
    "unknown kinds of objects": [close(b"X"), SYNC, parse(ROWS), bind(), describe(b"X"), SYNC],
    "a portal ends at Sync": [parse(ROWS), bind("", "p"), execute("p", 1), SYNC, execute("p"), SYNC],
    "a portal ends with its block": [query("begin"), parse(ROWS), bind("", "p"), SYNC, query("fetch p", "commit"), execute("p"), SYNC],
    "a limit of as many rows as are left": [parse(ROWS), bind(), execute("", 1), execute("", 2), execute("", 2), execute(), SYNC],
    "a command runs once": [run(SET), execute(), SYNC, query(SHOW)],
    "an error skips to Sync": [run(WRONG, SET), query(SET), message("H"), SYNC, SYNC, query(SHOW)],
    "an error rolls back a query": [query(f"{SET}; {WRONG}", SHOW, f"{SET}; commit; {WRONG}", SHOW)],
    "an error rolls back a batch": [run(SET, WRONG), SYNC, query(SHOW), run(SET, "rollback", SHOW), SYNC],
    "begin takes in earlier statements": [query(f"{SET}; begin", "rollback", SHOW), run(SET, "begin"), SYNC, query("rollback", SHOW)],
    "a query of several statements is a block": [
        query(f"set local application_name = 'x'; {SHOW}", SHOW, f"{CURSOR}; fetch c", "fetch c"),
        query(f"{SHOW}; savepoint s", f"{SHOW}; discard all"),
    ],
    "a batch is no block": [run("set local application_name = 'x'", SHOW), SYNC, query(SHOW), run(SHOW, CURSOR), SYNC],
    "a rollback closes its cursors": [
        query("begin", HELD, "rollback", "fetch c", f"{HELD}; {WRONG}", "fetch c"),
        query("begin", "savepoint s", CURSOR, "rollback to s", "fetch c", "rollback"),
        query(HELD, "begin", "rollback", "fetch c"),
    ],
    "a failed block": [query("begin", WRONG, SHOW, ""), parse(SHOW), SYNC, run("commit", SHOW), SYNC],
    "misplaced commands": [query("commit", "rollback", "begin", "begin", "commit", "set transaction read only", "commit and chain")],
    "chained blocks": [query("begin read only", "commit and chain", "show transaction_read_only", "rollback and no chain")],
    "read-only transactions": [query("set transaction read only; drop table flow")],
    "missing parameters": [parse("select n from flow where n = $1"), describe(b"S"), bind(), SYNC],
    "stray data of COPY": [message("d", b"x"), message("c"), query(SHOW)],
    "dropping tables": [query("drop table absent", "drop table if exists absent", "drop table flow, absent", "drop table", ROWS)],
}


def answers(port: int, database: str, messages: list[bytes], version: int = 3 << 16, *options: str) -> list[str]:
    """Returns what a new session is sent after its start, or else up to its first error. Wording and OIDs of tables are left out."""
    start = message("", struct.pack("!I", version), "user", "postgres", "database", database, *options, "")
    found = []
    has_started = False
    with closing(socket.create_connection(("127.0.0.1", port), 60)) as connection, connection.makefile("rb") as replies:
        connection.sendall(start + b"".join(messages) + message("X"))
        while header := replies.read(5):
            kind, body = chr(header[0]), replies.read(int.from_bytes(header[1:]) - 4)
            if kind in "EN":
                body = b" ".join(field for field in body.split(b"\0") if field[:1] in (b"V", b"C"))
            elif kind == "T":
                name, _, rest = body.partition(b"\0\1")[2].partition(b"\0")
                body = name + rest[6:]
            if has_started or kind in "vE":
                found.append(f"{kind} {body!r}")
            has_started = has_started or kind == "Z"
    return found
