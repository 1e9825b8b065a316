"""Rebuilds of tables."""

from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any

import pyarrow as pa

from .connection import Connection, Document, encode_schema
from .errors import InvalidError, RebuildStoppedError
from .options import encode_options
from .progress import Progress
from .scan import names_of

_CHANGES = {"buckets", "bucket_key", "partition_by", "primary_key", "drop", "rename", "types", "add", "where", "keep"}
_CHANGES |= {"keep_by"}
_CHECK_SECONDS = 86_400.0


@dataclass(frozen=True)
class Rebuild:
    """The state of a table's rebuild when it was asked for."""

    name: str
    state: str  # "running", "done" or "stopped"
    done: int  # rows
    total: int
    reason: str  # what a running rebuild waits for, or why one has stopped
    findings: list[str]  # the first rows that stopped it
    notes: list[str]
    old_table: str | None  # the name under which the replaced table can be read
    expires: datetime | None  # until when
    left_out: int = 0  # rows, by where and keep


@dataclass(frozen=True)
class RebuildCheck:
    """What a rebuild would do with the rows that a table has now."""

    rows: int
    bytes: int  # about the space that the new table needs
    reason: str  # empty unless the rebuild would stop
    findings: list[str]
    notes: list[str]
    left_out: int = 0  # of the rows, by where and keep


def request(name: str, changes: dict[str, Any]) -> Document:
    unknown = changes.keys() - _CHANGES
    if unknown:
        raise InvalidError(f"a rebuild cannot change {min(unknown)!r}; it takes {', '.join(sorted(_CHANGES))}")
    if changes.get("buckets") == 0:  # the server would take it for no change
        raise InvalidError("a table has at least one bucket")
    if changes.get("where") == "":  # likewise
        raise InvalidError("the condition is empty")
    body = encode_options(changes)
    for key in body.keys() & {"types", "add"}:
        body[key] = encode_schema(pa.schema(body[key]))
    return body | {"name": name, "drop": names_of(body.get("drop", ())), "rename": dict(body.get("rename", {}))}


def keeping_old(keep_old: timedelta | None) -> Document:
    if keep_old is None:
        return {}
    if not isinstance(keep_old, timedelta):
        raise TypeError(f"keep_old is a timedelta, not {keep_old!r}")
    return {"keep_old_ms": max(keep_old // timedelta(milliseconds=1), 1)}  # the server would take 0 for its default


def state_of(document: Document) -> Rebuild:
    expires_ms = document.get("expires_ms")
    return Rebuild(
        name=document["name"],
        state=document["state"],
        done=document["done"],
        total=document["total"],
        reason=document.get("reason", ""),
        findings=document.get("findings", []),
        notes=document.get("notes", []),
        old_table=document.get("old_table"),
        expires=datetime.fromtimestamp(expires_ms / 1000, UTC) if expires_ms else None,
        left_out=document.get("left_out", 0),
    )


def check(connection: Connection, request: Document) -> RebuildCheck:
    found = connection.action_once("check_rebuild", timeout=_CHECK_SECONDS, **request)
    return RebuildCheck(
        rows=found["rows"],
        bytes=found["bytes"],
        reason=found.get("reason", ""),
        findings=found.get("findings", []),
        notes=found.get("notes", []),
        left_out=found.get("left_out", 0),
    )


def wait_for(connection: Connection, document: Document, shows_progress: bool) -> Rebuild:
    """Returns once a rebuild is done, and raises if it stops."""
    progress = Progress(f"rebuilding {document['name']}", None, shows_progress)
    states = connection.poll("describe_rebuild", name=document["name"], table_id=document["table_id"])
    try:
        while document["state"] == "running":
            document = next(states)
            progress.add(document["done"] - progress.rows)
    finally:
        progress.finish()
    state = state_of(document)
    if state.state == "stopped":
        lines = [f"the rebuild of {state.name} has stopped, and left it as it was: {state.reason}", *state.findings]
        raise RebuildStoppedError("\n  ".join(lines))
    return state
