"""Checks the queries that are not in the tree of a statement: those of the user's own views and macros, and those that DuckDB has no tree for."""

import re
from collections.abc import Mapping, MutableMapping, Sequence
from contextlib import suppress
from dataclasses import replace

import pyarrow as pa

from tidemark._client.connection import Description
from tidemark._client.errors import InvalidError
from tidemark._engine.plainviews import PlainViews, expanded
from tidemark._engine.syntax.containers import ELEMENT
from tidemark._engine.syntax.lineage import Lineage, Stored
from tidemark._engine.syntax.parser import parse
from tidemark._engine.syntax.statement import Statement
from tidemark._engine.syntax.tree import Tree

from .texttypes import TextType, as_uuid, text_types, tracer_for
from .warnings import ordered_names

_PIVOTS = {"pivot", "pivot_wider", "unpivot", "pivot_longer"}
_ORDERS = re.compile(r"order|[<>]|between|summarize|median|greatest|least|.*(min|max|sort|quantile).*")
_COMPARES_ROWS = {"distinct", "all", "union", "intersect", "except", "natural", "summarize", "columns"}


def has_query(statement: Statement) -> bool:
    return not {"select", "summarize", *_PIVOTS}.isdisjoint(statement.words)


def reads_all_columns(statement: Statement) -> bool:
    has_star = any(node.kind == "STAR" for node in statement.nodes)
    return has_star or (has_query(statement) and "select" not in statement.words)


def describe_own_views(definitions: Sequence[Statement], tables: MutableMapping[str, Description], views: PlainViews, path: Sequence[str]) -> list[Statement]:
    """Adds the user's views to some tables, with the types of their columns. Their queries were rewritten when they were made.

    Returns the other definitions that read tables.
    """
    unseen = []
    for definition in reversed(definitions):  # a view's sources are found after it
        kind, name, _ = definition.created() or ("", "", False)
        query = definition.final_query
        table = None
        head = Statement(definition.text.removesuffix(query.text) if query else "")
        if kind == "view" and query and "." not in head.words and parse(query.text).query:
            aliases = head.words[head.words.index("(") + 1 : -2 : 2] if "(" in head.words else []
            with suppress(InvalidError):  # too large
                table = _described(expanded(query, views, tables, path), aliases, tables, path)
        if table is not None:
            tables.setdefault(f"default.{name}", replace(table, name=f"default.{name}"))
        elif "from" in definition.words or has_query(definition):
            unseen.append(definition)
    return unseen


def _described(query: Statement, aliases: Sequence[str], tables: Mapping[str, Description], path: Sequence[str]) -> Description | None:
    """Returns None unless it knows all columns of the result."""
    lineage = Lineage(Tree(query, parse(query.text, is_verbose=True)), {name: table.schema.names for name, table in tables.items()}, path)
    if not tables or not lineage.knows_columns(lineage.tree.query):
        return None
    types = text_types(tables)
    tracer = tracer_for(lineage, types)
    fields, told = [], {}
    for at, output in enumerate(lineage.outputs(lineage.tree.query)):
        name = aliases[at] if at < len(aliases) else output.name or f"#{at + 1}"
        origins = tracer.origins(output.sources)
        typed = [each for each in origins if isinstance(each, Stored) and each in types and types[each].fits(origins)]
        elements = list(tracer.trace(output.sources, (ELEMENT,)))
        is_list = any((each, (ELEMENT,) * types[each].is_list) in elements for each in typed)
        fields.append(pa.field(name, pa.list_(pa.string()) if is_list else pa.string()))
        if typed:
            told[name] = tables[typed[0].table].text_types[typed[0].column]
    return replace(next(iter(tables.values())), schema=pa.schema(fields), text_types=told, hidden_columns=())


def suspected_types(types: Mapping[Stored, TextType], statements: Sequence[Statement], unseen: Sequence[Statement]) -> list[TextType]:
    """Judges by their words which types some statements may compare as text. The queries of the unseen ones have no lineage."""
    words = [word for statement in statements for word in statement.words]
    pairs = list(zip(["", *words], words, strict=False))
    unseen_words = {word for statement in unseen for word in statement.words}
    pivots = not _PIVOTS.isdisjoint(unseen_words)
    by_position = any(before == "by" and word.isdigit() for before, word in pairs) and not pivots
    has_all_columns = any(map(reads_all_columns, unseen))
    compares_rows = has_all_columns and (by_position or not _COMPARES_ROWS.isdisjoint(words))
    orders = any(map(_ORDERS.fullmatch, words))
    texts = (token.text.strip("'") for statement in statements for token in statement.tokens)
    has_other_uuid = any(as_uuid(text) not in (None, text) for text in texts)
    suspects = []
    for kind in types.values():
        uses = [before for before, word in pairs if word == kind.column.lower()]
        if kind.keeps_order:
            is_suspect = kind.name == "uuid" and bool(uses) and has_other_uuid
        elif kind.keeps_equality:  # the values after ON become the names of columns
            is_suspect = orders and (compares_rows or any(before != "on" or not pivots for before in uses))
        else:  # PIVOT groups by the other columns
            is_suspect = bool(uses) or compares_rows or (has_all_columns and pivots and "group" not in unseen_words)
        suspects += [kind] if is_suspect else []
    return suspects


def named_warnings(types: Mapping[Stored, TextType], statements: Sequence[Statement]) -> list[str]:
    """Is for the types that are not refused. The statements may compare any column that they name."""
    named = [each for each in types.values() if any(each.column.lower() in statement.words for statement in statements)]
    ordered = {path[-1].lower() for path in ordered_names(list(statements))}
    collated = [each.collation_warning() for each in named if each.locale and each.column.lower() in ordered]
    return collated + [each.warning() for each in named if each.padded or not (each.keeps_order or each.emulated)]
