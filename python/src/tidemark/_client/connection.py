"""Flight calls to a server or cluster: logins, the choice of a node, and retries."""

import base64
import json
import math
import random
import re
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any, TypeVar

import pyarrow as pa
from pyarrow import flight

from .errors import Error, OutdatedError, UnavailableError, translated
from .warnings import warn_of
from .watchdog import Reader, Watchdog, WatchedReader

T = TypeVar("T")
Document = dict[str, Any]

_LOOPBACK = re.compile(r"(localhost|127(\.\d+){3}|\[::1\]):\d+")

# Streams have no deadline, so pings find a peer that is gone: gRPC has TCP give up on one after keepalive_timeout_ms. The answer
# to a ping may take much longer, since it waits behind the data on a slow link, and gRPC counts no other bytes in its place.
_BRIEF_BUCKETS = 64  # enough for the partitions that are usually written, and for every table whose results the server caches
_CHANNEL_OPTIONS = {
    "grpc.keepalive_time_ms": 10_000,
    "grpc.keepalive_timeout_ms": 10_000,
    "grpc.http2.ping_timeout_ms": 600_000,
    "grpc.http2.max_pings_without_data": 0,
    "grpc.initial_reconnect_backoff_ms": 100,
    # Despite its name, this is the timeout of an attempt to connect. A longer one sends its packets ever more rarely.
    "grpc.min_reconnect_backoff_ms": 10_000,
    "grpc.max_reconnect_backoff_ms": 1000,
}
# pyarrow cannot cancel most calls, so only a ping ends one that waits for a hung node. Where there is another node, the ping
# waits as long as a cluster does by default. A server accepts at most one ping a second.
_SILENCE_SECONDS = 3
_CLUSTER_PING_MS = 1100
# A ping that times out may only have waited behind a write. So the next connection to that node waits twice as long, for a while.
_MAX_SILENCE_SECONDS = 96
_SLOW_LINK_SECONDS = 600
_PROBE_SECONDS = 1.0
_UNPROBED_AFTER_SECONDS = 10  # a leader that fails its probes for so long is slow, or the cluster would have replaced it
_MAX_WITNESSES = 3
CALL_SECONDS = 120.0
# Flight hands out misaligned buffers, of which pyarrow's filters warn: https://github.com/apache/arrow/issues/32276
_ALIGNED = pa.ipc.IpcReadOptions(ensure_alignment=pa.ipc.Alignment.DataTypeSpecific)


def encode(document: Document) -> bytes:
    """Returns the JSON of a document without its fields that are None."""
    # Escapes would triple some texts, and exceed the size of a message. Only a lone surrogate needs one.
    text = json.dumps({key: value for key, value in document.items() if value is not None}, ensure_ascii=False)
    return text.encode(errors="backslashreplace")


def command(**document: Any) -> flight.FlightDescriptor:
    return flight.FlightDescriptor.for_command(encode(document))


def encode_schema(schema: pa.Schema) -> str:
    return base64.b64encode(schema.serialize()).decode()


def decode_schema(encoded: str) -> pa.Schema:
    """Gives columns the extension types, such as UUID, that they have in reads. A description only names them."""
    kept, active = b"tidemark:extension:", b"ARROW:extension:"
    serialized = base64.b64decode(encoded)
    schema = pa.ipc.read_schema(pa.py_buffer(serialized))
    if kept not in serialized:
        return schema
    fields = [
        field.with_metadata({key.replace(kept, active, 1): value for key, value in field.metadata.items()})
        if field.metadata
        else field
        for field in schema
    ]
    return pa.ipc.read_schema(pa.schema(fields, schema.metadata).serialize())


