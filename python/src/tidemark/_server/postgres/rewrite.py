"""Rewrites a statement of a client of PostgreSQL, in DuckDB's syntax tree. One that needs no change keeps its text."""

import re
from functools import cache

from tidemark._engine.errors import ParseError
from tidemark._engine.names import in_duckdb_terms
from tidemark._engine.syntax.node import Node
from tidemark._engine.syntax.parser import parse, unparse
from tidemark._engine.syntax.statement import PIVOTS, Statement
from tidemark._engine.syntax.target import CREATE, CREATE_PLAIN_VIEW, CREATE_VIEW, target_of
from tidemark._engine.syntax.tree import Tree

from . import orders
from .dialect import needs_objects
from .functions import unsupported
from .names import result_names
from .parameters import NUMBERED
from .passes import run_passes
from .session import Session
from .tokens import STAND_INS, with_tight_arrows, with_values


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
    statement = _with_plain_spaces(in_duckdb_terms(Statement(query), session.tables, has_own_catalog=True))
    document = parse(statement.text, is_verbose=True)
    if "$" in statement.words and "statements" not in document:
        bound = with_values(Statement(text), session.parameters.next_use).text
        if bound != text:
            return rewrite(bound, session)
    if "statements" not in document:
        if STAND_INS["?"] in text and document["error_type"] == "parser":
            raise ParseError(f"{NUMBERED}, and ? is an operator of JSON: {document['error_message']}")
        is_pivot = document["error_type"] == "not implemented" and not PIVOTS.isdisjoint(statement.words)
        if is_pivot or document["error_type"] == "too deep":
            reason = "has a PIVOT without IN" if is_pivot else "is nested too deeply"
            inner = _subqueries(statement) if is_pivot else {}
            if needs_objects(statement.replaced(dict.fromkeys(inner, ""))):
                raise unsupported(f"the statement {reason}, so it cannot be given PostgreSQL's meaning")
            advice = "list its values after IN" if is_pivot else "move a part of it into a view"
            session.notices.add(f"the statement {reason}, so LIKE, numeric and all else may have DuckDB's meaning in it; {advice}")
            if inner:
                session.may_count_nulls = False
                texts = {at: each and rewrite(each, session) for at, each in inner.items()}
                session.column_names = []  # those were of a subquery
                return f"{head} {statement.replaced(texts).text}".lstrip()
        return text
    tree = _tree_of(statement, document, session)
    session.column_names = [] if head else result_names(tree)
    creates = target is not None and target.command in (CREATE, CREATE_VIEW, CREATE_PLAIN_VIEW)
    session.names_are_stored = creates or (target is not None and target.by_name)
    session.creates_table = target is not None and target.command == CREATE
    session.stores_result = creates and not session.keeps_result_types
    run_passes(tree, session)
    if tree.lacks_types:
        session.notices.add(
            "the types in this statement are not known, so its numbers and times may have DuckDB's meaning; move a part of it into a view"
        )
    if tree.is_changed:
        text = _text_of(tree, head)
    if session.open_orders and not session.objects.has_tables:  # a query of the catalog gets no notice
        if session.may_count_nulls and not head and orders.count_nulls(tree, session):
            session.counting_text = tree.text() if tree.is_changed else text
        if not session.counting_text:
            session.follows(orders.DIFFERENCE)
    return text


def _tree_of(statement: Statement, document: Node, session: Session) -> Tree:
    """Parses a statement again if it has JSON's arrows. That counts as a change only if they get other operands."""
    planner = cache(lambda: session.planner(statement))
    tight = with_tight_arrows(statement)
    if tight is statement or not (reparsed := parse(tight.text, is_verbose=True)).query:
        return Tree(statement, document, planner)
    tree = Tree(tight, reparsed, planner)
    for arrow in "->", "->>":
        for node in tree.calls(STAND_INS[arrow]):
            tree.restore(node, f"$1 {arrow} $2", *node.arguments)
            session.arrows.add(id(node))
    tree.is_changed = unparse(reparsed) != unparse(document)
    return tree


def _text_of(tree: Tree, head: str) -> str:
    changed = tree.text()
    if tree.statement.keyword(0) == "values" and (
        rows := re.fullmatch(r"(?s)SELECT \* FROM \((.*)\) AS valueslist", changed)
    ):
        changed = rows[1]  # so that parameters still get the types of the columns that they are inserted into
    return f"{head} {changed}".lstrip()


def _subqueries(statement: Statement) -> dict[int, str]:
    """Has the text of each outermost subquery at the index of its first token, and nothing at those of its others."""
    texts: dict[int, str] = {}
    for opening, closing in statement.subqueries():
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
