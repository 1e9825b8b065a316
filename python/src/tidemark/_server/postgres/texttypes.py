"""The pass for the text columns that have another type or a collation in PostgreSQL."""

import re
from collections.abc import Iterable, Mapping, Sequence
from functools import cache

from tidemark._client.connection import Description
from tidemark._client.quoting import quote_name
from tidemark._engine.checks.collations import CollatedKey, collated_origins
from tidemark._engine.checks.texttypes import TextComparisons, TextType, range_operands, sorted_values, text_types
from tidemark._engine.checks.warnings import may_read
from tidemark._engine.emulation.rewrite import emulate_types
from tidemark._engine.syntax.lineage import Lineage, Source, Stored
from tidemark._engine.syntax.node import Node
from tidemark._engine.syntax.parser import evaluate
from tidemark._engine.syntax.tree import Tree, constant_text, is_untyped, sql_of
from tidemark._engine.write.casts import TextColumn

from .session import Session

_SQL_TYPE, _COLLATION, _LABELS = b"tidemark.sql_type", b"tidemark.collation", b"tidemark.labels"
_LOCALE = re.compile(r"([a-z]{2,3})(?:[-_]([A-Z]{2}))?(\.[-\w]+)?")  # without options


def convert_intervals(tree: Tree, session: Session) -> None:
    """DuckDB cannot plan a query that computes with their text."""
    if session.is_strict:
        emulate_types(tree, session.described(), session.objects.catalog.path, only="interval")


def compare_text_types(tree: Tree, session: Session) -> None:
    """Compares, pads and collates as PostgreSQL does, and notes the comparisons that would still differ."""
    if not session.is_strict:
        return
    types = text_types(session.described())
    types = {key: kind for key, kind in types.items() if may_read(tree.statement, key.column)}
    if types or session.creates_table:
        lineage = session.lineage(tree)
        session.text_columns = [
            TextColumn(
                each.name,
                is_padded=bool(_padded_types(types, lineage.origins(each.sources))),
                metadata=_declaration(lineage, types, each.sources, session.described()) if session.creates_table else {},
            )
            for each in lineage.outputs(tree.query)
        ]
    if not types:
        return
    emulate_types(tree, session.described(), session.objects.catalog.path)
    session.notices.update(TextComparisons(session.lineage(tree), types, {}).warnings())
    if any(each.padded for each in types.values()):
        _refuse_mixed_padding(session, session.lineage(tree), types)
    if any(each.locale for each in types.values()):
        _collate(session, session.lineage(tree), types)


def _declaration(lineage: Lineage, types: Mapping[Stored, TextType], sources: list[Source], tables: Mapping[str, Description]) -> dict[bytes, bytes]:
    """Returns the metadata by which a new table's column keeps the type of its values. Package arrowcast of the server reads it."""
    origins = lineage.origins(sources)
    values = [each for each in origins if not _is_constant(each)]
    has_text = any(isinstance(each, Node) and constant_text(each) is not None for each in origins)  # which may be longer
    padded = _padded_types(types, origins)
    if padded and not _has_one_padding(types, origins, allows_longer=False):
        return {_SQL_TYPE: b"bpchar"}
    own = [tables[each.table].schema.field(each.column).metadata or {} if isinstance(each, Stored) else {} for each in values]
    own = [{key: each[key] for key in (_SQL_TYPE, _COLLATION, _LABELS) if key in each} for each in own]
    if own and own[0] and all(each == own[0] for each in own) and (_LABELS in own[0] or not has_text):
        return own[0]
    kinds = [types.get(each) if isinstance(each, Stored) else None for each in values]
    first = kinds[0] if kinds else None
    if first is None or not all(each and each.name == first.name for each in kinds):
        first = next((types[each] for each in collated_origins(lineage, types, sources)), None)
    if first is None:
        return {}
    return {_SQL_TYPE: first.name.encode()} | ({_COLLATION: first.locale.encode()} if first.locale else {})


def _is_constant(origin: Source) -> bool:
    return isinstance(origin, Node) and (constant_text(origin) is not None or is_untyped(origin) or origin.function == "error")


def _padded_types(types: Mapping[Stored, TextType], origins: Iterable[Source]) -> list[TextType]:
    return [types[each] for each in origins if isinstance(each, Stored) and each in types and types[each].padded]