@dataclass(frozen=True)
class Description:
    """A table as the action describe_table returns it."""

    name: str
    id: int
    options: Document
    schema: pa.Schema
    schema_id: int
    placements: list[Document]
    topic_id: str
    omitted_buckets: int = 0  # those of old partitions, which placements lacks
    lineage: int = 0  # the same for all tables that rebuilds have put in each other's place
    generation: int = 0  # numbers those from 1
    predecessors: Sequence[Document] = ()  # some of those tables, the oldest first: the latest, and all whose columns were renamed
    read_warnings: Sequence[Document] = ()  # each has a message, a column if it is only for reads of that, and a refusal if they fail
    delete_warnings: Sequence[str] = ()
    hidden_columns: Sequence[str] = ()  # those of a view or a capture that SQL shows only where they are named
    quotient_columns: Sequence[str] = ()  # those of a view that are floats only because its query divides
    retyped_columns: Sequence[str] = ()  # those of an earlier release's view that a new one would give another kind of number
    unscaled_columns: Document = field(default_factory=dict)  # says of a captured decimal whether its source has no scale
    duckdb_types: Document = field(default_factory=dict)  # of the columns of a plain view, since Arrow does not tell all apart
    text_types: Document = field(default_factory=dict)  # of the text columns that have another type or a collation in PostgreSQL

    @property
    def identity(self) -> str:
        """Differs for a table or topic that was created again. A topic that is read with a schema has the same."""
        return str(self.id) if self.id else f"{self.path[1].partition('@')[0]}:{self.topic_id}"

    @property
    def has_emulated_types(self) -> bool:
        return any(kind.get("emulated") for kind in self.text_types.values())

    @property
    def path(self) -> list[str]:
        return self.name.split(".", 1)

    @property
    def primary_key(self) -> list[str]:
        return list(self.options.get("primary_key", []))

    def renames_since(self, former: Description) -> list[dict[str, str]] | None:
        """Returns how rebuilds since a former table have renamed columns, or None unless this table has replaced that."""
        is_same_lineage = former.lineage != 0 and former.lineage == self.lineage
        for i, predecessor in enumerate(self.predecessors):
            if predecessor["id"] == former.id or (is_same_lineage and predecessor.get("generation", 0) >= former.generation):
                return [later.get("renamed", {}) for later in self.predecessors[i:]]
        return None

    def may_have_replaced(self, table_id: int) -> bool:
        """Goes by an id alone. Ids rise, so those of the predecessors that are no longer listed lie within the lineage's."""
        ids = [predecessor["id"] for predecessor in self.predecessors]
        has_unlisted = self.generation - 1 > sum("generation" in predecessor for predecessor in self.predecessors)
        return table_id in ids or (has_unlisted and self.lineage <= table_id < self.id)


def refuse_outdated(table: Description) -> None:
    for each in table.read_warnings:
        if "refusal" in each:
            raise OutdatedError(each["refusal"])


class Backoff:
    """Paces the attempts of one operation, and ends them when they have failed for some time."""

    def __init__(self, seconds: float) -> None:
        self._seconds = seconds
        self.reset()

    def reset(self) -> None:
        """Records progress."""
        self._deadline: float | None = None
        self._delay = 0.01

    def wait(self, error: UnavailableError) -> None:
        """Sleeps before the next attempt, or raises the error."""
        if self._deadline is None:
            self._deadline = time.monotonic() + self._seconds
        if time.monotonic() >= self._deadline:
            raise error
        time.sleep(self._delay)
        self._delay = min(2 * self._delay, 0.5)


