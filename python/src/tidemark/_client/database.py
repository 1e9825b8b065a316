"""The entry point of the package."""

import base64
import os
import threading
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from datetime import datetime, timedelta
from pathlib import Path
from types import TracebackType
from typing import TYPE_CHECKING, Any, Self

import pyarrow as pa
from pyarrow import flight

from . import rebuild
from .capture import Captures
from .connection import Connection, Description, Document, encode_schema, refuse_outdated
from .defaults import with_defaults
from .draft import check_first_rows, checked
from .errors import AlreadyExistsError, InvalidError, NotFoundError, UnavailableError
from .follow import Follower
from .frames import to_reader
from .keys import key_reader, lookup, warn_of_read
from .options import check_options, encode_create_options, encode_options
from .progress import Progress, is_interactive
from .rebuild import Rebuild, RebuildCheck
from .scan import corrected_filter, names_of, table_source
from .views import Views
from .warnings import warn
from .write import Writer, WriterPool

# The modules for tables and SQL are imported when they are first used. They would triple the time to import the package.
if TYPE_CHECKING:
    import duckdb

    from tidemark._engine.engine import Engine

    from .table import Table

_CONNECT_SECONDS = 20.0
_ALTER_SECONDS = 3600.0  # a finer time unit takes a scan of the table


def connect(
    uri: str | None = None,
    *,
    user: str | None = None,
    password: str | None = None,
    token: str | Callable[[], str] | None = None,
    ca: str | os.PathLike[str] | None = None,
    cert: str | os.PathLike[str] | None = None,
    key: str | os.PathLike[str] | None = None,
    retry_seconds: float = 60.0,
    progress: bool | None = None,
    compression: str | None = None,
    stale_reads: bool = False,
) -> Database:
    """Connects to a server, and checks the login.

    uri is grpc://HOST:PORT or grpc+tls://HOST:PORT, with further nodes after commas. It defaults to $TIDEMARK_FLIGHT,
    then to 127.0.0.1:9123. Without a scheme, TLS is used if a login or certificate is given.
    token is an OAuth token, or a function that returns a valid one for each call.
    ca, cert and key are PEM files; key defaults to cert.
    retry_seconds is how long a call waits for a server that has become unavailable.
    progress shows long transfers on standard error; by default on a terminal and in a notebook.
    compression is how written rows are sent: "none", "lz4" or "zstd". It defaults to the table's, or else to zstd.
    stale_reads gives the rows of an outdated table with a warning, where a read would raise OutdatedError.
    """
    if compression not in (None, "none", "lz4", "zstd"):
        raise InvalidError(f'compression is "none", "lz4" or "zstd", not {compression!r}')
    scheme, _, hosts = (uri or os.environ.get("TIDEMARK_FLIGHT") or "127.0.0.1:9123").rpartition("://")
    if "@" in hosts:
        raise InvalidError("pass the login as user= and password=, not in the address")
    authorization = _authorization(user, password, token)
    files = {"tls_root_certs": ca, "cert_chain": cert, "private_key": key or cert}
    tls = {name: Path(file).read_bytes() for name, file in files.items() if file}
    scheme = {"": "grpc+tls" if tls or authorization else "grpc", "grpc+tcp": "grpc"}.get(scheme, scheme)
    if scheme not in ("grpc", "grpc+tls"):
        raise InvalidError(f"the address starts with grpc:// or grpc+tls://, not {scheme}://")
    if tls and scheme == "grpc":
        raise InvalidError("ca, cert and key need an address that starts with grpc+tls://")
    addresses = [host.strip() for host in hosts.rstrip("/").split(",")]
    connection = Connection(scheme, addresses, tls, authorization, retry_seconds, compression, stale_reads)
    try:
        connection.action_once("list_databases", timeout=_CONNECT_SECONDS)
    except UnavailableError as error:
        advice = "Check that `tidemark serve` runs, that this is its Flight port, and whether that uses TLS."
        raise UnavailableError(f"cannot reach {connection.uri}: {error}. {advice}") from None
    return Database(connection, is_interactive() if progress is None else progress)


