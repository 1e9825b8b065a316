"""The passes for functions and operators that DuckDB lacks, or gives another meaning."""

from collections.abc import Callable
from functools import partial

from tidemark._engine.syntax.node import Node
from tidemark._engine.syntax.tree import Tree, constant_text, is_untyped

from . import functions
from .constants import constant
from .corrections import keep_written
from .dialect import reads_catalog
from .functions import unsupported
from .session import Session

_LIKES = {"~~": "LIKE", "!~~": "NOT LIKE", "~~*": "ILIKE", "!~~*": "NOT ILIKE"}
_RESULT_TYPES = {"to_char": "VARCHAR", "to_date": "DATE", "to_timestamp": "TIMESTAMPTZ"}
_SUPPLIED = (*_RESULT_TYPES, "format", "initcap", "json_agg", "jsonb_agg", "json_build_object", "jsonb_build_object", "width_bucket")


def match_patterns(tree: Tree, session: Session) -> None:
    for node in tree.calls(*_LIKES):
        operands = node.arguments
        pattern = constant_text(operands[-1])
        if len(operands) == 2 and (pattern is None or "\\" in pattern):
            tree.replace(node, f"$1 {_LIKES[node.function]} $2 ESCAPE '\\'", *operands)
    for node in tree.calls("regexp_full_match", "regexp_matches", "~*", "!~*"):
        operands = node.arguments
        at = tree.index(node)
        is_negated = at is None and tree.parent(node).type == "OPERATOR_NOT"
        spelling = tree.word(tree.index(tree.parent(node)) if is_negated else at)
        if spelling in ("similar", "not"):
            _with_constant(tree, node, "SIMILAR TO", operands[1], functions.similar_to)
        elif spelling in ("~", "!"):
            ignores_case = len(operands) == 3 or node.function.endswith("*")
            flags = "si" if ignores_case else "s"
            negation = "NOT " if node.function.startswith("!") else ""
            tree.replace(node, f"{negation}regexp_matches($1, $2, '{flags}')", *operands)
        elif len(operands) in (2, 3) and _is_read_as_array(tree, node):
            given = constant_text(operands[2]) if operands[2:] else ""
            if given is None:
                raise unsupported("the flags of regexp_matches must be a constant")
            _with_constant(tree, node, "regexp_matches", operands[1], partial(functions.first_match, flags=given))
        elif node.function == "regexp_matches" and session.corrects_calls and not tree.filtered_by(node):  # PostgreSQL allows none there
            session.notices.add("regexp_matches gives a boolean here, and rows of arrays in PostgreSQL; use ~ or regexp_extract")


def _is_read_as_array(tree: Tree, call: Node) -> bool:
    """Finds (SELECT regexp_matches(...)) where only an array can be. DuckDB's function gives a boolean, on which programs rely elsewhere."""
    query = tree.parent(call)
    if call.function != "regexp_matches" or query.from_table.type != "EMPTY" or not any(item is call for item in query.select_list):
        return False
    subquery = tree.parent(query)
    if subquery.subquery_type != "SCALAR":
        return False
    user = tree.parent(subquery)
    takes_array = user.type in ("ARRAY_EXTRACT", "ARRAY_SLICE") or user.function in ("array_length", "array_to_string", "unnest")
    return takes_array and user.arguments[0] is subquery


def supply_functions(tree: Tree, session: Session) -> None:
    for node in tree.calls(*_SUPPLIED):
        if node.function in ("format", "to_char") and len(node.arguments) > 1:
            session.supplied.append((node.function, node.arguments))
        match node.function, node.arguments:
            case "format", [text, *values]:
                _with_constant(tree, node, "format", text, partial(functions.format_text, count=len(values)))
            case "to_char", [_, pattern]:
                _with_constant(tree, node, "to_char", pattern, functions.to_char)
            case "to_date" | "to_timestamp" as name, [_, pattern]:
                _with_constant(tree, node, name, pattern, partial(functions.from_char, kind=_RESULT_TYPES[name]))
            case "initcap", [text]:
                tree.replace(node, functions.INITCAP, text)
            case "width_bucket", [_, _, _, _] | [_, _]:
                _bucket(tree, node)
            case "json_agg" | "jsonb_agg", [_]:  # DuckDB's json_group_array takes no ORDER BY, FILTER or OVER
                tree.rename(node, "list")
                tree.replace(node, "to_json($1)", node)
                keep_written(node)
            case "json_build_object" | "jsonb_build_object", _:
                tree.rename(node, "json_object")


