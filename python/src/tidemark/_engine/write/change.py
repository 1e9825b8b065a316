"""Computes the rows of a statement that changes rows. The server stores them only if the old ones are unchanged."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import pyarrow as pa

from tidemark._client.connection import Description, Document
from tidemark._client.quoting import quote_name
from tidemark._client.scan import POSITION, Source, at_offsets
from tidemark._client.table import Table
from tidemark._engine.errors import NotSupportedError, ParseError
from tidemark._engine.result import Rows, rows_of
from tidemark._engine.syntax.clauses import Clauses, changed_table, clauses_of
from tidemark._engine.syntax.statement import Statement
from tidemark._engine.types import readable_schema

from .casts import TextColumn, assigned, text_columns_of
from .changequery import END_MARK, TARGET, ChangeQuery
from .lookup import KeyLookup

if TYPE_CHECKING:
    import duckdb

ROWS = "tidemark:rows"  # the frame with the rows of the changed table
_PENDING = "tidemark:pending"

RunWithFrames = Callable[[str, Any, Mapping[str, Any]], "duckdb.DuckDBPyRelation"]


def parse_change(statement: Statement, table: Description) -> Clauses:
    """Takes a statement that has a `changed_table`. Its query knows that table only by an alias, so columns lose their schema."""
    statement = statement.with_numbered_parameters()
    words = [*statement.words, "", ""]
    schema, name = map(str.lower, table.path)
    named = [at for at in range(2, len(statement.words)) if words[at] == name and words[at - 1] == "."]
    own = [at for at in named if words[at - 2] == schema or (schema, words[at - 2]) == ("default", "main")]
    qualified = [at for at in own if words[at + 1] == "."]
    bare = [at for at in range(1, len(statement.words)) if words[at] == name and "." not in (words[at - 1], words[at + 1])]
    if name in map(str.lower, table.schema.names):
        bare = [at for at in bare if words[at - 1] in ("from", "join", "using", "with", "as", "update", "into", "only", ")")]
    target = changed_table(statement)
    is_target_bare = target is not None and len(target.path) == 1
    if qualified and (own != named or len(bare) > is_target_bare):
        raise NotSupportedError(f"the statement has two tables called {name}; give the one that it changes an alias")
    texts: dict[int, str] = {}
    for at in qualified:
        first = at - 4 if at >= 4 and words[at - 3] == "." else at - 2
        texts |= dict.fromkeys(range(first, at), "")
    return clauses_of(statement.replaced(texts))


class Change:
    """An UPDATE, DELETE or MERGE, or an INSERT with ON CONFLICT, RETURNING or WITH, on a table of the server."""

    def __init__(
        self,
        found: Clauses,
        opened: tuple[Description, Source],
        cursor: duckdb.DuckDBPyConnection,
        types_parameters: bool,
        rounds: bool,
        snapshot: Document | None,
    ) -> None:
        """snapshot has the offsets at which its transaction reads the table, if there are any."""
        self._table, self._source = opened
        self._rounds = rounds
        self._has_snapshot = snapshot is not None
        # The offsets from which the table's rows must be unchanged.
        self._read_at: list[Document] = (
            snapshot["at"] if snapshot else self._source.connection.action("begin_change", name=self._source.name).get("read_at", [])
        )
        schema = readable_schema(self._table.schema)
        types = (str(kind) for kind in cursor.from_arrow(schema.empty_table()).types)
        names = {name: kind.replace("FLOAT", "REAL", kind.startswith("FLOAT")) for name, kind in zip(schema.names, types, strict=True)}
        self._query = ChangeQuery(found, self._table, names, types_parameters, rounds)
        self._key_types = {name: names[name] for name in self._table.primary_key}
        self.name = self._table.name
        self.pending: pa.Table | None = None  # rows that replace those of their keys, and that the table lacks so far
        self.text_columns: Sequence[TextColumn] = ()
        self.command = found.target.command
        self.has_returning = bool(found.returning)
        self.returned_from = len(self._query.outputs)  # the index of RETURNING's first column
        self.text = self._query.text  # a caller may translate it

    def compute(self, run: RunWithFrames, parameters: Any) -> tuple[Document, Rows]:
        """Returns the request to the server, and its rows. run gives the result of a query with parameters and frames."""
        table, query = self._table, self._query
        frames: dict[str, Any] = {ROWS: self._rows()}
        if self.pending:
            frames[_PENDING] = self.pending.cast(readable_schema(table.schema))
        relation = run(self._with_positions(), parameters, frames)
        if query.end_at and str(relation.types[query.end_at]) != END_MARK:
            raise ParseError("INSERT has more values than columns")
        values = [f"#{at}" for at in range(1, len(relation.columns) + 1)]
        sources = text_columns_of(relation.columns, self.text_columns)
        for at, column in enumerate(query.outputs.values()):
            if column is not None:
                values[at] = assigned(values[at], relation.types[at], sources[at], table, column, self._rounds)
        values[0] += "::INTEGER"
        named = (f"{value} AS {quote_name(name)}" for value, name in zip(values, relation.columns, strict=True))
        request: Document = {
            "command": self.command,
            "table": table.name,
            "table_id": table.id,
            "schema_id": table.schema_id,
            "actions": query.actions,
            "identity": query.identity,
            "read_at": self._read_at if table.primary_key else [],
        }
        return request, rows_of(relation.project(", ".join(named)))

    def run_by_keys(
        self, cursor: duckdb.DuckDBPyConnection, text: str, parameters: Any, report_cut: Callable[[str], None]
    ) -> duckdb.DuckDBPyRelation | None:
        """Takes the query of `compute` as it is about to run. Returns None unless it can read only the keys that its source has."""
        if self._has_snapshot or not (self._key_types and self._query.has_join):  # a lookup finds only the newest rows
            return None
        return KeyLookup(cursor, self._source, self._key_types, report_cut).run(Statement(text), parameters, ROWS)

    def _rows(self) -> Table:
        """A log is read as it was before the statement's subqueries, which must not miss a row that it changes."""
        source = self._source
        if not source.keyed:
            schema = pa.schema([*source.schema, *(pa.field(name, pa.int64()) for name in POSITION)])
            source = replace(source, schema=schema)
        if self._has_snapshot or not source.keyed:
            source = at_offsets(source, {"at": self._read_at})
        return Table(source, self._table.options)

    def _with_positions(self) -> str:
        """Reads the table from the server, and not from a lake or a copy. Its name stays, so that constants are checked against its types."""
        statement = Statement(self.text)
        opening = statement.words.index("(", statement.words.index(TARGET))
        constants = "".join(f", 0::BIGINT AS {quote_name(name)}" for name in POSITION if self._source.keyed)
        source = quote_name(ROWS)
        if self.pending:
            key = ", ".join(map(quote_name, self._table.primary_key))
            source = f"(SELECT * FROM {source} ANTI JOIN {quote_name(_PENDING)} USING ({key}) UNION ALL BY NAME FROM {quote_name(_PENDING)})"
        rows = f'(SELECT *{constants} FROM {source}), "tidemark:columns" AS '
        return statement.replaced({opening: rows + "("}).text
