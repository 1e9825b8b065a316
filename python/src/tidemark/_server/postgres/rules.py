"""The passes that correct single functions, operators and casts, or refuse them.

A rule leaves a call alone if its constants rule the difference out, so that most queries stay as they are.
"""

import json
import re
from collections.abc import Callable

import pyarrow as pa

from tidemark._engine.checks.texttypes import TextComparisons, TextType
from tidemark._engine.errors import InvalidTextError
from tidemark._engine.syntax.lineage import Stored
from tidemark._engine.syntax.node import Node
from tidemark._engine.syntax.tree import TEXT, UNTYPED, Tree, detailed_type_name, is_untyped, type_of_cast
from tidemark._server.formulas import Formula

from . import digits, regexps, texts, times
from .constants import constant
from .corrections import Call, Rule, is_written, whole_number, written_calls
from .numbers import DECIMAL, SMALL_INTEGERS, WHOLE_NUMBERS
from .session import Session

_FROM_THE_END = "a negative position counts from the end here, and lies before the start in PostgreSQL; use right, or count from the length"
_JSON_COMPARED = "JSON is compared as text here, and by its values in PostgreSQL; read its fields with ->>"
_FRACTION = r"\.|^[^xX]*[eE]"  # in a text that DuckDB would round to an integer
_PLAIN_JSON = r'"[A-Za-z0-9_ -]*"|true|false|null'  # which has only one spelling


def _warning(difference: str) -> Rule:
    return lambda call: call.warn(difference)


def _replacement(template: str, operands: int) -> Rule:
    return lambda call: call.replace(template) if len(call.operands) == operands else None


# Text.


def _substring(call: Call) -> None:
    if len(call.operands) < 2:
        return
    if call.name == "substring" and call.text(1) is not None:
        call.warn("substring takes a text as a position here, and as a regular expression in PostgreSQL; use regexp_extract")
    elif (whole_number(call.operands[1]) or 0) < 0:
        call.warn(_FROM_THE_END)
    elif call.is_variable(1) and len(call.operands) == 2:
        call.convert(1, "if($1 < 1, 1, $1)")
    elif call.is_variable(1):
        call.replace("substr($1, if($2 < 1, 1, $2), if($2 < 1 AND $3 >= 0, greatest($2 + $3 - 1, 0), $3))")


def _overlay(call: Call) -> None:
    if len(call.operands) == 4 and (call.is_variable(3) or (whole_number(call.operands[3]) or 0) < 0):
        call.warn("overlay treats a negative length otherwise than PostgreSQL; join two calls of substr")


def _split_part(call: Call) -> None:
    if len(call.operands) == 3 and (call.is_variable(1) or call.text(1) == ""):
        call.replace("if($2 = '', left($1, length($1) * CAST(abs($3) = 1 AS INTEGER)), split_part($1, $2, $3))")


def _string_to_array(call: Call) -> None:
    if len(call.operands) == 2 and call.text(1):
        call.replace("if($1 = '', [], string_split($1, $2))")
    elif len(call.operands) == 2:
        call.replace("CASE WHEN $1 = '' THEN [] WHEN $2 = '' AND $1 <> '' THEN [$1] ELSE string_split($1, coalesce($2, '')) END")


def _format(call: Call) -> None:
    if re.search(r"\{\d*(:[^{}]*)?\}", call.text(0) or "") and not re.search(r"%(\d+\$)?[sIL]", call.text(0) or ""):
        call.warn("format fills {} here, which is plain text in PostgreSQL; write %s")


def _decode(call: Call) -> None:
    if len(call.operands) == 2 and (call.is_variable(1) or call.text(1) in ("hex", "base64", "escape")):
        call.warn("decode makes text of bytes here, and bytes of text in PostgreSQL; use unhex or from_base64")


def _reads_integer(cast: Call) -> bool:
    is_integer = re.fullmatch(r"(SMALL|BIG)?INT[248]?|INTEGER", "".join(type_of_cast(cast.node)))
    return bool(is_integer) and cast.session.is_strict and not cast.node["try_cast"]


