"""Finds what a statement reads, and how often. This is the first of the three steps that prepare a cursor."""

import re
from collections import Counter
from collections.abc import Callable, Collection, Mapping
from functools import cached_property
from typing import Any

from tidemark._client.connection import Description
from tidemark._client.errors import InvalidError
from tidemark._client.scan import Source
from tidemark._engine.syntax.statement import Statement

from .names import lists_tables
from .plainviews import PlainViews
from .tables import Tables, full_name

Opener = Callable[[str], tuple[Description, Source]]  # takes a name without the default database


class Reads:
    """What one statement may read. Names lack the default database."""

    def __init__(self, statements: list[Statement], views: PlainViews, definitions: Collection[str], settings: list[str]) -> None:
        """statements has the statement, and then the user's views and macros that it uses. definitions names all of the latter."""
        self.statements = [*statements, *(view.statement for view in views.values())]
        self.views = views
        self._definitions = definitions
        self._text = "\n".join([*(each.text for each in self.statements), *settings])
        self._uses = sum((each.uses() for each in self.statements), Counter[str]())
        self.computes_names = any(each.computes_names() for each in self.statements)
        self.needs_all = self.computes_names or any(map(lists_tables, self.statements))  # tables, also those that it does not name
        self.frames: dict[str, Any] = {}
        self.mentioned: list[str] = []  # the tables whose names are in the text
        self.listed: list[str] = []  # those, or all if it needs all
        self.opened: dict[str, tuple[Description, Source]] = {}  # the listed ones that DuckDB can tell apart

    def find_frames(self, given: Mapping[str, Any], remembered: Mapping[str, Any]) -> None:
        """Takes the frames of the call, and those that the user's views and macros name."""
        self.frames = {name: frame for name, frame in remembered.items() if self.mentions(name)} | dict(given)

    def find_tables(self, tables: Tables, list_topics: Callable[[], list[str]], opener: Opener) -> None:
        names = [*tables.names, *list_topics()] if self.mentions("kafka") else tables.names
        self.mentioned = [name for name in names if tables.may_be_read(name) and all(map(self.mentions, name.split(".", 1)))]
        self.listed = self.mentioned
        if self.needs_all:
            self.listed = list(dict.fromkeys([*filter(tables.may_be_read, tables.names), *self.mentioned]))
        self.opened = {name: opener(name) for name in _without_namesakes(self.listed, self.statements)}

    def mentions(self, name: str) -> bool:
        return mentions(self._text, name)

    @property
    def may_join(self) -> bool:
        return len(self.mentioned) + len(self.frames) > 1

    @cached_property
    def only_counts(self) -> bool:
        """Whether the statement is a count of one table's rows, which the server tells without reading a file."""
        return len(self.statements) == 1 and self.statements[0].is_bare_count()

    def repeats(self, table: Description) -> bool:
        """Reports whether the statement may scan a table more than once."""
        return self._repeats_all or self._uses[table.path[1].lower()] > 1

    @cached_property
    def _repeats_all(self) -> bool:
        names = [*self._definitions, *(name.partition(".")[2].lower() for name in self.views)]
        if self.computes_names or any(self._uses[name] > 1 for name in names):
            return True
        return any(each.repeats_a_subquery() for each in self.statements)


def mentions(query: str, name: str) -> bool:
    """Reports whether a query may refer to a name. A false match costs only the table's description."""
    return name.lower() in query.lower() and bool(re.search(rf"(?<!\w){re.escape(name)}(?!\w)", query, re.IGNORECASE))


def _without_namesakes(names: list[str], statements: list[Statement]) -> list[str]:
    """Of tables that are one to DuckDB, which ignores case and calls the default schema main, keeps the one spelt so."""
    namesakes: dict[str, list[str]] = {}
    for name in names:
        namesakes.setdefault(name.lower().removeprefix("main."), []).append(name)
    spelt = {f"{database or 'default'}.{name}" for each in statements for database, name in each.names()}
    folded = {name.lower() for name in spelt}
    kept = []
    for group in namesakes.values():
        exact = [name for name in group if full_name(name) in spelt]
        meant = exact or [name for name in group if full_name(name).lower() in folded]
        if len(meant) > 1:
            raise InvalidError(f"DuckDB cannot tell {' from '.join(meant)}; pass one as a keyword, with db.table()")
        kept.append((meant or group)[0])
    return kept
