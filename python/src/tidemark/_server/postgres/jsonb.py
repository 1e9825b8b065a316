"""The passes for PostgreSQL's operators and functions of JSON. They also take structs, maps and the text of JSON."""

import json
import re
from decimal import Decimal
from typing import Any

from tidemark._client.quoting import quote_text
from tidemark._engine.errors import InvalidTextError, ParseError
from tidemark._engine.syntax.lineage import Lineage, Stored
from tidemark._engine.syntax.node import Node
from tidemark._engine.syntax.parser import VARIABLE
from tidemark._engine.syntax.tree import Tree, constant_text, is_untyped

from .constants import constant
from .digits import mark_extraction
from .functions import steps, unsupported
from .parameters import NUMBERED
from .session import Session
from .tokens import STAND_INS

_JSON = "CAST($1 AS JSON)"
_DUCKDB_PATH = re.compile(r"(?s)\$([.\[].*)?")
_STEP = f"""if(regexp_full_match({VARIABLE}, '-[0-9]+'), error('a path cannot have a negative index; use ->'),
    '/' || replace(replace({VARIABLE}, '~', '~0'), '/', '~1'))"""
_POINTER = steps(
    "path := CAST($2 AS VARCHAR[])",
    f"""CASE WHEN len(@path) = 0 THEN '$' WHEN list_count(@path) = len(@path)
        THEN list_aggregate(list_transform(@path, lambda {VARIABLE}: {_STEP}), 'string_agg', '') END""",
)
_ELEMENTS = "if(json_type(@value) = 'ARRAY', json_extract(@value, '$[*]'), [@value])"
_STRINGS = f"""list_transform(list_filter({_ELEMENTS}, lambda {VARIABLE}: json_type({VARIABLE}) = 'VARCHAR'),
    lambda {VARIABLE}: json_extract_string({VARIABLE}, '$'))"""
_KEYS = steps(f"value := {_JSON}", f"if(json_type(@value) <> 'OBJECT', {_STRINGS}, json_keys(@value))")
_OPERATORS = {
    "#>": "json_extract({0}, {1})",
    "#>>": "json_extract_string({0}, {1})",
    "?": f"list_contains({_KEYS}, CAST($2 AS VARCHAR))",
    "?|": f"list_has_any({_KEYS}, CAST($2 AS VARCHAR[]))",
    "?&": f"list_has_all({_KEYS}, CAST($2 AS VARCHAR[]))",
}
_TYPE = f"regexp_replace(replace(lower(json_type({_JSON})), 'varchar', 'string'), 'u?bigint|double', 'number')"
_FUNCTIONS = {
    "jsonb_array_length": f"""if(json_type({_JSON}) <> 'ARRAY', error('cannot get array length of a non-array'),
        CAST(json_array_length({_JSON}) AS INTEGER))""",
    "jsonb_typeof": _TYPE,
    "json_typeof": _TYPE,
}
_SCALAR_IN_ARRAY = steps(f"value := {_JSON}", "if(json_type(@value) NOT IN ('ARRAY', 'OBJECT'), json_array(@value), @value)")


def index_scalars(tree: Tree, session: Session) -> None:
    """PostgreSQL takes a scalar of jsonb, but not of json, as an array of one element."""
    arrows = [(node, *_operands(node)) for node in tree.nodes if id(node) in session.arrows]
    arrows = [(node, value, key) for node, value, key in arrows if constant_text(key) is None and key.integer in (None, "0", "-1")]
    arrows = [(node, value, key) for node, value, key in arrows if _is_jsonb(session, session.lineage(tree), value)]
    for node, value, key in arrows:
        function = "json_extract_string" if node.function == "->>" else "json_extract"
        session.arrows.remove(id(node))
        tree.replace(node, f"{function}({_SCALAR_IN_ARRAY}, $2)", value, key)
        mark_extraction(node)


def _operands(operator: Node) -> list[Node]:
    return [operator["lhs"], operator["expr"]] if operator.kind == "LAMBDA" else operator.arguments


def _is_jsonb(session: Session, lineage: Lineage, value: Node) -> bool:
    """Knows captured columns, casts and functions of that type, and their parts."""
    origins = lineage.origins([value])
    for origin in origins:  # which grows
        if isinstance(origin, Stored):
            if session.described()[origin.table].text_types.get(origin.column, {}).get("name") == "jsonb":
                return True
        elif lineage.tree.written_type(origin) == "jsonb" or origin.function.startswith("jsonb_"):
            return True
        elif id(origin) in session.arrows or origin.function in (STAND_INS["#>"], "||"):
            origins += [each for each in lineage.origins(_operands(origin)[:1]) if each not in origins]
    return False


def read_json(tree: Tree, session: Session) -> None:
    operators = {stand_in: name for name, stand_in in STAND_INS.items()}
    for node in tree.nodes:
        if node.function in _FUNCTIONS and len(node.arguments) == 1:
            tree.replace(node, _FUNCTIONS[node.function], *node.arguments)
        elif operators.get(node.function) in _OPERATORS:
            operator = operators[node.function]
            _operator(tree, session, node, operator)
            if operator.startswith("#"):
                mark_extraction(node)
        elif node.function in ("json_extract_path", "json_extract_path_text"):
            mark_extraction(node)
        elif node.function == "->>" and len(node.arguments) == 2:
            _field(tree, node, "json_extract_string", *node.arguments)
        elif id(node) in session.arrows:
            _field(tree, node, "json_extract", *_operands(node))