def _sized_cast(call: Call) -> None:
    name, size = call.tree.written_size(call.node)
    if type_of_cast(call.node)[1]:
        return
    if _reads_integer(call) and re.search(_FRACTION, call.text(0) or ""):
        raise InvalidTextError(f"{call.text(0)!r} is no integer")
    if name in ("varchar", "character varying", "char varying") and size:
        call.replace(f"left($0, {size})")
    elif name in ("char", "character") or (name == "bpchar" and size):
        call.warn("a cast to char(n) neither cuts nor pads a text here; use rpad")
    elif name == "timestamp" and size in ("1", "2", "4", "5"):
        call.warn("a timestamp has 0, 3 or 6 decimals here, so a cast to another precision keeps more than in PostgreSQL; use one of those")


def _concatenate(call: Call) -> None:
    kinds = set(call.types)
    if "JSON" in kinds and all(kind == "JSON" or _is_json(call.text(at)) for at, kind in enumerate(call.types)):
        for at in (at for at, kind in enumerate(call.types) if kind != "JSON"):
            call.convert(at, "CAST($1 AS JSON)")
        for at in range(len(call.operands)) if call.session.corrects_digits else ():
            call.convert(at, digits.PROTECTED_JSON)
        call.replace(digits.restored(_MERGED) if call.session.corrects_digits else _MERGED)
        call.result_type = "JSON"
    elif all(kind.endswith("]") or kind == UNTYPED for kind in kinds) and kinds != {UNTYPED}:
        call.replace(_JOINED)
    elif kinds == {UNTYPED, ""} and all(map(is_written, call.operands)):  # DuckDB has not planned the other operand
        call.warn("null || x is always null here, and x in PostgreSQL if that is an array; cast the null")
    elif kinds == {"BLOB", TEXT}:
        at = call.types.index(TEXT)
        call.convert(at, constant(call.text(at), "BLOB"))
    elif not any(kind.endswith("]") for kind in kinds) and ("BLOB" not in kinds or "VARCHAR" in kinds):
        texts.print_operands(call)


# Arrays.

_JOINED = "CASE WHEN $1 IS NOT NULL OR $2 IS NOT NULL THEN list_concat($1, $2) END"


def _any(call: Call) -> None:
    """DuckDB takes a null for an empty array. In a filter, false does what null does."""
    unnest = next(iter(call.node.query.select_list), Node())
    if unnest.function != "unnest" or call.tree.index(unnest) is not None or call.tree.filtered_by(call.node):
        return
    (array,) = unnest.arguments
    if array.type != "ARRAY_CONSTRUCTOR" and array.function != "list_value" and array.kind != "PARAMETER":
        call.tree.replace(call.node, "CASE WHEN $1 IS NOT NULL THEN $2 END", array, call.node)


def _positions(call: Call) -> list[int]:
    """Returns the indexes of the subscripts that may be negative. A bound that is left out is an empty list."""
    given = [at for at, each in enumerate(call.operands[:3]) if at and each.kind != "CONSTANT" and each.function != "list_value"]
    negative = [at for at, each in enumerate(call.operands[:3]) if at and (whole_number(each) or 0) < 0]
    return sorted({*filter(call.is_variable, given), *negative})


def _subscript(call: Call) -> None:
    for at in _positions(call) if call.types[0].endswith("]") else ():
        if call.is_variable(at):
            call.convert(at, "if($1 < 0, 0, $1)")
        else:
            call.warn(_FROM_THE_END)


def _contain(call: Call) -> None:
    """To PostgreSQL no array contains a null."""
    part = "$2" if call.name == "@>" else "$1"
    if len(call.operands) == 2 and all(kind.endswith("]") for kind in call.types):
        call.replace(f"CASE WHEN $1 {call.name} $2 THEN list_count({part}) = len({part}) WHEN $1 IS NOT NULL AND $2 IS NOT NULL THEN false END")


def _array(call: Call) -> None:
    if any(kind.endswith("]") for kind in call.types):
        call.warn("an array of arrays is a list of lists here, and has two dimensions in PostgreSQL; join the arrays with ||")


# JSON.

_ELEMENTS = "if(json_type({0}) = 'ARRAY', json_extract({0}, '$[*]'), [{0}])"
_MERGED = f"""CASE WHEN json_type($1) = 'OBJECT' AND json_type($2) = 'OBJECT'
    THEN to_json(map_concat(CAST($1 AS MAP(VARCHAR, JSON)), CAST($2 AS MAP(VARCHAR, JSON))))
    WHEN $1 IS NOT NULL AND $2 IS NOT NULL THEN to_json(list_concat({_ELEMENTS.format("$1")}, {_ELEMENTS.format("$2")})) END"""
_POINTER = "'/' || replace(replace($1, '~', '~0'), '/', '~1')"


