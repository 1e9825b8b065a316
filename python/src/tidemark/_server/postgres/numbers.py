"""The passes for the types of numbers, and for their text."""

import re

import pyarrow as pa

from tidemark._engine.syntax.node import Node
from tidemark._engine.syntax.tree import TEXT, Tree, is_untyped, type_of_cast, verb_of
from tidemark._engine.types import MAX_DIGITS

from .constants import exact_number
from .session import Session
from .texts import FLOAT_TEXTS

# The listener calls these smallint or integer, and the next bigint. The others are numeric, which has no integer division.
SMALL_INTEGERS = {"TINYINT", "SMALLINT", "INTEGER", "UTINYINT", "USMALLINT"}
INTEGERS = {*SMALL_INTEGERS, "UINTEGER", "BIGINT"}
WHOLE_NUMBERS = {*INTEGERS, "UBIGINT", "HUGEINT"}
DECIMAL = re.compile(r"DECIMAL\((\d+), ?(\d+)\)")
NUMERIC_SCALE = 18  # of a float or text that is cast to numeric
_MAKES_FLOATS = re.compile(r"date_part|extract|float[48]?|double|real|floor|ceil(ing)?|round|trunc|sign|pow(er)?|percentile_cont")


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
            template = f"{verb_of(node)}($1 AS DECIMAL({MAX_DIGITS}, {NUMERIC_SCALE}){brackets})"
        else:
            is_rounded = any(each.function in ("round", "trunc") for each in tree.ancestors(node))
            template = _as_numeric(given, is_rounded)
        tree.replace(node, template, value)


def _as_numeric(given: str, is_rounded: bool) -> str:
    """Casts a float with as many digits as PostgreSQL keeps, or text."""
    text = {"DOUBLE": "printf('%.15g', $1)", "FLOAT": "printf('%.6g', $1)"}.get(given, "CAST($1 AS VARCHAR)")
    cast = f"CAST({text} AS DECIMAL({MAX_DIGITS}, {NUMERIC_SCALE}))"
    if is_rounded:
        return cast
    is_cut = rf"regexp_matches({text}, '\.\d{{{NUMERIC_SCALE}}}\d*[1-9]')"
    is_cut += f" OR CAST(CAST({cast} AS VARCHAR) AS DOUBLE) <> CAST({text} AS DOUBLE)"
    reason = (
        f"'numeric has {NUMERIC_SCALE} decimals here, too few for ' || {text} || '; round it, or write numeric(P, S)'"
    )
    return f"CASE WHEN {is_cut} THEN error({reason}) ELSE {cast} END"


def print_floats(tree: Tree, session: Session) -> None:
    """DuckDB writes the float 2026 as 2026.0. It matters because date_part gives floats, of which queries make labels and keys."""
    if not session.follows_postgres or session.objects.has_tables:
        return
    values = printed_values(tree)
    if not values or not _may_have_floats(tree, session):
        return
    type_of = tree.types(values)
    for value in {id(each): each for each in values if type_of(each) in ("FLOAT", "DOUBLE")}.values():
        without_zero = r"regexp_replace(CAST($1 AS VARCHAR), '\.0$', '')"
        tree.replace(value, FLOAT_TEXTS[type_of(value) or ""] if session.corrects_calls else without_zero, value)


def printed_values(tree: Tree) -> list[Node]:
    """Returns the expressions that become text."""
    values = [node.child for node in tree.nodes if is_cast_to_text(node)]
    joining = ("||", "concat", "concat_ws", "quote_literal")
    return values + [each for node in tree.calls(*joining) for each in node.arguments if each.kind not in ("CONSTANT", "STAR")]


def is_cast_to_text(node: Node) -> bool:
    return node.kind == "CAST" and node.child.kind != "CONSTANT" and "".join(type_of_cast(node)) in ("VARCHAR", "TEXT")


def _may_have_floats(tree: Tree, session: Session) -> bool:
    """Spares most statements the plan that tells the types."""
    words = set(tree.statement.words)
    if any(map(_MAKES_FLOATS.fullmatch, words)):
        return True
    columns = (column for table in session.described().values() for column in table.schema)
    return any(pa.types.is_floating(column.type) and column.name.lower() in words for column in columns)
