"""Applies to a statement what the server tells of its tables' columns beyond their stored types."""

from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any

from tidemark._client.connection import Description
from tidemark._client.errors import InvalidError
from tidemark._client.warnings import warn
from tidemark._engine.parameters import by_name
from tidemark._engine.plainviews import PlainViews, expanded
from tidemark._engine.syntax.lineage import Lineage
from tidemark._engine.syntax.parser import parse
from tidemark._engine.syntax.statement import Statement
from tidemark._engine.syntax.tree import Tree

from .collations import CollationCheck, collated_keys
from .hidden import exclude_from_stars, unnamed
from .texttypes import TextComparisons, named_warnings, text_types
from .warnings import may_read


def for_columns(
    text: str,
    statements: list[Statement],
    tables: Sequence[Description],
    parameters: Any,
    search_path: Callable[[], list[str]],
    collations: CollationCheck,
    views: PlainViews,
) -> str:
    """Warns of comparisons as text, and returns the text to run. statements has its own, and the definitions and views that it uses."""
    types = text_types({table.name: table.text_types for table in tables})
    types = {key: kind for key, kind in types.items() if any(may_read(each, key.column) for each in statements)}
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
        columns = {table.name: table.schema.names for table in tables}
        lineage = Lineage(tree, columns, search_path())
        messages += TextComparisons(lineage, types, by_name(parameters)).warnings()
        keys = collated_keys(lineage, types)
        messages += [key.warning for key in keys if not key.can_check]
        collations.keys = [key for key in keys if key.warning not in messages]
        exclude_from_stars(lineage, hidden)
        if tree.is_changed:
            text = text.removesuffix(original) + tree.text()
    for message in dict.fromkeys(messages):
        warn(message)
    return text


def _tree_of(statement: Statement) -> Tree | None:
    """Takes a query, or a statement that ends with one."""
    for query in statement, statement.final_query:
        if query and statement.text.endswith(query.text) and (document := parse(query.text, is_verbose=True)).query:
            return Tree(query, document)
    return None
