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
from .texttypes import TextComparisons, TextType, named_warnings, text_types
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
    types = {key: kind for key, kind in text_types(described).items() if any(may_read(each, key.column) for each in statements)}
    hidden = {table.name: table.hidden_columns for table in tables}
    if not types and all(unnamed(names, statements) == list(names) for names in hidden.values()):
        return text
    tree = _tree_of(Statement(text))
    original = tree.statement.text if tree else ""
    unseen = len(statements) - 1  # whose queries are not in the tree
    if tree is not None and views:
        with suppress(InvalidError):  # too large
            tree = _tree_of(expanded(tree.statement, views, hidden, search_path()))
            unseen -= len(views)
    messages = named_warnings(types, statements) if tree is None or unseen else []
    if tree is not None:
        path, values = search_path(), by_name(parameters)
        columns = {table.name: table.schema.names for table in tables}
        exclude_from_stars(Lineage(tree, columns, path, frames), hidden)
        emulate_types(tree, described, path, values, frames)
        lineage = Lineage(tree, columns, path, frames)
        misread = TextComparisons(lineage, types, values).misread_types()
        if misread:  # a view that an earlier release has accepted stays readable
            refuse_text_comparisons(misread - _misread_in_views(views, described))
        messages += sorted(each.warning() for each in misread)
        keys = collated_keys(lineage, types)
        messages += [key.warning for key in keys if not key.can_check]
        collations.keys = [key for key in keys if key.warning not in messages]
        if tree.is_changed:
            text = text.removesuffix(original) + tree.text()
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


def _tree_of(statement: Statement) -> Tree | None:
    """Takes a query, or a statement that ends with one."""
    for query in statement, statement.final_query:
        if query and statement.text.endswith(query.text) and (document := parse(query.text, is_verbose=True)).query:
            return Tree(query, document)
    return None
