"""Answers the server's SQL statements as `Database.sql` does. Package sqlpool of the server describes the messages."""

import base64
import json
import os
import queue
import struct
import sys
import threading
import warnings
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Any, BinaryIO

import duckdb
import pyarrow as pa
from pyarrow import flight

from tidemark._client.connection import Connection, encode
from tidemark._client.warnings import ResultWarning
from tidemark._engine.engine import Engine
from tidemark._engine.lake.lakes import Lakes
from tidemark._engine.library import OLDEST_DUCKDB
from tidemark._engine.syntax.parser import serialize_both
from tidemark._engine.syntax.statement import Statement
from tidemark._engine.tables import Tables
from tidemark._server.postgres.dialect import needs_objects
from tidemark._server.postgres.known import KnownTables
from tidemark._server.postgres.query import PostgresQuery

from .catalog import WorkerCatalog
from .engines import Engines, WorkerEngine, plain_tables, query_of_write
from .failures import failure_of
from .kept import MAX_ROWS
from .query import Query
from .repeatable import is_repeatable

_RETRY_SECONDS = 20.0
_SHARING_SECONDS = 120.0  # without a statement, after which the memory of the shared database is freed
_INTERPRETER_BYTES = 128 << 20
_KEPT_SHARE = 32  # the part of a worker's memory that copies of tables may take, and files of lakes as much again
_OLDEST = ((duckdb, OLDEST_DUCKDB), (pa, 21))


class _NodeConnection(Connection):
    """The worker's only socket. Its node forwards what other nodes hold, and knows whose statement is running."""

    may_write_files = False

    def __init__(self, socket: str) -> None:
        super().__init__("grpc+unix", [socket], {}, None, _RETRY_SECONDS)
        never = 2**31 - 1
        self._client = flight.FlightClient(self.uri, generic_options=[("grpc.client_idle_timeout_ms", never)])
        with suppress(flight.FlightUnauthorizedError):  # the call only opens the socket
            self._client.list_actions()

    def client(self, address: str) -> flight.FlightClient:
        return self._client

    def read(self, ticket: flight.Ticket, preferred: Sequence[str] = ()) -> flight.FlightStreamReader:
        """Reads in a cluster get no clients of their own, since the sandbox forbids their sockets."""
        options = self.options(timeout=None)
        return self.on_any_node(lambda client: client.do_get(ticket, options))

    def probe(self, address: str) -> None:
        """Every address leads to the same node."""


