"""Applies to a statement what the server tells of its tables' columns beyond their stored types."""

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Any

from tidemark._client.connection import Description
from tidemark._client.errors import InvalidError
from tidemark._client.warnings import warn
from tidemark._engine.emulation.rewrite import emulate_types, refuse_text_comparisons
from tidemark._engine.parameters import by_name
from tidemark._engine.plainviews import PlainViews, expanded, query_tree
from tidemark._engine.syntax.lineage import Lineage
from tidemark._engine.syntax.parser import parse
from tidemark._engine.syntax.statement import Statement
from tidemark._engine.syntax.tree import Tree

from .collations import CollationCheck, collated_keys
from .hidden import exclude_from_stars, unnamed
from .texttypes import TextComparisons, TextType, text_types
from .unseen import describe_own_views, has_query, named_warnings, reads_all_columns, suspected_types
from .warnings import may_read


def for_columns(
    text: str,
    statements: list[Statement],
    tables: Sequence[Description],
    parameters: Any,
    search_path: Callable[[], list[str]],
    collations: CollationCheck,
    views: PlainViews,
    frames: Mapping[str, str],
) -> str:
    """Returns the text to run, and warns of the comparisons as text that are left, or refuses them.

    statements has its own, and the definitions and views that it uses. frames has the full name of the table that each stands for, or nothing.
    """
    described = {table.name: table for table in tables}
    hidden = {table.name: table.hidden_columns for table in tables}
    has_types = any(may_read(each, key.column) or reads_all_columns(each) for key in text_types(described) for each in statements)
    if not has_types and all(unnamed(names, statements) == list(names) for names in hidden.values()):
        return text
    path, values = search_path(), by_name(parameters)
    unseen = describe_own_views(statements[1 : len(statements) - len(views)], described, views, path)
    types = {key: kind for key, kind in text_types(described).items() if any(may_read(each, key.column) for each in statements)}
    columns = {name: table.schema.names for name, table in described.items()}
    messages = []
    statement = Statement(text)
    parts = _divided(statement)
    if has_query(Statement(" ".join(part for part in parts if isinstance(part, str)))):
        if statement.document.get("error_type") == "parser":  # which DuckDB is to report
            return text
        unseen.append(statements[0])
    for at, part in enumerate(parts):
        if isinstance(part, str):
            continue
        tree = part
        if views:
            try:
                tree = _tree_of(expanded(tree.statement, views, described, path)) or tree
            except InvalidError:  # too large
                unseen += [view.statement for view in views.values()]
        plain_frames = dict.fromkeys(frames, "")  # a statement needs all columns of the rows that it changes
        exclude_from_stars(Lineage(tree, columns, path, plain_frames), hidden)
        emulate_types(tree, described, path, values, frames)
        lineage = Lineage(tree, columns, path, frames)
        misread = TextComparisons(lineage, types, values).misread_types()
        if misread:  # a view that an earlier release has accepted stays readable
            refuse_text_comparisons(misread - _misread_in_views(views, described))
        messages += sorted(each.warning() for each in misread)
        keys = collated_keys(lineage, types)
        messages += [key.warning for key in keys if not key.can_check]
        collations.keys = [*collations.keys, *(key for key in keys if key.warning not in messages)]
        if tree.is_changed:
            parts[at] = _text_within(statement, tree)
            text = "".join(each if isinstance(each, str) else each.statement.text for each in parts)
        if tree.statement.computes_names():
            unseen.append(tree.statement)
    if unseen:
        refuse_text_comparisons(suspected_types(text_types(described), statements, unseen))
        messages += named_warnings(types, statements)
    for message in dict.fromkeys(messages):
        warn(message)
    return text


def _misread_in_views(views: PlainViews, tables: Mapping[str, Description]) -> set[TextType]:
    columns = {name: table.schema.names for name, table in tables.items()}
    found: set[TextType] = set()
    for view in views.values():
        with suppress(InvalidError):  # too large
            tree = query_tree(expanded(view.statement, views, tables))
            emulate_types(tree, tables)
            found |= TextComparisons(Lineage(tree, columns), text_types(tables), {}).misread_types()
    return found


def _divided(statement: Statement) -> list[Tree | str]:
    """Returns the queries of a statement, and the text around them."""
    for query in statement, statement.final_query:
        if query and statement.text.endswith(query.text) and (tree := _tree_of(query)):
            return [statement.text.removesuffix(query.text), tree]
    numbered = statement.with_numbered_parameters()
    parts: list[Tree | str] = []
    done = 0
    for opening, closing in numbered.subqueries():  # as in COPY (query) TO
        start, end = numbered.tokens[opening].end, numbered.tokens[min(closing, len(numbered.tokens) - 1)].start
        if tree := _tree_of(Statement(numbered.text[start:end])):
            parts += [numbered.text[done:start], tree]
            done = end
    return [*parts, numbered.text[done:]] if parts else [statement.text]


def _text_within(statement: Statement, query: Tree) -> str:
    """The FROM of an UPDATE or DELETE is parsed as a query, but cannot be printed as one."""
    is_from_clause = statement.keyword(0) in ("update", "delete") and query.statement.keyword(0) == "from"
    return query.text().removeprefix("SELECT * ") if is_from_clause else query.text()


def _tree_of(query: Statement) -> Tree | None:
    document = parse(query.text, is_verbose=True)
    return Tree(query, document) if document.query else None