def _authorization(
    user: str | None, password: str | None, token: str | Callable[[], str] | None
) -> Callable[[], str] | None:
    if (user is None) != (password is None) or (user is not None and token is not None):
        raise InvalidError("a login is user and password, or a token")
    if token is not None:
        # A token that was read from a file ends in a line break, which a header cannot hold.
        return lambda: "Bearer " + (token if isinstance(token, str) else token()).strip()
    if user is not None:
        # Unlike a session token, this does not expire.
        return lambda: "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()
    return None


class Database:
    """A server or cluster. Tables are named "table", "database.table" or "kafka.TOPIC". Safe for concurrent use."""

    def __init__(self, connection: Connection, progress: bool) -> None:
        self._connection = connection
        self._progress = progress
        self._writers = WriterPool(connection)
        self._started_engine: Engine | None = None
        self._engine_lock = threading.Lock()

    @property
    def _engine(self) -> Engine:
        from tidemark._engine.engine import engine_for

        with self._engine_lock:
            self._started_engine = self._started_engine or engine_for(self._connection, self._progress)
            return self._started_engine

    def close(self) -> None:
        """Releases the connections, each once the reads and followers on it have ended."""
        self._connection.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"tidemark.Database at {self._connection.uri}"

    def table(
        self,
        name: str,
        *,
        columns: Sequence[str] | None = None,
        where: str | None = None,
        changes: bool = False,
        start: int | datetime | None = None,
        end: int | datetime | None = None,
    ) -> Table:
        """Returns a table for DuckDB, Polars, pandas or pyarrow, without reading rows.

        changes selects the changelog of a primary-key table. start and the exclusive end are offsets in each bucket,
        or times at which rows were stored.
        """
        from .table import Table

        selection: Document = {"changes": True} if changes else {}
        selection |= _bound(start, "offset", "timestamp") | _bound(end, "to", "to_timestamp")
        description = self._describe(name)
        table = Table(table_source(self._connection, description, selection, self._progress), description.options)
        if where is not None:
            table = table.filter(where)
        return table if columns is None else table.select(*names_of(columns))

    def sql(self, query: str, parameters: Any = None, /, **frames: Any) -> duckdb.DuckDBPyRelation:
        """Runs a query in DuckDB, in this process. The server selects the columns and rows that it needs.

        parameters is a sequence for ?, or a mapping for $name. Keyword arguments name local data frames or earlier
        results. Views, temporary tables and settings hold for later calls.
        INSERT, UPDATE, DELETE, MERGE and CREATE TABLE AS change the server's tables before the call returns, and give a count of rows.
        """
        return self._engine.query(query, parameters, frames)

    def write(self, name: str, data: Any, *, index: bool = True, **options: Any) -> int:
        """Appends rows, or upserts them by primary key. Returns their number once all are durable.

        Each row is stored once, also if the server restarts meanwhile. A frame or a file with a bad value stores nothing.
        After another error, some rows may be stored.
        data is a frame of pandas, Polars, DuckDB or pyarrow, any Arrow stream, a dict of columns or a list of dicts.
        The rows of a slow stream are sent within about a second of their arrival.
        A missing table is created with the options, such as primary_key="id"; an existing one must have them.
        A pandas index other than 0, 1, 2... becomes columns, unless index is False.
        """
        wanted = encode_create_options(options)
        table = None
        with suppress(NotFoundError):
            table = self._connection.describe(name)

        def takes_column(column: str) -> bool:
            return table is None or column in table.schema.names or table.options.get("add_columns", False)

        if table is not None:
            data = with_defaults(data, table.schema)
        reader, rows = to_reader(data, table and table.schema, takes_column, index)
        progress = Progress(f"writing {table.name if table else name}", rows, self._progress)
        writer = Writer(self._connection, self._writers, False, progress)
        if table is not None:
            check_options(table, wanted)
            with checked(self._connection, table, data, reader, rows is not None) as whole:
                return writer.write(table, whole)
        schema = reader.schema
        if wanted.get("primary_key") and "_change" in schema.names:
            schema = schema.remove(schema.get_field_index("_change"))

        def create(first: pa.Table | None) -> Description:
            if first is not None:
                check_first_rows(self._connection, name, schema, wanted, first)
            created = self._create_for(name, schema, wanted)
            check_options(created, wanted)  # another writer may have been first
            return created

        with checked(self._connection, None, data, reader, rows is not None) as whole:
            return writer.write_new(create, whole)

    def get(self, name: str, *key: Any) -> dict[str, Any] | None:
        """Returns the row with a primary key, given as one value for each of its columns, or None."""
        table = self._keyed(name)
        if len(key) != len(table.primary_key):
            raise InvalidError(f"the key of {table.name} is ({', '.join(table.primary_key)}); lookup() takes a prefix")
        rows = lookup(self._connection, table, [key]).to_pylist()
        return dict(rows[0]) if rows else None

    def lookup(self, name: str, keys: Any) -> pa.Table:
        """Returns the rows of many keys: a list of values or tuples, or a frame. They may lack the key's last columns."""
        return lookup(self._connection, self._keyed(name), keys)

    def delete(self, name: str, keys: Any) -> int:
        """Deletes by primary key: one value or tuple, a list of them, or a frame. Returns the number of keys."""
        table = self._keyed(name)
        for message in table.delete_warnings:
            warn(message)
        progress = Progress(f"deleting from {table.name}", None, self._progress)
        return Writer(self._connection, self._writers, True, progress).write(table, key_reader(table, keys))

    def follow(
        self,
        name: str,
        *,
        columns: Sequence[str] | None = None,
        where: str | None = None,
        start: str | Mapping[str, int] = "earliest",
        timeout: float | None = None,
    ) -> Follower:
        """Returns the rows of a table and then new ones as they come, without gap or repetition through restarts.

        A primary-key table gives its current rows and then its changes, with the column _change.
        start is "earliest", "latest" or the position of an earlier follower.
        timeout ends the iteration after so many seconds without a row.
        """
        table = self._describe(name)
        if where and table.has_emulated_types:
            where = corrected_filter(self._connection, table.name, where, follow=True)
        selection = {"columns": None if columns is None else names_of(columns), "filter": where}
        if table.omitted_buckets:
            table = self._connection.describe_whole(name)
        if not self._connection.stale_reads:
            refuse_outdated(table)
        warn_of_read(table, selection["columns"])
        return Follower(self._connection, table, selection, start, timeout)

    def databases(self) -> list[str]:
        return list(self._connection.action("list_databases")["names"])

    def tables(self, database: str | None = None) -> list[str]:
        """Returns the tables that the user may describe. Topics are listed only for the database "kafka"."""
        names = self._connection.action("list_tables", database=database)["names"]
        return [name.removeprefix("default.") for name in names]

    def create_database(self, name: str) -> None:
        self._connection.action_once("create_database", name=name)

    def drop_database(self, name: str) -> None:
        """Drops a database that has no tables."""
        self._connection.action_once("drop_database", name=name)

    def create_table(self, name: str, schema: Any, **options: Any) -> Table:
        """Creates a table, and its database if needed. schema is anything that pyarrow.schema() takes."""
        encoded = encode_schema(pa.schema(schema))
        self._connection.action_once("create_table", name=name, schema=encoded, options=encode_create_options(options))
        return self.table(name)

    def alter_table(
        self,
        name: str,
        *,
        add: Any = None,
        widen: Any = None,
        rename: Mapping[str, str] | None = None,
        drop: Sequence[str] | str = (),
        **options: Any,
    ) -> Table:
        """Changes columns and options. add and widen are schemas; rename maps old names to new ones."""
        body = encode_options(options)
        for field, schema in (("add", add), ("widen", widen)):
            if schema is not None:
                body[field] = encode_schema(pa.schema(schema))
        body["rename"] = dict(rename or {})
        body["drop"] = names_of(drop)
        self._connection.action_once("alter_table", timeout=_ALTER_SECONDS, name=name, **body)
        return self.table(name)

    def rebuild_table(
        self, name: str, *, keep_old: timedelta | None = None, wait: bool = True, **changes: Any
    ) -> Rebuild:
        """Builds a table anew while it is in use, and swaps it in. The old one can be read for keep_old, or a day.

        The changes are buckets, bucket_key, partition_by and primary_key, as for a new table; drop and rename, as for
        alter_table; and the schemas types, for existing columns, and add. where is a condition on the old columns, and
        leaves out the other rows. keep, "first" or "last", chooses among rows with the same new primary key, in
        the order of the column keep_by if that is given.
        Raises RebuildStoppedError if a value would change or rows would merge. The server goes on if this call ends.
        """
        request = rebuild.request(name, changes) | rebuild.keeping_old(keep_old)
        started = self._connection.action_once("rebuild_table", **request)
        return rebuild.wait_for(self._connection, started, self._progress) if wait else rebuild.state_of(started)

    def check_rebuild(self, name: str, **changes: Any) -> RebuildCheck:
        """Reads all rows to say whether rebuild_table would stop, and how much space it needs. Changes nothing."""
        return rebuild.check(self._connection, rebuild.request(name, changes))

    def rebuild_status(self, name: str) -> Rebuild:
        """Returns the state of a table's latest rebuild."""
        return rebuild.state_of(self._connection.action("describe_rebuild", name=name))

    def cancel_rebuild(self, name: str) -> Rebuild:
        """Ends a running rebuild, and leaves the table as it was."""
        return rebuild.state_of(self._connection.action_once("cancel_rebuild", name=name))

    @property
    def captures(self) -> Captures:
        """Creates and manages captures, which keep tables equal to those of a PostgreSQL database."""
        return Captures(self._connection)

    @property
    def views(self) -> Views:
        """Creates and manages views, which are tables that the server keeps equal to the results of queries."""
        return Views(self._connection)

    def rename_table(self, name: str, to: str) -> Table:
        """Gives a table another name. Its ingestions stay with it, and ACLs with the name."""
        self._connection.action_once("rename_table", name=name, to=to)
        return self.table(to)

    def swap_tables(self, name: str, other: str) -> None:
        """Exchanges the names of two tables in one step."""
        self._connection.action_once("swap_tables", name=name, to=other, table_id=self._describe(name).id)

    def drop_table(self, name: str, *, missing_ok: bool = False) -> None:
        """Drops a table and its rows."""
        try:
            self._connection.action_once("drop_table", name=name)
        except NotFoundError:
            if not missing_ok:
                raise

    def drop_partition(self, name: str, key: str) -> None:
        """Drops the rows of a partition, such as "day=2026-01-31"."""
        self._connection.action_once("drop_partition", name=name, key=key)

    def _describe(self, name: str) -> Description:
        try:
            return self._connection.describe(name)
        except NotFoundError as error:
            raise NotFoundError(f"{error}. db.tables() lists the tables, and db.write() creates one.") from None

    def _keyed(self, name: str) -> Description:
        table = self._describe(name)
        if not table.primary_key:
            raise InvalidError(f"table {table.name} has no primary key; find its rows with db.table(where=...)")
        return table

    def _create_for(self, name: str, schema: pa.Schema, options: Document) -> Description:
        connection = self._connection

        def put_nothing(client: flight.FlightClient) -> None:
            writer, _ = client.do_put(flight.FlightDescriptor.for_path(name), schema, connection.options())
            writer.close()

        if options:
            with suppress(AlreadyExistsError):
                connection.action("create_table", name=name, schema=encode_schema(schema), options=options)
        else:  # the server's setting auto.create.tables.enable decides
            connection.retrying(lambda: connection.on_any_node(put_nothing))
        return connection.describe(name)


def _bound(value: int | datetime | None, offset_field: str, time_field: str) -> Document:
    if isinstance(value, datetime):
        return {time_field: int(value.timestamp() * 1000)}
    return {} if value is None else {offset_field: value}
