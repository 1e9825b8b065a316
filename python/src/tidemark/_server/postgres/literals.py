"""The passes for constants in quotes, which include the parameters without a type."""

import re

import pyarrow as pa

from tidemark._engine.checks.constants import count_decimals
from tidemark._engine.emulation.values import mark_texts
from tidemark._engine.syntax.lineage import Stored
from tidemark._engine.syntax.node import Node
from tidemark._engine.syntax.tree import TEXT, UNTYPED, Tree, is_untyped, type_of_cast
from tidemark._engine.types import MAX_DIGITS

from .constants import BYTES, CONVERTED, HEX_BYTES, constant, elements, exact_number, untyped_array
from .numbers import DECIMAL, WHOLE_NUMBERS
from .session import Session

_INSTANT = re.compile(r"(\d{4}-\d\d-\d\d)[T ]\d\d:\d\d(?::\d\d(?:\.(\d+))?)?(?:Z|[+-]\d\d(?::?\d\d)?)?")
_KEY_TYPES = {"SMALLINT", "INTEGER", "BIGINT", "INT", "INT2", "INT4", "INT8", "TEXT", "VARCHAR", "UUID", "DATE"}
_UNIT_DIGITS = {"TIMESTAMP_S": 0, "TIMESTAMP_MS": 3}

_Peers = tuple[list[Node], bool]  # expressions that get one type, and whether DuckDB rounds decimals to find it


def read_arrays_and_bytes(tree: Tree, session: Session) -> None:
    """DuckDB would refuse an array in braces, and read only the first byte of a bytea as hex."""
    for node in tree.nodes:
        if node.subquery_type == "ANY" and node["comparison_type"] == "COMPARE_EQUAL":
            _in_array(tree, session, node)
        elif node.kind == "CAST" and (text := node.child.text):
            kind, brackets = type_of_cast(node)
            if brackets == "[]" and text.startswith("{"):
                tree.replace(node.child, constant(text, f"{kind if kind in CONVERTED else 'VARCHAR'}[]"))
            elif not brackets and kind in BYTES and HEX_BYTES.fullmatch(text):
                tree.replace(node, constant(text, kind))
        elif node.function in ("@>", "<@", "&&") or node.operator in ("=", "<>"):
            _beside_array(tree, session, node.arguments or [node.left, node.right])


def _beside_array(tree: Tree, session: Session, operands: list[Node]) -> None:
    """Reads a constant in braces that is compared with a stored array of text. Its elements stay without a type."""
    for one, other in zip(operands, reversed(operands), strict=True):
        if not one.text or not one.text.startswith("{") or not other.column:
            continue
        sources = session.lineage(tree).referred(other)
        if len(sources) != 1 or not isinstance(column := sources[0], Stored):
            continue
        kind = session.described()[column.table].schema.field(column.column).type
        if pa.types.is_list(kind) and pa.types.is_string(kind.value_type):
            tree.replace(one, untyped_array(one.text))


def _in_array(tree: Tree, session: Session, node: Node) -> None:
    """Turns = ANY (array) into IN, where the elements of an array without a type get that of the other operand."""
    call = next(iter(node.query.select_list), Node())
    if call.function != "unnest" or tree.index(call) is not None:  # the parser adds this call
        return
    (array,) = call.arguments
    mark_texts(array)
    items, operands = _constants_of(array)
    if array.kind == "PARAMETER":
        session.arrays.add(array.identifier)
    if array.kind != "CAST" and is_untyped(array):
        tree.replace(node, "$1 IN ($2)", node.child, array)
    elif (text := array.text) is not None and not text.startswith("["):
        values = ", ".join(constant(each, "") for each in elements(text))
        tree.replace(node, f"$1 IN ({values or 'SELECT NULL WHERE false'})", node.child)
    elif items:  # a scan takes these as its filter, and nothing from a subquery
        tree.replace(node, f"$1 IN ({', '.join(items)})", node.child, *operands)


def _constants_of(array: Node) -> tuple[list[str], list[Node]]:
    """Returns a template for each element of an array of constants, and their operands from $2 on. Any other expression has none."""
    if array.kind == "CAST":
        kind, brackets = type_of_cast(array)
        if brackets != "[]" or kind not in _KEY_TYPES:
            return [], []
        if (text := array.child.text) and text.startswith("{"):
            return [constant(each, kind) for each in elements(text)], []
        items, operands = _constants_of(array.child)
        return [f"CAST({each} AS {kind})" for each in items], operands
    is_list = array.function == "list_value" or array.type == "ARRAY_CONSTRUCTOR"
    if not is_list or any((each.child if each.kind == "CAST" else each).kind != "CONSTANT" for each in array.arguments):
        return [], []
    return [f"${number + 2}" for number in range(len(array.arguments))], array.arguments


def type_constants(tree: Tree, session: Session) -> None:
    """The columns of VALUES and UNION come first, since they give other expressions their types."""
    columns = [column for node in tree.nodes for column in _columns_of(node)]
    _constants(tree, [group for group in columns if _may_lose(*group)])
    groups = list(map(_peers, tree.nodes))
    _constants(tree, [group for group in groups if _may_lose(*group)])
    merged = [(peers, True) for peers, is_merged in columns + groups if is_merged and sum(each.kind != "CONSTANT" for each in peers) > 1]
    unions = [node for node in tree.nodes if node.type == "SET_OPERATION_NODE"]
    if (merged or unions) and _may_have_several_scales(tree, session):
        lacks_types = tree.lacks_types  # most of these values are no numbers, so unknown types deserve no notice
        for _ in merged:  # a value that has got more decimals may be merged again
            tree.find_nodes()
            if not _constants(tree, merged):
                break
        _warn_of_rounded_stars(tree, session, unions)
        tree.lacks_types = lacks_types


