"""The passes that give a number its own digits when it becomes text."""

import re
from collections.abc import Callable, Sequence

import pyarrow as pa

from tidemark._engine.syntax.lineage import Source, Stored
from tidemark._engine.syntax.node import Node
from tidemark._engine.syntax.parser import VARIABLE
from tidemark._engine.syntax.tree import Tree, constant_text, is_untyped

from .corrections import replace_once
from .numbers import DECIMAL, bare_casts, is_cast_to_text, printed_values
from .session import Session
from .texts import LEADING_POINT

_EXTRACTS = "extracts_json"  # a field of a node, which DuckDB ignores and a copy keeps
_MAKES_ARRAY = ("list", "array_agg", "list_value", "ARRAY_CONSTRUCTOR")
_MATCHES = re.compile(r"!?~~\*?|(not_)?i?like_escape")
_TO_TEXT = ("->>", "json_extract_string", "json_extract_path_text")

# DuckDB reads a number with a fraction as a float. So such numbers become strings that begin with a zero byte, which no jsonb has,
# and lose their quotes after the extraction. The first replacement finds strings too, in order to skip them, and the second
# removes what it has put after those.
_STRING_OR_FRACTION = r'("(?:[^"\\]|\\.)*")|(-?\d+[.eE][\d.eE+-]*)'
_QUOTED = rf"""replace(replace(regexp_replace(CAST(CAST($1 AS JSON) AS VARCHAR), '{_STRING_OR_FRACTION}', '\1"' || chr(1) || '\2"', 'g'),
    '"' || chr(1) || '"', ''), chr(1), '\u0000')"""
_QUOTED_NUMBER = r'^\x00([\d.eE+-]+)$|"\\u0000([\d.eE+-]+)"'
_LAST_ZEROS = r"\d*?)0*$"

MARKS = (_QUOTED_NUMBER, _LAST_ZEROS, LEADING_POINT)
"""A query that has got other digits than before release 0.12.0 has one of these texts."""

PROTECTED_JSON = f"CAST({_QUOTED} AS JSON)"
"""Is JSON whose numbers DuckDB's functions leave as they are. `restored` must follow."""


def restored(json: str) -> str:
    """Takes an expression of JSON with protected numbers."""
    return rf"CAST(regexp_replace({json}, '{_QUOTED_NUMBER}', '\1\2', 'g') AS JSON)"


def without_added_zeros(value: str, scale: int) -> str:
    """Returns the text of a decimal, which has no zero at its end beyond a scale."""
    return rf"rtrim(regexp_replace(CAST({value} AS VARCHAR), '(\.\d{{{scale}}}{_LAST_ZEROS}', '\1'), '.')"


def mark_extraction(node: Node) -> None:
    """Takes a call or operator that reads one part of a JSON value."""
    node[_EXTRACTS] = True


def keep_json_digits(tree: Tree, session: Session) -> None:
    """Only a part in which there may be a fraction is read a second time."""
    for node in tree.nodes if session.corrects_digits else ():
        operands = [node["lhs"], node["expr"]] if node.kind == "LAMBDA" else node.arguments
        if not node.pop(_EXTRACTS, False) or len(operands) != 2 or any(map(is_untyped, operands)):
            continue
        function = "json_extract_string" if node.function in _TO_TEXT else "json_extract"
        part = f"{function}({_QUOTED}, $2)"
        exact = restored(part) if function == "json_extract" else rf"regexp_replace({part}, '{_QUOTED_NUMBER}', '\1\2', 'g')"
        replace_once(tree, node, rf"CASE WHEN regexp_matches({function}($1, $2), '\d[.eE]') THEN {exact} ELSE {function}($1, $2) END", *operands)


def print_unscaled(tree: Tree, session: Session) -> None:
    """A numeric without a scale is stored with a fixed one, so its text loses the zeros that this has added."""
    values = list({id(each): each for each in printed_values(tree)}.values()) if session.corrects_digits else []
    if not values:
        return
    scales = Scales(tree, session)
    values = list(filter(scales.may_be_unscaled, values))
    type_of = tree.types([*values, *(each for value in values for each in scales.terms(value) if isinstance(each, Node))])
    changes = [(value, scales.of(value, type_of)) for value in values if DECIMAL.fullmatch(type_of(value) or "")]
    for value, (scale, is_unscaled) in changes:
        if not is_unscaled:
            continue
        if _depends_on_last_zeros(tree, tree.parent(value), scale):
            session.notices.add("a numeric without a scale does not keep the zeros at its end here, so its text has none; compare it as a number")
        tree.replace(value, without_added_zeros("$1", scale), value)