class Connection:
    """Safe for concurrent use."""

    may_write_files = True  # temporary ones, which a SQL worker of the server cannot

    def __init__(
        self,
        scheme: str,
        addresses: Sequence[str],
        tls: dict[str, bytes],
        authorization: Callable[[], str] | None,
        retry_seconds: float,
        compression: str | None = None,
        stale_reads: bool = False,
    ) -> None:
        self.uri = f"{scheme}://{','.join(addresses)}"
        self.retry_seconds = retry_seconds
        self.compression = compression
        self.stale_reads = stale_reads
        self._scheme = scheme
        self._tls = tls
        self._authorization = authorization
        self._lock = threading.Lock()
        self._nodes = list(addresses)  # the one that answered last comes first
        self._clients: dict[str, tuple[int | None, flight.FlightClient]] = {}  # each with its ping timeout in a cluster
        self._read_clients: dict[str, flight.FlightClient] = {}  # for the streams of a cluster
        self._slow: dict[str, tuple[int, float]] = {}  # a longer ping timeout, and until when it applies
        self._unanswered: dict[str, float] = {}  # since when a leader has failed its probes
        self._watchdog = Watchdog(self._is_down)
        self._answered: dict[str, float] = {}  # when each node last did, unless it has failed since

    def close(self) -> None:
        # A client closes its socket when its last stream is gone. Closing it under a running call is not safe.
        with self._lock:
            self._clients.clear()
            self._read_clients.clear()

    def options(self, timeout: float | None = CALL_SECONDS, compression: str = "none", quiet: bool = False) -> flight.FlightCallOptions:
        """quiet leaves it to the caller to refuse the read of an outdated table."""
        headers = [(b"authorization", self._authorization().encode())] if self._authorization else []
        headers.append((b"tidemark-accept-compression", b"zstd"))
        if self._scheme == "grpc+unix" or all(map(_LOOPBACK.fullmatch, self._nodes)):
            headers.append((b"tidemark-loopback", b"true"))
        if quiet or self.stale_reads:
            headers.append((b"tidemark-stale-reads", b"true"))
        writing = pa.ipc.IpcWriteOptions(compression=None if compression == "none" else compression)
        return flight.FlightCallOptions(timeout=timeout, headers=headers, write_options=writing, read_options=_ALIGNED)

    def _connect(self, address: str, silence_seconds: int | None) -> flight.FlightClient:
        options = dict(_CHANNEL_OPTIONS)
        if silence_seconds:
            options |= {"grpc.keepalive_time_ms": _CLUSTER_PING_MS, "grpc.http2.ping_timeout_ms": silence_seconds * 1000}
        return flight.FlightClient(f"{self._scheme}://{address}", generic_options=list(options.items()), **self._tls)

    def _silence_seconds(self, address: str) -> int | None:
        """Returns how long a node of a cluster may take to answer a ping, or None for a lone server."""
        if len(self._nodes) == 1:
            return None
        seconds, until = self._slow.get(address, (0, -math.inf))
        return seconds if time.monotonic() < until else _SILENCE_SECONDS

    def client(self, address: str) -> flight.FlightClient:
        with self._lock:
            seconds = self._silence_seconds(address)
            if address not in self._clients or self._clients[address][0] != seconds:  # running calls keep their client
                self._clients[address] = (seconds, self._connect(address, seconds))
            return self._clients[address][1]

    def probe(self, address: str) -> None:
        """Raises UnavailableError if one of several nodes is not responsive.

        A hung node accepts a connection and never completes it, for which a call would wait 10 s.
        """
        if len(self._nodes) == 1 or time.monotonic() - self._answered.get(address, -math.inf) < _SILENCE_SECONDS:
            return
        try:
            with translated():
                self.client(address).list_actions(self.options(_PROBE_SECONDS))
        except UnavailableError as error:
            raise UnavailableError(f"the node at {address} does not answer ({error}); try again") from None
        except Error:
            pass  # a refusal is an answer
        self._answered[address] = time.monotonic()

    def _answers(self, address: str) -> bool:
        try:
            self.probe(address)
        except UnavailableError:
            return False
        return True

    def _call(self, address: str, call: Callable[[str], T]) -> T:
        seconds = self._silence_seconds(address)
        try:
            with translated():
                result = call(address)
        except UnavailableError as error:
            self._answered.pop(address, None)
            if seconds and "ping timeout" in str(error):
                self._slow[address] = (min(2 * seconds, _MAX_SILENCE_SECONDS), time.monotonic() + _SLOW_LINK_SECONDS)
            raise
        self._answered[address] = time.monotonic()
        self._unanswered.pop(address, None)
        return result

    def on_node(self, address: str, call: Callable[[flight.FlightClient], T]) -> T:
        """Makes one attempt at the node that the cluster names as a leader."""
        try:
            self.probe(address)
        except UnavailableError:
            if time.monotonic() - self._unanswered.setdefault(address, time.monotonic()) < _UNPROBED_AFTER_SECONDS:
                raise
        return self._call(address, lambda address: call(self.client(address)))

    def on_any_node(self, call: Callable[[flight.FlightClient], T]) -> T:
        """Tries each responsive node once, until one is available."""
        return self._at_any_address(lambda address: call(self.client(address)))

    def read(self, ticket: flight.Ticket, preferred: Sequence[str] = ()) -> Reader:
        """Starts a DoGet without a deadline on any node.

        Not every read can be resumed, so no early ping may end one. In a cluster, it ends when the others have given up its node.
        """
        options = self.options(timeout=None)

        def start(address: str) -> Reader:
            if len(self._nodes) == 1:
                return self.client(address).do_get(ticket, options)
            with self._lock:
                if address not in self._read_clients:
                    self._read_clients[address] = self._connect(address, None)
                client = self._read_clients[address]
            return WatchedReader(lambda: client.do_get(ticket, options), self._watchdog, address)

        return self._at_any_address(start, preferred)

    def _is_down(self, address: str) -> bool:
        """Asks other nodes whether the cluster has given one up. Without an answer it has not."""
        with self._lock:
            others = [node for node in self._nodes if node != address]
        for witness in random.sample(others, min(len(others), _MAX_WITNESSES)):
            try:
                with translated():
                    results = list(self.client(witness).do_action(flight.Action("list_nodes", b"{}"), self.options(_PROBE_SECONDS)))
            except Error:
                continue
            nodes = json.loads(results[0].body.to_pybytes())
            if not nodes["down"] or any(node.get("address") == address for node in nodes["live"]):
                return False
            self._answered.pop(address, None)
            is_named = any(node.get("address") == address for node in nodes["down"])
            return is_named or not self._answers(address)  # the address may be another name of any node
        return False

    def _at_any_address(self, call: Callable[[str], T], preferred: Sequence[str] = ()) -> T:
        for address in self._responsive(preferred):
            try:
                result = self._call(address, call)
            except UnavailableError as error:
                failure = error
                continue
            if address not in preferred:
                with self._lock:
                    self._nodes.sort(key=address.__ne__)
            return result
        raise failure

    def _responsive(self, preferred: Sequence[str]) -> Iterator[str]:
        """Yields the nodes that pass a probe, or all if none does, since they may only be slow."""
        with self._lock:
            addresses = list(dict.fromkeys([*preferred, *self._nodes]))
        found = False
        for address in addresses:
            if self._answers(address):
                found = True
                yield address
        if not found:
            yield from addresses

    def retrying(self, attempt: Callable[[], T]) -> T:
        """Repeats an idempotent attempt while the server is unavailable."""
        backoff = Backoff(self.retry_seconds)
        while True:
            try:
                return attempt()
            except UnavailableError as error:
                backoff.wait(error)

    def action_once(self, action: str, /, timeout: float = CALL_SECONDS, quiet: bool = False, **body: Any) -> Document:
        """Runs an action without waiting for a server, since a repetition could fail on its own effect.

        quiet leaves the result's warnings, and the refusal of an outdated table, to the caller.
        """

        def call(client: flight.FlightClient) -> Document:
            results = list(client.do_action(flight.Action(action, encode(body)), self.options(timeout, quiet=quiet)))
            return dict(json.loads(results[0].body.to_pybytes()))

        result = self.on_any_node(call)
        warn_of(result, quiet)
        return result

    def action(self, action: str, /, **body: Any) -> Document:
        """Runs an idempotent action."""
        return self.retrying(lambda: self.action_once(action, **body))

    def poll(self, action: str, /, **body: Any) -> Iterator[Document]:
        """Yields the result of an idempotent action for ever, at growing intervals."""
        delay = 0.01
        while True:
            yield self.action(action, **body)
            time.sleep(delay)
            delay = min(2 * delay, 0.25)

    def exchange(self, descriptor: flight.FlightDescriptor, question: pa.RecordBatch, quiet: bool = False) -> pa.Table:
        """Returns the answer to one batch of an idempotent DoExchange."""

        def call(client: flight.FlightClient) -> pa.Table:
            writer, reader = client.do_exchange(descriptor, self.options(quiet=quiet))
            with writer:
                writer.begin(question.schema)
                writer.write_batch(question)
                writer.done_writing()
                return reader.read_all()

        return self.retrying(lambda: self.on_any_node(call))

    def brief_action(self, action: str, /, **body: Any) -> Document:
        """Runs an action that describes tables, and asks it to leave out their old partitions."""
        return self.action(action, max_buckets=_BRIEF_BUCKETS, **body)

    def describe(self, name: str) -> Description:
        """The result may lack the buckets of old partitions, so that its cost does not grow with the table."""
        return self.description_of(self.brief_action("describe_table", name=name))

    def describe_whole(self, name: str) -> Description:
        return self.description_of(self.action("describe_table", name=name))

    def learn_leaders(self, placements: Sequence[Document]) -> None:
        leaders = {placement["leader"].get("address") for placement in placements}
        with self._lock:
            learned = [address for address in leaders if address and address not in self._nodes]
            self._nodes += learned

    def description_of(self, table: Document) -> Description:
        """Also learns the nodes that lead its buckets."""
        self.learn_leaders(table["buckets"])
        schema = decode_schema(table["schemas"][-1])
        schema_id = len(table["schemas"]) - 1
        return Description(
            name=table["name"],
            id=table["id"],
            options=table["options"],
            schema=schema,
            schema_id=schema_id,
            placements=table["buckets"],
            omitted_buckets=table.get("omitted_buckets", 0),
            topic_id=table.get("topic_id", ""),
            hidden_columns=table.get("hidden_columns", ()),
            retyped_columns=table.get("retyped_columns", ()),
            unscaled_columns=table.get("unscaled_columns", {}),
            quotient_columns=table.get("quotient_columns", ()),
            text_types=table.get("text_types", {}),
            lineage=table.get("lineage", 0),
            generation=table.get("generation", 0),
            predecessors=table.get("predecessors", ()),
            read_warnings=table.get("read_warnings", ()),
            delete_warnings=table.get("delete_warnings", ()),
        )
