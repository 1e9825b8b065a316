"""Captures, which keep tables equal to those of a PostgreSQL database."""

import time
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from .connection import Connection, Document
from .errors import CaptureStoppedError, InvalidError
from .scan import names_of

_PATTERNS = {"tables", "exclude_tables", "exclude", "columns", "text", "types"}
_ALTERABLE = _PATTERNS | {"source", "password", "ca", "copy_rate"}
_SETTINGS = _ALTERABLE | {"database", "publication", "lake", "buckets", "soft_deletes", "use_existing"}
_SOURCE_SECONDS = 300.0  # for calls in which the server talks to the source


@dataclass(frozen=True)
class CapturedTable:
    """One table of a capture."""

    name: str
    source: str  # "schema.table"
    state: str  # "copying", "repairing", "following", "stopped", "skipped" or "removed"; in a CaptureCheck, "skipped" or empty
    reason: str
    read_rows: int  # by the running copy, repair or verification
    left_out: list[str]  # columns that are excluded or generated


@dataclass(frozen=True)
class Capture:
    """The state of a capture when it was asked for."""

    name: str
    source: str
    state: str  # "starting", "running", "paused" or "failing"
    reason: str
    warnings: list[str]
    slot: str
    lsn: str | None  # the commit up to which the following tables have every change
    committed: datetime | None  # its time at the source
    retained_bytes: int | None  # the WAL that the source keeps for the slot
    tables: dict[str, CapturedTable]


@dataclass(frozen=True)
class CaptureCheck:
    """What creating a capture would do."""

    tables: dict[str, CapturedTable]
    problems: list[str]  # any of them prevents the capture
    administrator_sql: list[str]  # removes problems
    warnings: list[str]
    sql: list[str]  # how the capture would change the source


@dataclass(frozen=True)
class Verification:
    """The result of comparing one table with its source."""

    rows: int
    differing: int  # rows that differ, are missing or are extra
    examples: list[str]  # the first 20 of those


