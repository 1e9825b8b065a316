"""What the passes know of a statement and its session, and what they find."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

import duckdb

from tidemark._client.connection import Description
from tidemark._client.errors import InvalidError
from tidemark._engine.errors import NotSupportedError
from tidemark._engine.syntax.lineage import Lineage
from tidemark._engine.syntax.node import Node
from tidemark._engine.syntax.statement import Statement
from tidemark._engine.syntax.tree import Tree
from tidemark._engine.write.casts import TextColumn

from .objects import Objects
from .parameters import Parameters

SETTING = "postgres_semantics"
# These are in the dialect of a view, the first since release 0.10.0 and the second since 0.11.0.
CORRECTS_CALLS = "corrects_calls"
IS_STRICT = "strict"
# This is in that of a view that cannot get the digits of release 0.12.0, because it has totals of rows that have expired.
KEEPS_DIGITS = "earlier_digits"


def notice_of(difference: str) -> str:
    return f"{difference}. For PostgreSQL's meaning, SET {SETTING} = on"


def refusal(differences: Iterable[str]) -> InvalidError:
    return NotSupportedError(f"{'. Also, '.join(sorted(differences))}. For DuckDB's meaning, SET {SETTING} = off")


@dataclass
class Session:
    """What the meaning of a statement depends on, and what rewriting it has found."""

    follows_postgres: bool  # also where a program may rely on DuckDB's meaning
    is_utc: bool
    parameters: Parameters
    objects: Objects
    tables: list[str]
    planner: Callable[[Statement], duckdb.DuckDBPyConnection]  # returns a cursor in which a query can be planned
    described: Callable[[], dict[str, Description]]  # returns the tables that the statement may read, by full name
    names_are_stored: bool = False  # those of the result's columns, as by CREATE TABLE AS
    creates_table: bool = False
    stores_result: bool = False  # so a later statement reads its columns, and depends on their types
    keeps_result_types: bool = False  # even then, as releases before 0.9.0 did
    keeps_calls: bool = False  # functions and operators have DuckDB's meaning, as in the views of releases before 0.10.0
    keeps_comparisons: bool = False  # of quotients and of types that are stored as text, as in the views of releases before 0.11.0
    keeps_digits: bool = False  # of the numbers that become text, as before 0.12.0
    notices: set[str] = field(default_factory=set)  # of results that may differ from PostgreSQL's, which the setting refuses
    remarks: set[str] = field(default_factory=set)  # of those that differ only in a float's last digits
    arrays: set[str] = field(default_factory=set)  # the parameters in ANY or ALL, which now stand for one element
    decimals: set[str] = field(default_factory=set)  # the parameters of exact quotients, for which DuckDB would infer text
    column_names: list[str] = field(default_factory=list)  # of its result, for `names.renamed`
    arrows: set[int] = field(default_factory=set)  # the ids of the nodes for JSON's ->, which look like lambdas
    supplied: list[tuple[str, list[Node]]] = field(default_factory=list)  # the names and operands of the calls that became expressions
    placeholders: dict[str, bool] = field(default_factory=dict)  # a new table's columns of constants, and whether those are all null
    text_columns: list[TextColumn] = field(default_factory=list)  # one for each column of the result, unless it is empty
    # These are for the orders that would place a null otherwise than PostgreSQL.
    open_orders: list[Node] = field(default_factory=list)
    may_count_nulls: bool = True  # not in a part of a statement
    counting_text: str = ""  # the query, changed to count their nulls
    null_searches: list[str] = field(default_factory=list)  # queries that have a row if one of the others meets a null

    @property
    def corrects_calls(self) -> bool:
        """Tools write the queries of the catalog, which need none of that."""
        return self.follows_postgres and not self.keeps_calls and not self.objects.has_tables

    @property
    def is_strict(self) -> bool:
        return self.corrects_calls and not self.keeps_comparisons

    @property
    def corrects_digits(self) -> bool:
        return self.corrects_calls and not self.keeps_digits

    def lineage(self, tree: Tree) -> Lineage:
        columns = {name: table.schema.names for name, table in self.described().items()}
        return Lineage(tree, columns, self.objects.catalog.path)

    def follows(self, difference: str) -> bool:
        """Reports whether PostgreSQL's meaning is wanted, and leaves a notice if not."""
        if not self.follows_postgres:
            self.notices.add(notice_of(difference))
        return self.follows_postgres
