"""Rewrites a statement of a client of PostgreSQL, in DuckDB's syntax tree. One that needs no change keeps its text."""

import re
from functools import cache

from ..._sqlnames import in_duckdb_terms
from ..._sqltarget import CREATE, CREATE_VIEW, DELETE, VIEW_COMMANDS, target_of
from ..._sqlview import with_quoted_at
from ..._statement import _PIVOTS, Statement
from ..._syntax import parse
from ..._tree import Tree, is_writable, sql_of
from .dialect import needs_objects
from .functions import unsupported
from .names import result_names
from .passes import run_passes
from .session import Session
from .tokens import with_values


def rewrite(text: str, session: Session) -> str:
    """Takes one statement. One that is not valid is left for DuckDB to refuse."""
    statement = Statement(text)
    target = target_of(statement)
    if target:
        query = target.rest
    elif statement.keyword(0) == "explain":
        query = statement.rest(next((at for at in statement.outside_parentheses() if statement.starts_query(at)), 1))
    else:
        query = text
    if not query:
        return text
    head = text.removesuffix(query)
    is_delete = target is not None and target.command == DELETE
    statement = Statement(f"SELECT 1 {head.lstrip()[len(DELETE) :]} ({query}\n)" if is_delete else query)
    if target and target.command in VIEW_COMMANDS:
        statement = with_quoted_at(statement)
    statement = _with_plain_spaces(in_duckdb_terms(statement, session.tables, has_own_catalog=True))
    document = parse(statement.text, is_verbose=True)
    if "$" in statement.words and not is_writable(document):
        bound = with_values(Statement(text), session.parameters.next_use).text
        if bound != text:
            return rewrite(bound, session)
    if "statements" not in document:
        is_pivot = document["error_type"] == "not implemented" and not _PIVOTS.isdisjoint(statement.words)
        if is_pivot or document["error_type"] == "too deep":
            reason = "has a PIVOT without IN" if is_pivot else "is nested too deeply"
            inner = _subqueries(statement) if is_pivot else {}
            if is_delete or needs_objects(statement.replaced(dict.fromkeys(inner, ""))):
                raise unsupported(f"the statement {reason}, so it cannot be given PostgreSQL's meaning")
            session.notices.add(f"the statement {reason}, so LIKE, numeric and all else may have DuckDB's meaning in it")
            if inner:
                texts = {at: each and rewrite(each, session) for at, each in inner.items()}
                session.column_names = []  # those were of a subquery
                return f"{head} {statement.replaced(texts).text}".lstrip()
        return text
    tree = Tree(statement, document, cache(lambda: session.planner(statement)))
    session.column_names = [] if head else result_names(tree)
    session.names_are_stored = target is not None and (target.command in (CREATE, CREATE_VIEW) or target.by_name)
    run_passes(tree, session)
    if tree.lacks_types:
        session.notices.add(
            "the types in this statement are not known, so its numbers and times may have DuckDB's meaning"
        )
    if not tree.is_changed:
        return text
    if is_delete:
        return f"{head} {sql_of(tree.query.where)}"
    changed = tree.text()
    if statement.keyword(0) == "values" and (
        rows := re.fullmatch(r"(?s)SELECT \* FROM \((.*)\) AS valueslist", changed)
    ):
        changed = rows[1]  # so that parameters still get the types of the columns that they are inserted into
    return f"{head} {changed}".lstrip()


def _subqueries(statement: Statement) -> dict[int, str]:
    """Has the text of each outermost subquery at the index of its first token, and nothing at those of its others."""
    texts: dict[int, str] = {}
    for opening, closing in statement._subqueries():
        texts |= dict.fromkeys(range(opening + 2, closing), "")
        texts[opening + 1] = statement.text[statement.tokens[opening].end : statement.tokens[closing].start]
    return texts


def _with_plain_spaces(statement: Statement) -> Statement:
    """DuckDB replaces other white space before it parses, which would move its nodes away from their tokens."""
    if statement.text.isascii():
        return statement
    parts = []
    end = 0
    for token in statement.tokens:
        parts += [
            re.sub(r"[^\0-\x7f]", " ", statement.text[end : token.start]),
            statement.text[token.start : token.end],
        ]
        end = token.end
    return Statement("".join(parts))