def _depends_on_last_zeros(tree: Tree, text: Node, scale: int) -> bool:
    """Reports whether a query tests the decimals in the text of a number. Of 9.5 and 9.50, only one would pass in PostgreSQL."""
    user = tree.parent(text)
    compared = (constant_text(other) or "" for one, _, other in user.comparisons() if one is text)
    if any(re.search(rf"\.\d{{{scale + 1},}}$", each) for each in compared):
        return True
    pattern = constant_text(user.arguments[1]) if _MATCHES.fullmatch(user.function) and user.arguments[0] is text else None
    return pattern is not None and "." in pattern and not pattern.endswith("%")


def print_unscaled_elements(tree: Tree, session: Session) -> None:
    """Is `print_unscaled` for the arrays that become text."""
    arrays = [node.child for node in tree.nodes if is_cast_to_text(node)] + [each for call in tree.calls("array_to_string") for each in call.arguments[:1]]
    if not arrays or not session.corrects_digits:
        return
    scales = Scales(tree, session)
    arrays = [each for each in arrays if scales.may_be_unscaled_array(each)]
    type_of = tree.types([*arrays, *(each for array in arrays for each in scales.terms(array) if isinstance(each, Node))])
    changes = [(array, scales.of(array, type_of)) for array in arrays if re.fullmatch(rf"{DECIMAL.pattern}\[\]", type_of(array) or "")]
    for array, (scale, is_unscaled) in changes:
        if is_unscaled:
            tree.replace(array, f"list_transform($1, lambda {VARIABLE}: {without_added_zeros(VARIABLE, scale)})", array)


class Scales:
    """Finds the decimals that PostgreSQL prints of a value in any case."""

    def __init__(self, tree: Tree, session: Session) -> None:
        self._tables = session.described()
        self._lineage = session.lineage(tree)
        self._bare_casts = {id(node) for node, _ in bare_casts(tree, "numeric")}

    def _operands(self, value: Source) -> Sequence[Source]:
        if isinstance(value, Stored) or id(value) in self._bare_casts:
            return []
        return value.arguments if value.function in ("+", "-", "*", "%", "abs", "sum") else self._lineage.passed(value)

    def terms(self, value: Source) -> list[Source]:
        """Returns what a value is computed from. The operand of a cast to numeric comes with that cast."""
        found = {id(value): value}
        pending = [value]
        while pending:
            each = pending.pop()
            operands = [each.child] if isinstance(each, Node) and id(each) in self._bare_casts else self._operands(each)
            pending += [operand for operand in operands if id(operand) not in found]
            found |= {id(operand): operand for operand in operands}
        return list(found.values())

    def may_be_unscaled(self, value: Source) -> bool:
        """Spares most statements the plan that tells the types."""
        return any(self._is_unscaled(each) if isinstance(each, Stored) else id(each) in self._bare_casts for each in self.terms(value))

    def may_be_unscaled_array(self, value: Node) -> bool:
        """Is `may_be_unscaled` for a value that is stored or made as an array."""
        terms = self.terms(value)
        is_stored = any(isinstance(each, Stored) and pa.types.is_list(self._stored_type(each)) for each in terms)
        is_made = any(isinstance(each, Node) and (each.function or each.type) in _MAKES_ARRAY for each in terms)
        return (is_stored or is_made) and self.may_be_unscaled(value)

    def _stored_type(self, column: Stored) -> pa.DataType:
        return self._tables[column.table].schema.field(column.column).type

    def _element_type(self, column: Stored) -> pa.DataType:
        kind = self._stored_type(column)
        return kind.value_type if pa.types.is_list(kind) else kind

    def _is_unscaled(self, column: Stored) -> bool:
        return bool(self._tables[column.table].unscaled_columns.get(column.column, self._element_type(column) == pa.decimal128(38, 9)))

    def of(self, value: Source, type_of: Callable[[Node], str | None], path: frozenset[int] = frozenset()) -> tuple[int, bool]:
        """Returns that number, and whether the value has more here. path has the ids of the expressions around it."""
        if isinstance(value, Stored):
            kind = self._element_type(value)
            return (0, True) if self._is_unscaled(value) else (kind.scale if pa.types.is_decimal(kind) else 0, False)
        if id(value) in self._bare_casts:
            is_fixed = type_of(value.child) in ("FLOAT", "DOUBLE", "VARCHAR")
            return (0, True) if is_fixed else self.of(value.child, type_of, path)
        parts = [self.of(each, type_of, path | {id(value)}) for each in self._operands(value) if id(each) not in path]
        if not parts:
            size = DECIMAL.fullmatch(type_of(value) or "")
            return int(size[2]) if size else len((value.text or "").partition(".")[2]), False
        scales = [scale for scale, _ in parts]
        is_computed = value.function in ("+", "-", "%")  # any other expression has the scale of one of its operands
        return sum(scales) if value.function == "*" else max(scales) if is_computed else min(scales), any(more for _, more in parts)
