"""The passes for the types of numbers, and for the division of integers."""

import re

from ..._node import Node
from ..._sqltypes import MAX_DIGITS
from ..._tree import TEXT, UNTYPED, Tree, is_untyped, type_of_cast, verb_of
from .constants import exact_number
from .session import Session

# The listener calls these smallint or integer, and the next bigint. The others are numeric, which has no integer division.
_SMALL_INTEGERS = {"TINYINT", "SMALLINT", "INTEGER", "UTINYINT", "USMALLINT"}
INTEGERS = {*_SMALL_INTEGERS, "UINTEGER", "BIGINT"}
WHOLE_NUMBERS = {*INTEGERS, "UBIGINT", "HUGEINT"}
DECIMAL = re.compile(r"DECIMAL\((\d+), ?(\d+)\)")
_NUMERIC_SCALE = 18  # of a float or text that is cast to numeric


def bare_casts(tree: Tree, name: str) -> list[tuple[Node, str]]:
    """Returns the casts to numeric or to float without a precision, each with that name and any brackets."""
    spellings = ("numeric", "decimal", "dec") if name == "numeric" else (name,)
    return [(node, name + type_of_cast(node)[1]) for node in tree.nodes if tree.written_type(node) in spellings]


def cast_floats(tree: Tree, session: Session) -> None:
    """DuckDB's float has 32 bits, and PostgreSQL's 64."""
    for node, kind in bare_casts(tree, "float"):
        tree.cast(node, kind.replace("float", "DOUBLE"))


def cast_numerics(tree: Tree, session: Session) -> None:
    """DuckDB's numeric has three decimals, and PostgreSQL's all that its value has."""
    casts = [(node, kind) for node, kind in bare_casts(tree, "numeric") if not is_untyped(node.child)]
    type_of = tree.types(node.child for node, _ in casts)
    for node, kind in casts:
        value, brackets = node.child, kind.removeprefix("numeric")
        given = (type_of(value) or "").rstrip("[]")
        if DECIMAL.fullmatch(given):
            template = "$1"
        elif given in WHOLE_NUMBERS:  # beside 38 digits, DuckDB would round the decimals of another value
            template = f"{verb_of(node)}($1 AS DECIMAL({28 if given == 'HUGEINT' else 20}, 0){brackets})"
        elif given == TEXT and (exact := exact_number(value.text or "")):
            template = exact
        elif brackets or node["try_cast"] or given == "BOOLEAN":
            template = f"{verb_of(node)}($1 AS DECIMAL({MAX_DIGITS}, {_NUMERIC_SCALE}){brackets})"
        else:
            is_rounded = any(each.function in ("round", "trunc") for each in tree.ancestors(node))
            template = _as_numeric(given, is_rounded)
        tree.replace(node, template, value)


def _as_numeric(given: str, is_rounded: bool) -> str:
    """Casts a float with as many digits as PostgreSQL keeps, or text."""
    text = {"DOUBLE": "printf('%.15g', $1)", "FLOAT": "printf('%.6g', $1)"}.get(given, "CAST($1 AS VARCHAR)")
    cast = f"CAST({text} AS DECIMAL({MAX_DIGITS}, {_NUMERIC_SCALE}))"
    if is_rounded:
        return cast
    is_cut = rf"regexp_matches({text}, '\.\d{{{_NUMERIC_SCALE}}}\d*[1-9]')"
    is_cut += f" OR CAST(CAST({cast} AS VARCHAR) AS DOUBLE) <> CAST({text} AS DOUBLE)"
    reason = (
        f"'numeric has {_NUMERIC_SCALE} decimals here, too few for ' || {text} || '; round it, or write numeric(P, S)'"
    )
    return f"CASE WHEN {is_cut} THEN error({reason}) ELSE {cast} END"


def divide_integers(tree: Tree, session: Session) -> None:
    divisions = [node for node in tree.calls("/") if len(node.arguments) == 2]
    if not divisions:
        return
    integers = INTEGERS
    sums = [node for node in tree.calls("sum") if len(node.arguments) == 1]
    type_of = tree.types(node.arguments[0] for node in sums)
    small_sums = [node for node in sums if type_of(node.arguments[0]) in _SMALL_INTEGERS]
    if session.follows_postgres:  # these get PostgreSQL's types, which decide how they are divided
        for node in small_sums:
            tree.replace(node, "CAST($1 AS BIGINT)", node)
        for node in tree.calls("date_part"):
            tree.replace(node, "CAST($1 AS DOUBLE)", node)
    elif small_sums:
        integers = integers | {"HUGEINT"}

    def is_integer(operand: Node) -> bool:
        kind = type_of(operand)
        if kind == TEXT:
            return (operand.text or "").strip().lstrip("+-").isdigit()
        if session.follows_postgres:
            return kind in integers or kind in (None, UNTYPED)  # // also divides floats
        return kind in integers or id(operand) in session.parameters.whole_numbers

    while divisions:  # a quotient that has become an integer may be divided again
        type_of = tree.types(operand for node in divisions for operand in node.arguments)
        found = [node for node in divisions if all(map(is_integer, node.arguments))]
        if not found or not session.follows(
            "/ of two integers keeps the fraction here, and drops it in PostgreSQL"
        ):
            return
        for node in found:
            left, right = node.arguments
            for one, other in (left, right), (right, left):
                if one.kind == "PARAMETER" and type_of(other) in integers:  # DuckDB would not infer that
                    tree.replace(one, "CAST($1 AS BIGINT)", one)
            tree.replace(node, "$1 // $2", left, right)
        divisions = [node for node in divisions if node.function == "/"]