def _may_have_several_scales(tree: Tree, session: Session) -> bool:
    """Spares most statements the plan that tells the types. An exact quotient has more decimals than the amounts beside it."""
    columns = (column.type for table in session.described().values() for column in table.schema)
    has_quotient = session.follows_postgres and session.stores_result and "/" in tree.statement.words
    return has_quotient or len({kind.scale for kind in columns if pa.types.is_decimal(kind)}) > 1


def _warn_of_rounded_stars(tree: Tree, session: Session, unions: list[Node]) -> None:
    """A column that a * stands for cannot get a cast."""
    tree.find_nodes()
    lineage = session.lineage(tree)
    outputs = [output for node in unions if len(_rows_of(node)) < len(node.branches) for output in lineage.outputs(node)]
    type_of = tree.types(each for output in outputs for each in output.sources if isinstance(each, Node) and each.kind != "CONSTANT")
    for output in outputs:
        sizes = []
        for each in output.sources:
            if isinstance(each, Stored):
                kind = session.described()[each.table].schema.field(each.column).type
                sizes += [(kind.precision, kind.scale)] if pa.types.is_decimal(kind) else []
            elif each.kind != "CONSTANT" and (match := DECIMAL.fullmatch(type_of(each) or "")):
                sizes.append((int(match[1]), int(match[2])))
        if sizes and max(digits - scale for digits, scale in sizes) + max(scale for _, scale in sizes) > MAX_DIGITS:
            session.notices.add(f'the queries of a UNION give "{output.name}" different decimals, so some are rounded; name the columns in place of *')


def _constants(tree: Tree, groups: list[_Peers]) -> bool:
    """DuckDB gives a constant in quotes, as an untyped parameter is, the type beside it, and drops what does not fit.

    Reports whether a decimal has got another scale.
    """
    has_cast = False
    type_of = tree.types(peer for peers, _ in groups for peer in peers)
    for peers, is_merged in groups:
        kinds = [type_of(peer) or "" for peer in peers]
        scales = [int(match[2]) for match in map(DECIMAL.fullmatch, kinds) if match]
        is_exact = (scales or WHOLE_NUMBERS.intersection(kinds)) and {"FLOAT", "DOUBLE"}.isdisjoint(kinds)
        for peer in peers:
            text = peer.text or ""
            if is_exact and count_decimals(text) and (exact := exact_number(text)):
                tree.replace(peer, exact)
                scales.append(count_decimals(text))
            elif instant := _INSTANT.fullmatch(text):
                _instant(tree, peer, instant, set(kinds) - {TEXT, UNTYPED})
        for peer, kind in zip(peers, kinds, strict=True):
            match = DECIMAL.fullmatch(kind)
            whole_digits = int(match[1]) - int(match[2]) if match else 0
            if is_merged and is_exact and match and whole_digits + max(scales) > MAX_DIGITS:
                # DuckDB would keep all digits before the point, and round the others' decimals.
                tree.replace(peer, f"CAST($1 AS DECIMAL({MAX_DIGITS}, {max(scales)}))", peer)
                has_cast = True
    return has_cast


def _instant(tree: Tree, node: Node, instant: re.Match[str], beside: set[str]) -> None:
    decimals = len((instant[2] or "").rstrip("0"))
    if beside == {"DATE"}:
        tree.replace(node, f"'{instant[1]}'")
    elif beside and all(decimals > _UNIT_DIGITS.get(kind, decimals) for kind in beside):
        tree.replace(node, "CAST($1 AS TIMESTAMP)", node)


def _columns_of(node: Node) -> list[_Peers]:
    if node.type not in ("EXPRESSION_LIST", "SET_OPERATION_NODE"):
        return []
    return [(list(column), True) for column in zip(*_rows_of(node), strict=False)]


def _rows_of(node: Node) -> list[list[Node]]:
    """Returns the rows of VALUES, or the columns of each query of a UNION, as far as their positions are known."""
    if node.type == "EXPRESSION_LIST":
        return list(node["values"])
    if node.type == "SET_OPERATION_NODE" and "NAME" not in node["setop_type"]:
        return [row for query in node.branches for row in _rows_of(query)]
    items = node.select_list
    return [items] if items and all(each.kind != "STAR" for each in items) else []


def _peers(node: Node) -> _Peers:
    match node.kind:
        case "COMPARISON":
            return [node.left, node.right], False
        case "BETWEEN":
            return [node["input"], node["lower"], node["upper"]], False
        case "OPERATOR" if node.type in ("COMPARE_IN", "COMPARE_NOT_IN", "OPERATOR_COALESCE", "ARRAY_CONSTRUCTOR"):
            return node.arguments, not node.type.startswith("COMPARE")
        case "CASE":
            return node.results, True
        case "SUBQUERY" if node.subquery_type == "ANY":
            return [node.child, *node.query.select_list[:1]], True
        case "FUNCTION" if node.function in ("+", "-", "*", "/", "//", "%", "mod", "nullif"):
            return node.arguments, False
        case "FUNCTION" if node.function in ("greatest", "least", "list_value"):
            return node.arguments, True
    return [], False


def _may_lose(peers: list[Node], is_merged: bool) -> bool:
    """Reports whether a constant has decimals or a time of day, so that the types beside it are worth asking for."""
    for peer in peers:
        text = peer.text
        if text is not None and (_INSTANT.fullmatch(text) or count_decimals(text)):
            return True
        if is_merged and text is None and _is_fraction(peer):
            return True
    return False


def _is_fraction(node: Node) -> bool:
    """Takes a number such as 1.5, or a parameter of the type numeric."""
    if node.kind == "CAST":
        return bool(count_decimals(node.child.text or ""))
    return node.is_fraction
