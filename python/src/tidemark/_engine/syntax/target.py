"""Finds the table that a statement writes to. DuckDB has no syntax tree of such a statement, so this reads its start."""

import re
from dataclasses import dataclass, field

from tidemark._client.errors import InvalidError

from .statement import Statement

INSERT, DELETE, CREATE = "INSERT", "DELETE", "CREATE TABLE AS"
CREATE_VIEW, REFRESH_VIEW, DROP_VIEW = (f"{verb} MATERIALIZED VIEW" for verb in ("CREATE", "REFRESH", "DROP"))
VIEW_COMMANDS = (CREATE_VIEW, REFRESH_VIEW, DROP_VIEW)
CREATE_PLAIN_VIEW = "CREATE VIEW"

is_temporary = re.compile(r"pg_temp_\d+_[0-9a-f]{24}").fullmatch
"""Tells the database with the temporary tables of a client of PostgreSQL. It is the first of that client's search path."""

_CREATE_FORM = (
    "write CREATE TABLE [IF NOT EXISTS] name AS query. CREATE TABLE with columns must be the only statement of its call, "
    "and db.sql does not take it: use db.create_table or db.write"
)


@dataclass
class Target:
    command: str
    path: list[str] = field(default_factory=list)  # the parts of the table's name
    alias: str = ""
    columns: list[str] | None = None
    by_name: bool = False
    replaces: bool = False
    if_not_exists: bool = False
    if_exists: bool = False
    cascades: bool = False
    keeps_expired: bool | None = None  # None unless the statement says
    rest: str = ""  # the query
    refusal: str = ""  # why only a temporary table can take the statement


class _Reader:
    def __init__(self, statement: Statement) -> None:
        self.statement = statement
        self.at = 0

    def take(self, *words: str) -> bool:
        """Moves past some keywords, if they come next."""
        found = all(self.statement.keyword(at) == word for at, word in enumerate(words, self.at))
        self.at += len(words) if found else 0
        return found

    def names(self, separator: str) -> list[str]:
        names = []
        tokens = self.statement.tokens
        while self.at < len(tokens) and tokens[self.at].is_name:
            names.append(tokens[self.at].text)
            self.at += 1
            if not self.take(separator):
                break
        return names

    def columns(self) -> list[str] | None:
        """Reads names in parentheses, unless something else comes next."""
        start = self.at
        if self.take("(") and not self.statement.starts_query(self.at):
            names = self.names(",")
            if names and self.take(")"):
                return names
        self.at = start
        return None

    def ends_with(self, *words: str) -> bool:
        start = len(self.statement.tokens) - len(words)
        return start >= self.at and all(self.statement.keyword(at) == word for at, word in enumerate(words, start))


def target_of(statement: Statement) -> Target | None:
    """Returns None unless a statement is an INSERT, or may create a table or view on the server. It does not check the syntax."""
    reader = _Reader(statement)
    if reader.take("create", "view") or reader.take("create", "or", "replace", "view"):
        return _plain_view(reader, replaces=statement.keyword(1) == "or")
    if reader.take("create", "or", "replace", "materialized", "view"):
        return _view(reader, Target(CREATE_VIEW, replaces=True))
    for command in VIEW_COMMANDS:
        if reader.take(*command.lower().split()):
            return _view(reader, Target(command))
    if statement.keyword(0) not in ("insert", "create"):
        return None
    reader = _Reader(statement.with_numbered_parameters())
    if reader.take("insert"):
        target = _insert(reader)
    elif reader.take("create", "table"):
        target = _create(reader)
    elif reader.take("create", "or", "replace", "table"):
        raise InvalidError(_CREATE_FORM)
    else:
        return None
    target.rest = reader.statement.rest(reader.at)
    return target


def _insert(reader: _Reader) -> Target:
    target = Target(INSERT, replaces=reader.take("or", "replace"))
    reader.take("into")
    target.path = reader.names(".")
    if reader.take("as"):
        reader.names(".")
    target.by_name = reader.take("by", "name")
    reader.take("by", "position")
    target.columns = reader.columns()
    return target


def _create(reader: _Reader) -> Target:
    target = Target(CREATE, if_not_exists=reader.take("if", "not", "exists"))
    target.path = reader.names(".")
    target.columns = reader.columns()
    if not reader.take("as"):
        raise InvalidError(_CREATE_FORM)
    return target


