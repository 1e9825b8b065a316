"""What the passes know of a statement and its session, and what they find."""

from collections.abc import Callable
from dataclasses import dataclass, field

import duckdb

from ..._statement import Statement
from .objects import Objects
from .parameters import Parameters

SETTING = "postgres_semantics"


@dataclass
class Session:
    """What the meaning of a statement depends on, and what rewriting it has found."""

    follows_postgres: bool  # also where a program may rely on DuckDB's meaning
    is_utc: bool
    parameters: Parameters
    objects: Objects
    tables: list[str]
    planner: Callable[[Statement], duckdb.DuckDBPyConnection]  # returns a cursor in which a query can be planned
    required_columns: Callable[[str], set[str]]  # of a table without its schema, in lower case: those without nulls
    names_are_stored: bool = False  # those of the result's columns, as by CREATE TABLE AS
    notices: set[str] = field(default_factory=set)
    arrays: set[str] = field(default_factory=set)  # the parameters in ANY or ALL, which now stand for one element
    column_names: list[str] = field(default_factory=list)  # of its result, for `names.renamed`

    def follows(self, difference: str) -> bool:
        """Reports whether PostgreSQL's meaning is wanted, and leaves a notice if not."""
        if not self.follows_postgres:
            self.notices.add(f"{difference}. For PostgreSQL's meaning, SET {SETTING} = on")
        return self.follows_postgres