def _is_json(text: str | None) -> bool:
    try:
        json.loads(text or "")
    except (ValueError, RecursionError):
        return False
    return True


def _field(call: Call) -> None:
    """DuckDB takes some keys for paths."""
    if call.text(1) == "":
        call.convert(1, "'/'")
    elif re.match(r"\$($|[.\[])", call.text(1) or ""):
        call.warn("a key that begins with $ is a path here, and a name in PostgreSQL; for a path, use json_extract or json_extract_string")
    elif call.types[1] == "VARCHAR" and call.is_variable(1):
        call.convert(1, f"if(left($1, 1) IN ('', '$', '/', '*'), {_POINTER}, $1)")


def _path(call: Call) -> None:
    if len(call.operands) == 2 and call.types[1] in ("VARCHAR", TEXT) and not (call.text(1) or "").startswith(("$", "/")):
        call.convert(1, _POINTER)


def _warn_of_json_columns(tree: Tree, session: Session) -> None:
    """The engine does the same for the columns that a capture stores as text."""
    types = {
        Stored(name, column.name): TextType(column.name, "jsonb", "read its fields with ->>", spelling=_PLAIN_JSON)
        for name, table in session.described().items()
        for column in table.schema
        if _is_json_column(column) or table.duckdb_types.get(column.name) == "JSON"
    }
    if types:
        session.notices.update(TextComparisons(session.lineage(tree), types, {}).warnings())


def _is_json_column(column: pa.Field) -> bool:
    return getattr(column.type, "extension_name", "") == "arrow.json"


# Numbers, and comparisons.


def _is_float(call: Call, at: int) -> bool:
    """Reports whether an operand is a float in PostgreSQL too, unlike a quotient of decimals or the result of extract."""
    if call.types[at] != "DOUBLE":
        return call.types[at] == "FLOAT"
    tree, tables = call.tree, call.session.described()
    formula = Formula(call.operands[at], call.session.lineage(tree))
    for each in formula.columns:
        if pa.types.is_floating(tables[each.table].schema.field(each.column).type) and each.column not in tables[each.table].quotient_columns:
            return True
    for node in formula.nodes:
        is_cast = node.kind == "CAST" and re.match("DOUBLE|FLOAT|REAL", type_of_cast(node)[0])
        word = tree.word(tree.index(node.child if is_cast else node))
        if word in ("date_part", "percentile_cont") or (is_cast and word != "extract"):
            return True
    return False


def _round(call: Call) -> None:
    """PostgreSQL rounds half of a float to the even number."""
    if _is_float(call, 0):
        call.replace("if(abs($1 - trunc($1)) = 0.5, 2 * round($1 * 0.5), round($1))")


def _widen_reals(call: Call) -> None:
    """Beside another kind of number PostgreSQL widens a real, whereas DuckDB rounds the other number."""
    if any(kind in WHOLE_NUMBERS or DECIMAL.fullmatch(kind) for kind in call.types):
        for at in (at for at, kind in enumerate(call.types) if kind == "FLOAT"):
            call.convert(at, "CAST($1 AS DOUBLE)")
            call.result_type = "" if call.name == "=" else "DOUBLE"


def _compare(call: Call) -> None:
    is_equality = call.name in ("in", "nullif") or call.node.operator in ("=", "<>", "is distinct from", "is not distinct from")
    others = [call.text(at) or "" for at, kind in enumerate(call.types) if kind not in ("JSON", UNTYPED)]
    is_plain = call.types.count("JSON") == 1 and is_equality and all(re.fullmatch(_PLAIN_JSON, text) for text in others)
    if "JSON" in call.types and not is_plain:
        call.warn(_JSON_COMPARED)
    if call.name == "=":
        _widen_reals(call)


def _extreme(call: Call) -> None:
    """DuckDB would take 1 day for more than 100 hours."""
    _compare(call)
    if "INTERVAL" in call.types and len(call.operands) == 2:
        call.replace(f"if($1 {'>=' if call.name == 'greatest' else '<='} $2 OR $2 IS NULL, $1, $2)")
    elif "INTERVAL" in call.types and len(call.operands) > 2:
        call.warn("greatest and least of more than two intervals may compare their days before their hours; nest calls with two")


def _to_hex(call: Call) -> None:
    call.replace("lower(to_hex(CAST($1 AS BIGINT) & 4294967295))" if call.types[0] in SMALL_INTEGERS else "lower($0)")