def _view(reader: _Reader, target: Target) -> Target:
    creates, drops = target.command == CREATE_VIEW, target.command == DROP_VIEW
    target.if_not_exists = creates and not target.replaces and reader.take("if", "not", "exists")
    target.if_exists = drops and reader.take("if", "exists")
    target.path = reader.names(".")
    if target.command == REFRESH_VIEW and ".".join(target.path).lower() == "concurrently":  # which every refresh is
        target.path = reader.names(".") or target.path
    target.columns = reader.columns() if creates else None
    if creates and reader.take("with", "("):
        target.keeps_expired = _keeps_expired(reader)
    target.cascades = drops and not reader.take("restrict") and reader.take("cascade")
    if reader.ends_with("with", "data") or reader.ends_with("with", "no", "data"):
        raise InvalidError("a view is always filled and kept current; leave out WITH DATA or WITH NO DATA")
    has_query = reader.take("as")
    target.rest = reader.statement.rest(reader.at)
    is_complete = has_query if creates else not has_query and not target.rest
    if not is_complete or len(target.path) not in (1, 2, 3):
        raise InvalidError(
            "write CREATE [OR REPLACE] MATERIALIZED VIEW [IF NOT EXISTS] name [(columns)] [WITH (keep_expired)] AS query, "
            "REFRESH MATERIALIZED VIEW name or DROP MATERIALIZED VIEW [IF EXISTS] name [CASCADE]. "
            "For other options, use `tidemark view`"
        )
    return target


def _keeps_expired(reader: _Reader) -> bool:
    """Reads what follows WITH and its parenthesis."""
    if reader.take("keep_expired", ")"):
        return True
    for word, value in {"true": True, "on": True, "false": False, "off": False}.items():
        if reader.take("keep_expired", "=", word, ")"):
            return value
    raise InvalidError("a view takes only WITH (keep_expired [= true | false]); for other options, use `tidemark view`")


def _plain_view(reader: _Reader, replaces: bool) -> Target:
    """Raises nothing, since DuckDB has more forms for the views of one connection."""
    target = Target(CREATE_PLAIN_VIEW, replaces=replaces, if_not_exists=not replaces and reader.take("if", "not", "exists"))
    target.path = reader.names(".")
    target.columns = reader.columns()
    target.rest = reader.statement.rest(reader.at) if reader.take("as") else ""
    if not target.rest or not target.path:
        target.refusal = "write CREATE [OR REPLACE] VIEW [IF NOT EXISTS] name [(columns)] AS query"
    return target


def resolve(target: Target, tables: list[str], search_path: list[str]) -> tuple[str, bool]:
    """Returns the full name that a query would read under the target's name, and whether that table exists."""
    path = target.path
    if len(path) == 3 and path[0].lower() in ("tidemark", "memory"):
        path = path[1:]
    if len(path) not in (1, 2) and target.command in (CREATE, *VIEW_COMMANDS, CREATE_PLAIN_VIEW):
        raise InvalidError("a table is named table, database.table or tidemark.database.table")
    if len(path) not in (1, 2):
        return "", False
    databases = path[:-1] or [*search_path, "default"]
    if target.command in (CREATE, CREATE_VIEW, CREATE_PLAIN_VIEW):
        databases = path[:-1] or [next(each for each in databases if not is_temporary(each))]
    if databases[0].lower() == "kafka":
        raise InvalidError("SQL cannot write to a topic; produce to it")
    name = ""
    for database in databases:
        # DuckDB's main is the server's default, unless the statement names a database main that has the table.
        meant = [database, "default"] if path[:-1] else ["default"]
        for each in meant if database.lower() == "main" else [database]:
            name = f"{each}.{path[-1]}"
            similar = [name] if name in tables else [table for table in tables if table.lower() == name.lower()]
            if len(similar) > 1:
                raise InvalidError(f"{name} could be {' or '.join(similar)}; write it in the same case")
            if similar:
                return similar[0], True
    database = name.partition(".")[0]
    known = [each for each in (table.partition(".")[0] for table in tables) if each.lower() == database.lower()]
    if database.lower() == "default":
        known = ["default"]
    return f"{database if database in known or not known else known[0]}.{path[-1]}", False