class Worker:
    def __init__(self, socket: str, memory: int, replies: BinaryIO) -> None:
        for module, oldest in _OLDEST:
            if int(module.__version__.partition(".")[0]) < oldest:
                sys.exit(f"it has {module.__name__} {module.__version__}, and version {oldest} or later is needed")
        connection = _NodeConnection(socket)
        self._catalog = WorkerCatalog(connection)
        self._lakes = Lakes(connection, memory // _KEPT_SHARE)
        self._memory = memory
        self._replies = replies
        self._known = KnownTables(connection)
        self._view_engine: WorkerEngine | None = None
        self._warnings: queue.SimpleQueue[str] = queue.SimpleQueue()  # DuckDB's threads add some too

    def serve(self, sandbox: dict[str, bool]) -> None:
        warnings.showwarning = self._keep_warning
        requests: queue.SimpleQueue[bytes] = queue.SimpleQueue()
        threading.Thread(target=_read_requests, args=[requests], daemon=True).start()
        engines = Engines(self._new_engine)
        self._send(b"R", json.dumps(sandbox).encode())
        while True:
            try:
                line = requests.get(timeout=_SHARING_SECONDS)
            except queue.Empty:
                engines.discard()
                line = requests.get()
            request = json.loads(line)
            self._catalog.begin_request()
            if "view" in request:
                self._answer_view(request["view"])
            else:
                self._answer_statement(engines, request)

    def _answer_statement(self, engines: Engines, request: dict[str, Any]) -> None:
        has_failed = False
        try:
            has_catalog = bool(request.get("postgres")) and needs_objects(Statement(request["query"]))
            plain = self._plain_tables(request, engines.attached(), has_catalog)
            engine = engines.take(plain)
            engine.has_catalog = has_catalog
            engine.kept.may_copy = self._catalog.found is not None and not request.get("describe")
            self._answer(engine, request)
            self._send(b"D", b"")
        except Exception as error:  # noqa: BLE001
            has_failed = True
            self._send(b"E", json.dumps(failure_of(error)).encode())
        self._lakes.cache.end_plans(keeps_files=not has_failed)  # a file may have been damaged
        engines.finish(has_failed)

    def _plain_tables(self, request: dict[str, Any], attached: list[str], has_catalog: bool) -> Tables | None:
        """Returns the tables of a request if it leaves its database as it is, apart from their views and copies."""
        session = request.get("postgres")
        text = request["query"]
        lacks_types = not all(each["type"] for each in session["parameters"]) if session else "?" in text or "$" in text
        infers_types = request.get("describe") and lacks_types  # for which tables replace the views
        if infers_types:
            return None
        of_write = query_of_write(text)
        if session and of_write is None:
            serialize_both(text)  # PostgresQuery needs the verbose form
        plain = plain_tables(of_write or text, lambda names: self._catalog.find_tables(names, attached, MAX_ROWS), has_catalog)
        # A write must not read a state from before its start, and no fingerprint covers the catalog.
        if of_write is None and not has_catalog:
            self._catalog.found = plain
        return plain

    def _new_engine(self, **settings: str) -> WorkerEngine:
        engine = WorkerEngine(self._catalog, self._lakes, kept_bytes=self._memory // _KEPT_SHARE)
        cursor = engine.cursor()
        for name, value in {
            "memory_limit": f"'{(self._memory - _INTERPRETER_BYTES) * 3 // 4} bytes'",
            "temp_directory": "''",
            "TimeZone": "'UTC'",
            **settings,
            "autoinstall_known_extensions": "false",
            "autoload_known_extensions": "false",
            "allow_persistent_secrets": "false",
            "allowed_directories": "['tidemark://']",
            "enable_external_access": "false",
        }.items():
            cursor.execute(f"SET GLOBAL {name} = {value}")
        return engine

    def _answer(self, engine: Engine, request: dict[str, Any]) -> None:
        session = request.get("postgres")
        values = _decoded(request.get("parameters"))
        query = PostgresQuery(engine, request["query"], session, self._known) if session else Query(engine, request["query"], values=values)
        if query.write is not None and not request.get("may_write"):
            returning = query.returning(values) if request.get("describe") else {}
            self._send(b"W", encode({"command": query.write.command} | returning))
        elif request.get("describe"):
            self._send(b"S", query.schema(values).serialize())
        elif query.write is not None:
            notes = query.returning(values)
            if "batch" in request:
                notes["reads_table"] = query.join_batch(_decoded(request["batch"].get("rows")))
            write, rows = query.run_write(values)
            self._send(b"W", encode(write | notes))
            self._send_rows(*rows)
        else:
            self._send_rows(*query.run(values))
        if request.get("describe") and values is None:
            self._send(b"P", query.parameters().serialize())
        found = self._catalog.found
        if found and found.asked and found.fingerprint:
            texts = [query.text, *(view.document["query"] for view in found.views.values())]
            if all(is_repeatable(Statement(text)) for text in texts):
                self._send(b"C", encode({"names": sorted(found.asked), "fingerprint": found.fingerprint}))

    def _answer_view(self, task: dict[str, Any]) -> None:
        """The tasks of views share a database, since their rows are in temporary tables that go with the cursor.

        It has one thread, because more only add CPU time to small rounds, and would let a large one slow queries.
        """
        engine, self._view_engine = self._view_engine, None
        if engine is None:
            engine = self._new_engine(threads="1")
            engine.lock(is_shared=False)
        try:
            from tidemark._server.views.task import answer  # most workers never need it

            document, rows = answer(engine.cursor(), self._catalog, task)
            self._send(b"W", encode(document))
            self._send_rows(*rows)
            engine.end_statement()
            self._send(b"D", b"")
            self._view_engine = engine
        except Exception as error:  # noqa: BLE001
            failure = failure_of(error)
            if task["op"] != "plan":  # the quoted line would be of a statement that the user has not written
                failure["message"] = failure["message"].partition("\n\nLINE ")[0]
            self._send(b"E", json.dumps(failure).encode())
            engine.close()

    def _send_rows(self, schema: pa.Schema, batches: Iterator[pa.RecordBatch]) -> None:
        self._send(b"S", schema.serialize())
        for batch in batches:
            self._send(b"B", batch.serialize())

    def _keep_warning(self, message: Warning | str, category: type[Warning], *_: Any, **__: Any) -> None:
        if category is ResultWarning:
            self._warnings.put(str(message))

    def _send(self, kind: bytes, payload: Any) -> None:
        while not self._warnings.empty():
            self._write(b"N", self._warnings.get().encode(errors="replace"))
        self._write(kind, payload)

    def _write(self, kind: bytes, payload: Any) -> None:
        self._replies.write(kind + struct.pack("<Q", len(payload)))
        self._replies.write(payload)
        self._replies.flush()


def _decoded(stream: str | None) -> pa.Table | None:
    return pa.ipc.open_stream(base64.b64decode(stream)).read_all() if stream else None


def _read_requests(requests: queue.SimpleQueue[bytes]) -> None:
    """Ends the process when the server has gone, also during a statement."""
    for line in sys.stdin.buffer:
        requests.put(line)
    os._exit(0)