class Captures:
    """The captures of a server, as Database.captures."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    def create(
        self, name: str, source: str, tables: str | Sequence[str], *, wait: bool = True, **settings: Any
    ) -> Capture:
        """Has the server copy tables from postgres://USER@HOST/DATABASE and follow them. It goes on if this call ends.

        tables has patterns such as "public.*". The settings are password, ca (a PEM file), exclude_tables, exclude,
        columns, text, types, copy_rate, database, publication, lake, buckets, soft_deletes and use_existing, as in the
        command.
        """
        body = _body(settings | {"source": source, "tables": tables}, _SETTINGS)
        created = self._connection.action_once("create_capture", _SOURCE_SECONDS, name=name, **body)
        return self.wait(name) if wait else _capture_of(created)

    def check(self, name: str, source: str, tables: str | Sequence[str], **settings: Any) -> CaptureCheck:
        """Makes the checks of create, and changes nothing."""
        body = _body(settings | {"source": source, "tables": tables}, _SETTINGS)
        plan = self._connection.action_once("check_capture", _SOURCE_SECONDS, name=name, **body)
        problems = plan.get("problems", [])
        return CaptureCheck(
            tables=_tables_of(plan["tables"]),
            problems=[problem["text"] for problem in problems],
            administrator_sql=[problem["sql"] for problem in problems if "sql" in problem],
            warnings=plan.get("warnings", []),
            sql=plan.get("sql", []),
        )

    def names(self) -> list[str]:
        return [capture["name"] for capture in self._connection.action("list_captures")["captures"]]

    def describe(self, name: str) -> Capture:
        return _capture_of(self._connection.action("describe_capture", name=name))

    def wait(self, name: str, *, timeout: float | None = None) -> Capture:
        """Returns once the tables have everything that the source committed before the call.

        Raises CaptureStoppedError if the capture fails or a table is stopped, and TimeoutError after timeout seconds.
        """
        return _capture_of(self._await(self._connection.action("sync_capture", name=name), timeout))

    def verify(
        self, name: str, tables: str | Sequence[str] = (), *, repair: bool = False, timeout: float | None = None
    ) -> dict[str, Verification]:
        """Compares every row with the source while writes go on, and mends those that differ if repair is set.

        tables has patterns of the source's tables; the default is all. It raises as wait does.
        """
        asked = self._connection.action("verify_capture", name=name, tables=names_of(tables), repair=repair)
        results = {}
        for table in self._await(asked, timeout)["captured"]:
            found = _verification_of(table, asked)
            if found and found["done"]:
                results[table["name"]] = Verification(found["rows"], found["differing"], found.get("examples", []))
        if not results:
            raise InvalidError("no table was compared; tables takes the names that they have in the source")
        return results

    def pause(self, name: str) -> None:
        """Stops a capture until it is resumed. The source keeps its WAL meanwhile."""
        self._connection.action("pause_capture", name=name)

    def resume(self, name: str, *, accept_new_source: bool = False) -> None:
        """Continues a capture, and tries its stopped tables again."""
        self._connection.action_once("resume_capture", _SOURCE_SECONDS, name=name, accept_new_source=accept_new_source)

    def alter(self, name: str, **settings: Any) -> None:
        """Replaces some of source, password, ca, tables, exclude_tables, exclude, columns, text, types and copy_rate."""
        self._connection.action_once("alter_capture", _SOURCE_SECONDS, name=name, **_body(settings, _ALTERABLE))

    def delete(self, name: str) -> None:
        """Removes a capture and its slot; the tables stay. If the slot stays too, CaptureStoppedError has the SQL."""
        left = self._connection.action_once("delete_capture", _SOURCE_SECONDS, name=name).get("left")
        if left:
            raise CaptureStoppedError(f"capture {name} is deleted, but {left[0]['text']}; run: {left[0]['sql']}")

    def _await(self, asked: Document, timeout: float | None) -> Document:
        name = asked["name"]
        began = time.monotonic()
        for capture in self._connection.poll("describe_capture", name=name):
            if capture["state"] in ("paused", "failing"):
                raise CaptureStoppedError(f"capture {name} is {capture['state']}. {capture.get('reason', '')}".strip())
            if capture["synced"] >= asked["requested"] and not any(_is_busy(t, asked) for t in capture["captured"]):
                break
            if timeout is not None and time.monotonic() - began > timeout:
                raise TimeoutError(f"capture {name} has not reached its source within {timeout} s")
        stopped = [t for t in capture["captured"] if t["state"] == "stopped"]
        if stopped:
            raise CaptureStoppedError("\n".join(f"table {t['name']} is stopped: {t['reason']}" for t in stopped))
        return capture


def _body(settings: dict[str, Any], allowed: set[str]) -> Document:
    unknown = settings.keys() - allowed
    if unknown:
        raise InvalidError(f"{min(unknown)!r} is not one of the settings {', '.join(sorted(allowed))}")
    body = {key: names_of(value) if key in _PATTERNS else value for key, value in settings.items() if value is not None}
    if "source" in body:
        body["from"] = body.pop("source")
    if body.get("ca"):
        body["ca"] = Path(settings["ca"]).read_text()
    return body


def _verification_of(table: Document, asked: Document) -> Document | None:
    found: Document | None = table.get("verification")
    return found if found and found["request"] >= asked["requested"] else None


def _is_busy(table: Document, asked: Document) -> bool:
    found = _verification_of(table, asked)
    is_verifying = table["state"] == "following" and found is not None and not found["done"]
    return is_verifying or table["state"] in ("copying", "repairing")


def _tables_of(documents: list[Document]) -> dict[str, CapturedTable]:
    return {
        t["name"]: CapturedTable(
            t["name"], t["source"], t.get("state", ""), t.get("reason", ""), t["read_rows"], t.get("left_out", [])
        )
        for t in documents
    }


def _capture_of(document: Document) -> Capture:
    committed_ms = document.get("committed_ms")
    return Capture(
        name=document["name"],
        source=document["from"],
        state=document["state"],
        reason=document.get("reason", ""),
        warnings=document.get("warnings", []),
        slot=document["slot"],
        lsn=document.get("lsn"),
        committed=datetime.fromtimestamp(committed_ms / 1000, UTC) if committed_ms else None,
        retained_bytes=document["retained_bytes"] if document["retained_bytes"] >= 0 else None,
        tables=_tables_of(document["captured"]),
    )