def _has_one_padding(types: Mapping[Stored, TextType], origins: Sequence[Source], allows_longer: bool = True) -> bool:
    """Reports whether values that are equal as char(n) are sure to be equal as text. Some of the origins must be padded."""
    name = _padded_types(types, origins)[0].name
    size = int(re.sub(r"\D", "", name) or 0)

    def fits(origin: Source) -> bool:
        if isinstance(origin, Stored):
            return origin in types and types[origin].name == name
        text = constant_text(origin)
        if text is None:
            return _is_constant(origin) or (origin.function == "rpad" and origin.arguments[1].integer == str(size))
        return len(text) == size or (allows_longer and len(text) > size and not text.endswith(" "))

    return all(map(fits, origins))


def _refuse_mixed_padding(session: Session, lineage: Lineage, types: Mapping[Stored, TextType]) -> None:
    """One value may come from several sources, as in a UNION or CASE.

    Beside other text, PostgreSQL may drop the padding of a char(n). Beside another length or a constant it keeps it, but ignores it
    in comparisons, also in those of a view's readers.
    """
    tree = lineage.tree
    comparisons = TextComparisons(lineage, types, {})
    keys = [key for node in tree.nodes for key in comparisons.keys(node)]
    if session.stores_result and not session.creates_table:
        keys += [each.sources for each in lineage.outputs(tree.query)]
    mixed = [each for each in map(lineage.origins, keys) if _padded_types(types, each) and not _has_one_padding(types, each)]
    merged = [each.sources for node in tree.nodes if node.branches or node.type == "EXPRESSION_LIST" for each in lineage.outputs(node)]
    merged += [[node] for node in tree.nodes if node.kind in ("CASE", "OPERATOR", "FUNCTION") and not node.row_values]
    for origins in map(lineage.origins, merged):
        values = [each for each in origins if not _is_constant(each)]
        if 0 < len(_padded_types(types, values)) < len(values) and not _has_one_padding(types, values):
            mixed.append(origins)
    for origins in mixed:
        kind = _padded_types(types, origins)[0]
        session.notices.add(f'column "{kind.column}" has the type {kind.name}, and its padding would count beside other text; write rtrim({kind.column})')


def _collate(session: Session, lineage: Lineage, types: Mapping[Stored, TextType]) -> None:
    changes: dict[int, tuple[Node, str]] = {}
    for node in lineage.tree.nodes:
        sources = [*range_operands(lineage, node), *sorted_values(lineage, node)]
        if not sources or any(isinstance(each, Node) and each.kind == "COLLATE" for each in sources):
            continue
        key = CollatedKey(lineage, types, sources, can_check=False)
        if not key.warning:
            continue
        collation = _collation(key.locale)
        if node.function not in ("", "min", "max"):
            session.notices.add(f'{node.function} ignores the collation {key.locale} here; compare with CASE, or add COLLATE "C" to accept that')
            continue
        if not collation or node.subquery_type or node.expression.kind == "STAR":
            session.notices.add(key.warning)
            continue
        values = _sorted_by(lineage.tree, node) if "null_order" in node else sources[:1]  # which decides for the others
        changes |= {id(each): (each, collation) for each in values if isinstance(each, Node)}
    for node, collation in changes.values():
        lineage.tree.replace(node, f"$1 COLLATE {quote_name(collation)}", node)


def _sorted_by(tree: Tree, order: Node) -> Iterable[Node]:
    """The order of a DISTINCT aggregate must be one of its arguments."""
    call = tree.parent(tree.parent(order))
    arguments = call.arguments if call.get("distinct") else []
    return [order.expression, *(each for each in arguments if sql_of(each) == sql_of(order.expression))]


def _collation(locale: str) -> str:
    """Returns DuckDB's name for a locale, or nothing if it has none."""
    parts = _LOCALE.fullmatch(locale.replace("und", "en"))  # English has the root collation
    names = [f"{parts[1]}_{parts[2]}".lower(), parts[1]] if parts else []
    return next((name for name in names if name in _collations()), "")


@cache
def _collations() -> set[str]:
    return {name for (name,) in evaluate("SELECT collname FROM pragma_collations() WHERE collname <> $1", "nfc")}