def _field(tree: Tree, node: Node, function: str, value: Node, key: Node) -> None:
    """DuckDB takes some keys for paths. Those that work as such still do, unless there is a field of that name."""
    text = constant_text(key) or ""
    if not text.startswith(("$", "/", "*")) or _DUCKDB_PATH.fullmatch(text):
        mark_extraction(node)
        return
    field = f"{function}($1, {_pointer(text)})"
    tree.replace(node, f"coalesce({field}, {function}($1, $2))" if text.startswith("/") else field, value, key)
    for call in node.arguments if text.startswith("/") else [node]:
        mark_extraction(call)


def _pointer(*keys: str) -> str:
    return quote_text("".join("/" + key.replace("~", "~0").replace("/", "~1") for key in keys) or "$")


def _operator(tree: Tree, session: Session, node: Node, operator: str) -> None:
    if len(node.arguments) != 2:
        raise ParseError(NUMBERED)
    value, keys = node.arguments
    template = _OPERATORS[operator]
    if operator != "?" and keys.text is not None:
        tree.replace(keys, constant(keys.text, "VARCHAR[]"))
    if operator == "?" and session.corrects_calls and keys.text is None:  # DuckDB finds no null in an empty list
        template = f"CASE WHEN $2 IS NOT NULL THEN {template} END"
    if operator.startswith("#"):
        template = template.format(_JSON, _constant_pointer(keys) or _POINTER)
    tree.replace(node, template, value, keys)


def _constant_pointer(path: Node) -> str | None:
    while path.kind == "CAST":
        path = path.child
    if path.function != "list_value" and path.type != "ARRAY_CONSTRUCTOR":
        return None
    keys = [key for key in map(constant_text, path.arguments) if key is not None and not key.startswith("-")]
    return _pointer(*keys) if len(keys) == len(path.arguments) else None


def contain_json(tree: Tree, session: Session) -> None:
    """DuckDB has @> only for lists. Its json_contains would also find the value deeper within."""
    calls = [(node, node.but(alias=""), node.arguments) for node in tree.calls("@>", "<@") if len(node.arguments) == 2]
    for node, _, operands in calls:  # so that DuckDB can plan the query
        tree.replace(node, "$1 IS NULL AND $2 IS NULL", *operands)
    type_of = tree.types(each for _, _, operands in calls for each in operands)
    for node, written, operands in calls:
        whole, part = operands if written.function == "@>" else operands[::-1]
        if any((type_of(each) or "[]").endswith("]") for each in operands):
            tree.replace(node, "$1", written)
        elif is_untyped(part):
            tree.replace(node, "CAST($1 AS VARCHAR) = CAST(CAST($2 AS JSON) AS VARCHAR)", whole, part)
        else:
            tree.replace(node, _containment(_constant_json(part)), whole)


def _constant_json(node: Node) -> Any:
    while node.kind == "CAST":
        node = node.child
    if node.text is None:
        raise unsupported("the JSON that @> looks for must be a constant or a parameter")
    try:
        return json.loads(node.text, parse_float=Decimal, parse_int=Decimal, parse_constant=int)  # int refuses NaN
    except (ValueError, RecursionError):
        raise InvalidTextError(f"invalid input syntax for type json: {node.text!r:.100}") from None


def _containment(part: Any) -> str:
    test = _contains(VARIABLE, part)
    if not isinstance(part, dict | list):  # which an array contains too, but only at the top
        test += f" OR {_contains(VARIABLE, [part])}"
    return f"list_transform([{_JSON}], lambda {VARIABLE}: if({VARIABLE} IS NULL, NULL, coalesce({test}, false)))[1]"


def _contains(value: str, part: Any) -> str:
    """Returns a condition on an expression of JSON, in which null stands for false."""
    text = f"json_extract_string({value}, '$')"
    match part:
        case dict():
            kinds = "'OBJECT'"
            tests = [_contains(f"json_extract({value}, {_pointer(key)})", each) for key, each in part.items()]
        case list():
            kinds = "'ARRAY'"
            elements = f"json_extract({value}, '$[*]')"
            tests = [f"len(list_filter({elements}, lambda {VARIABLE}: {_contains(VARIABLE, each)})) > 0" for each in part]
        case Decimal():
            kinds = "'BIGINT', 'UBIGINT', 'DOUBLE'"
            types = ["DOUBLE", "HUGEINT"] if 2**53 <= abs(part) < 2**64 else ["DOUBLE"]
            tests = [f"TRY_CAST({text} AS {kind}) = CAST('{part}' AS {kind})" for kind in types]
        case bool():
            kinds, tests = "'BOOLEAN'", [f"{text} = '{json.dumps(part)}'"]
        case str():
            kinds, tests = "'VARCHAR'", [f"{text} = {quote_text(part)}"]
        case _:
            kinds, tests = "'NULL'", []
    return " AND ".join([f"json_type({value}) IN ({kinds})", *tests])