def _shift(call: Call) -> None:
    """PostgreSQL uses only the last bits of the distance."""
    if len(call.operands) == 2 and call.types[0] in (*SMALL_INTEGERS, "BIGINT"):
        call.convert(1, f"$1 & {63 if call.types[0] == 'BIGINT' else 31}")


def _sha256(call: Call) -> None:
    if call.types[0] in ("BLOB", TEXT):
        call.replace("unhex($0)")
        call.result_type = "BLOB"


def _ntile(call: Call) -> None:
    if call.operands[0].kind == "COLUMN_REF":
        call.warn("ntile reads its argument in each row here, and only in the first in PostgreSQL; give it a constant")


def _statistic(call: Call) -> None:
    """Where PostgreSQL has NaN, DuckDB may have null, 0 or infinity."""
    for at in (at for at, kind in enumerate(call.types) if kind in ("FLOAT", "DOUBLE")):
        call.convert(at, f"if(NOT isfinite($1), error('{call.name} takes no NaN or infinity; leave those rows out with WHERE'), $1)")


def _to_char(call: Call) -> None:
    places = re.search(r"[.D]([09]+)", call.text(1) or "", re.IGNORECASE)
    if call.types[0] == "FLOAT":
        call.warn("to_char shows more than the 6 digits of a real that PostgreSQL does; cast it to float8")
    elif _is_float(call, 0):  # PostgreSQL rounds its binary value
        call.convert(0, f"CAST(printf('%.{len(places[1]) if places else 0}f', $1) AS DOUBLE)")
    elif call.types[0] == "INTERVAL":
        call.convert(0, r"if(regexp_matches(CAST($1 AS VARCHAR), '-\d+(:| year| mon)'), error('to_char takes no negative interval; negate it'), $1)")


def _cast(call: Call) -> None:
    target, given = "".join(type_of_cast(call.node)), call.types[0]
    if target in ("VARCHAR", "TEXT"):
        texts.print_operands(call)
    elif target in ("DECIMAL", "NUMERIC", "DEC") and _is_float(call, 0):  # PostgreSQL first rounds it to these digits
        call.convert(0, f"printf('%.{6 if given == 'FLOAT' else 15}g', $1)")
    elif given == "VARCHAR" and _reads_integer(call):
        call.convert(0, f"if(regexp_matches($1, '{_FRACTION}'), $1 || ' (no integer)', $1)")  # for which the cast fails
    elif target in ("BLOB", "BYTEA") and given == "VARCHAR":
        call.replace(r"if(starts_with($1, '\x'), unhex(substr($1, 3)), CAST($1 AS BLOB))")
    elif target.startswith(("DATE", "TIMESTAMP")) and given == "VARCHAR" and not target.endswith("]"):
        call.convert(0, times.READABLE_TIME)


def _by_name(rules: dict[str, Rule]) -> dict[str, Rule]:
    return {name: rule for names, rule in rules.items() for name in names.split()}


_RULES = _by_name(
    {
        "substr substring": _substring,
        "overlay": _overlay,
        "split_part": _split_part,
        "string_to_array": _string_to_array,
        "format": _format,
        "decode": _decode,
        "reverse": _replacement("if($1 = '', '', array_to_string(list_reverse(string_split($1, '')), ''))", 1),  # not by graphemes
        "upper": _replacement("replace($0, 'ẞ', 'ß')", 1),
        "::": _sized_cast,
        "regexp_full_match ~* !~*": regexps.test_pattern,
        "regexp_matches": regexps.find_matches,
        "regexp_replace": regexps.replace_matches,
        "regexp_split_to_array regexp_split_to_table": regexps.split_at_matches,
        "array_length": _replacement("nullif($0, 0)", 2),
        "any": _any,
        "array_cat": _replacement(_JOINED, 2),
        "date_part": times.extract_part,
        "make_timestamptz": times.make_instant,
        "corr regr_slope": _replacement("nullif($0, CAST('NaN' AS DOUBLE))", 2),  # of values that do not vary
        "ntile": _ntile,
        "pg_typeof": _warning("pg_typeof gives DuckDB's type; use typeof"),
    }
)
_TYPED_RULES = _by_name(
    {
        "||": _concatenate,
        "concat concat_ws format quote_literal": texts.print_operands,
        "to_json row_to_json array_to_json json_object": texts.make_json,
        "::": _cast,
        "[] [:]": _subscript,
        "@> <@": _contain,
        "array": _array,
        "->": _field,
        "json_extract_path json_extract_path_text": _path,
        "date_trunc": times.truncate,
        "timezone": times.move_to_zone,
        "round": _round,
        "var_pop stddev_pop corr covar_pop covar_samp regr_intercept regr_r2 regr_slope regr_sxx regr_sxy regr_syy": _statistic,
        "to_char": _to_char,
        "+ - * /": _widen_reals,
        "= in nullif": _compare,
        "greatest least": _extreme,
        "to_hex": _to_hex,
        ">>": _shift,
        "sha256": _sha256,
    }
)