def _bucket(tree: Tree, call: Node) -> None:
    """A constant in quotes and a parameter need a type, since the template does not give them one."""
    operands = call.arguments
    for at, operand in enumerate(operands):
        is_array = len(operands) == 2 and at == 1
        if operand.text is not None:
            tree.replace(operand, constant(operand.text, "DECIMAL[]" if is_array else "DECIMAL"))
        elif is_untyped(operand) and operand.kind != "CAST":
            tree.replace(operand, f"CAST($1 AS {'DOUBLE[]' if is_array else 'INTEGER' if at == 3 else 'DOUBLE'})", operand)
    tree.replace(call, functions.WIDTH_BUCKET if len(operands) == 4 else functions.THRESHOLD_BUCKET, *operands)


def bin_times(tree: Tree, session: Session) -> None:
    """DuckDB's time_bucket takes only some pairs of types. Where it refuses, the times become microseconds."""
    calls = [(node, node.arguments) for node in tree.calls("date_bin") if len(node.arguments) == 3]
    for node, operands in calls:
        tree.replace(node, functions.DATE_BIN, *operands)
    if not calls or tree.is_valid():
        return
    for time in (each for _, operands in calls for each in operands[1:]):
        if time.text is None and not is_untyped(time):
            tree.replace(time, "date_trunc('microseconds', $1)", time)


def _with_constant(tree: Tree, node: Node, name: str, pattern: Node, template: Callable[[str], str | None]) -> None:
    """Replaces a call by what its pattern means."""
    text = constant_text(pattern)
    if text is None and not is_untyped(pattern):
        raise unsupported(f"the pattern of {name} must be a constant or a parameter")
    if text is None and name in _RESULT_TYPES:
        tree.replace(node, f"CASE WHEN $1 IS NULL AND false THEN CAST(CAST($2 AS VARCHAR) AS {_RESULT_TYPES[name]}) END", *node.arguments)
    elif text is not None and (expression := template(text)):
        tree.replace(node, expression, *node.arguments)


def expand_series(tree: Tree, session: Session) -> None:
    """In FROM, the alias of a series or an array also names its column. DuckDB would take it for the whole row."""
    for table in map(tree.parent, tree.calls("generate_series", "unnest") if session.is_strict else ()):
        if table.type == "TABLE_FUNCTION" and table.alias and not table.column_aliases:
            tree.will_change(table)
            table["column_name_alias"] = [table.alias]
    for node in tree.calls("generate_series"):
        parent = tree.parent(node)
        is_list = parent.function.startswith(("unnest", "list", "array", "len"))
        if parent.type == "TABLE_FUNCTION" or is_list:
            continue
        difference = "generate_series outside FROM gives one list here, and rows in PostgreSQL"
        if reads_catalog(tree.statement) or session.follows(difference):
            tree.replace(node, "unnest($1)", node)


def subtract_instants(tree: Tree, session: Session) -> None:
    """DuckDB counts the days between two instants by the calendar of the time zone, where some have 23 or 25 hours."""
    if session.is_utc:
        return
    calls = [(node, node.arguments) for node in tree.calls("-")]
    calls = [(node, pair) for node, pair in calls if len(pair) == 2 and not any(each.integer for each in pair)]
    type_of = tree.types(operand for _, pair in calls for operand in pair)
    for node, pair in calls:
        kinds = [type_of(operand) or "" for operand in pair]
        if "TIMESTAMP WITH TIME ZONE" in kinds and all(kind.startswith(("TIMESTAMP", "DATE")) for kind in kinds):
            in_utc = "timezone('UTC', CAST($1 AS TIMESTAMPTZ)) - timezone('UTC', CAST($2 AS TIMESTAMPTZ))"
            tree.replace(node, in_utc, *pair)