def correct_calls(tree: Tree, session: Session) -> None:
    """Applies the rules that need no types. Some change a type, on which the later passes depend."""
    if not session.corrects_calls:
        return
    calls = [call for call in written_calls(tree, session) if call.name in _RULES]
    if any(times.is_misread(node.text or "") and not _stays_text(tree, session, node) for node in tree.nodes):
        session.notices.add(f"{times.MISREAD_TIME}; if it is no time, cast it to text")
    if any(re.match(r"(?is)e'(\\.|[^\\])*?\\u", token.text) and not token.is_name for token in tree.statement.tokens if "\\" in token.text):
        session.notices.add(r"\u in a text is no escape here; write the character itself, or use chr")
    for call in calls:
        _RULES[call.name](call)


def _stays_text(tree: Tree, session: Session, constant: Node) -> bool:
    """Reports whether a constant in quotes is sure not to be read as a time."""
    parent = tree.parent(constant)
    if parent.kind == "CAST":
        return "".join(type_of_cast(parent)) in ("VARCHAR", "TEXT")
    peers = session.lineage(tree).origins(other for value, _, other in parent.comparisons() if value is constant)
    kinds = [session.described()[each.table].schema.field(each.column).type if isinstance(each, Stored) else None for each in peers]
    return "~~" in parent.function or parent.function == "||" or (bool(kinds) and all(each == pa.string() for each in kinds))


def correct_typed_calls(tree: Tree, session: Session) -> None:
    """Asks DuckDB once for the types of all operands."""
    if not session.corrects_calls:
        return
    has_reals = _may_have(tree, session, "real|float4?", lambda column: column.type == pa.float32())
    has_json = _may_have(tree, session, ".*json.*", _is_json_column) or bool(session.arrows)
    calls = [call for call in written_calls(tree, session) if call.name in _TYPED_RULES and _may_differ(call, has_reals, has_json)]
    calls += [Call(tree, session, Node(), name, operands) for name, operands in session.supplied if name in _TYPED_RULES]
    type_of = tree.types((each for call in calls for each in call.operands), detailed_type_name)
    changed: dict[int, str] = {}
    for call in calls:
        call.types = [changed.get(id(each)) or type_of(each) or "" for each in call.operands]
        _TYPED_RULES[call.name](call)
        changed[id(call.node)] = call.result_type
    tree.find_nodes()
    _warn_of_json_columns(tree, session)


def _may_differ(call: Call, has_reals: bool, has_json: bool) -> bool:
    """Spares most statements the plan that tells the types."""
    match call.name:
        case "+" | "-" | "*" | "/":
            return has_reals
        case "=" | "in" | "nullif":
            return has_reals or has_json
        case "::":
            is_constant = call.operands[0].kind == "CONSTANT" or is_untyped(call.operands[0])
            has_rule = re.match("VARCHAR|TEXT|DEC|NUMERIC|BLOB|BYTEA|DATE|TIMESTAMP", type_of_cast(call.node)[0]) or _reads_integer(call)
            return not is_constant and bool(has_rule)
        case "[]" | "[:]":
            return bool(_positions(call))
        case "array":
            return any(each.kind == "COLUMN_REF" for each in call.operands)
        case "round":
            return len(call.operands) == 1
        case "->":
            return call.is_variable(1) or (call.text(1) or "$").startswith("$")
    return True


def _may_have(tree: Tree, session: Session, words: str, has_type: Callable[[pa.Field], bool]) -> bool:
    """Looks for a word that makes values of some type, and for a column of that type."""
    named = set(tree.statement.words)
    columns = (column for table in session.described().values() for column in table.schema)
    return any(re.fullmatch(words, word) for word in named) or any(column.name.lower() in named and has_type(column) for column in columns)
