"""Some of PostgreSQL's functions and patterns as expressions of DuckDB, in which $1, $2 and so on are the arguments.

They are no macros, so that the stored query of a view needs nothing but DuckDB.
"""

import re

from tidemark._client.errors import InvalidError
from tidemark._client.quoting import quote_text
from tidemark._engine.errors import InvalidArgumentError, NotSupportedError
from tidemark._engine.syntax.parser import VARIABLE

from .catalog import reserved_words

_STRIDE = "CAST($1 AS INTERVAL)"
# In a time zone, DuckDB would count days by the calendar. The last CASE gives an origin in quotes its type.
DATE_BIN = f"""time_bucket(
    CASE WHEN year({_STRIDE}) <> 0 OR month({_STRIDE}) <> 0 THEN error('date_bin takes no months or years; use date_trunc')
        ELSE to_microseconds(epoch_us({_STRIDE})) END,
    $2, CASE WHEN false THEN $2 ELSE $3 END)"""

_WORDS = r"regexp_extract_all(lower(CAST($1 AS VARCHAR)), '[\pL\pN]+|[^\pL\pN]+|^$')"
INITCAP = f"""list_aggregate(
    list_transform({_WORDS}, lambda {VARIABLE}: upper(left({VARIABLE}, 1)) || substr({VARIABLE}, 2)), 'string_agg', '')"""


def steps(first: str, *later: str) -> str:
    """Returns an expression that computes its parts once.

    Each step but the last is a list of `name := value`, which the next one reads as @name. Only the first may use arguments.
    """
    values = f"[struct_pack({first})]"
    for step in [*(f"struct_pack({each})" for each in later[:-1]), later[-1]]:
        body = re.sub(r"@(\w+)", rf"{VARIABLE}['\1']", step)
        values = f"list_transform({values}, lambda {VARIABLE}: {body})"
    return f"{values}[1]"


# The remainder makes the quotient of decimals exact. As in PostgreSQL, integers are divided as floats.
WIDTH_BUCKET = steps(
    "x := $1, low := $2, high := $3, count := CAST($4 AS INTEGER)",
    """CASE WHEN @x IS NULL OR @low IS NULL OR @high IS NULL OR @count IS NULL THEN NULL
        WHEN @count <= 0 THEN error('the count of width_bucket must be greater than zero')
        WHEN isnan(CAST(@x AS DOUBLE)) OR NOT isfinite(CAST(@low AS DOUBLE) - @high) THEN error('width_bucket takes no NaN, and only finite bounds')
        WHEN @low = @high THEN error('the bounds of width_bucket cannot be equal')
        WHEN if(@low < @high, @x < @low, @x > @low) THEN 0
        WHEN if(@low < @high, @x >= @high, @x <= @high) THEN @count + 1
        WHEN starts_with(typeof(@x + @low + @high), 'DECIMAL')
            THEN CAST(((@x - @low) * @count - (@x - @low) * @count % (@high - @low)) / (@high - @low) AS INTEGER) + 1
        ELSE least(CAST(floor(@count * (CAST(@x AS DOUBLE) - @low) / (CAST(@high AS DOUBLE) - @low) + 1) AS INTEGER), @count) END""",
)
# Each threshold is put beside the value, since a lambda cannot use an argument.
THRESHOLD_BUCKET = steps(
    "x := $1, thresholds := $2",
    f"""CASE WHEN list_count(@thresholds) < len(@thresholds) OR @thresholds <> list_sort(@thresholds)
        THEN error('the thresholds of width_bucket must ascend, and cannot be null') WHEN @x IS NOT NULL AND @thresholds IS NOT NULL
        THEN CAST(len(list_filter(list_zip(@thresholds, list_resize([@x], len(@thresholds), @x)), lambda {VARIABLE}: {VARIABLE}[1] <= {VARIABLE}[2])) AS INTEGER) END""",
)


def unsupported(message: str) -> InvalidError:
    return NotSupportedError(message)


_SIMILAR_PART = re.compile(r"\\.|\[\^?\]?(?:\[:\w+:\]|\\.|[^\]])*\]|.", re.DOTALL)
_SIMILAR_SIGNS = {"%": ".*", "_": ".", ".": r"\.", "^": r"\^", "$": r"\$", r"\"": ""}


def similar_to(pattern: str) -> str:
    expression = "".join(_SIMILAR_SIGNS.get(part, part) for part in _SIMILAR_PART.findall(pattern))
    return f"regexp_full_match($1, {quote_text(expression)}, 's')"


REGEXP_PART = re.compile(r"\\.|\[\^?\]?(?:\[:\w+:\]|\\.|[^\]])*\]|\(\?|.", re.DOTALL)


def first_match(pattern: str, flags: str) -> str:
    """Returns the groups of the first match in $1, or the whole match if the pattern has none, or null."""
    if set(flags) - set("cis"):
        raise unsupported("regexp_matches takes the flags c, i and s; for others, use regexp_extract_all")
    options = "'si'" if flags.rfind("i") > flags.rfind("c") else "'s'"
    groups = range(1, REGEXP_PART.findall(pattern).count("(") + 1) or [0]
    parts = ", ".join(f"regexp_extract_all($1, $2, {group}, {options})[1]" for group in groups)
    return f"CASE WHEN regexp_matches($1, $2, {options}) THEN [{parts}] END"


_SPECIFIER = re.compile(r"%(?:([1-9]\d{0,3})\$)?([sIL])|%%|%|[^%]+")
_DUCKDB_PLACEHOLDER = re.compile(r"\{\d*(:[^{}]*)?\}")


def format_text(text: str, count: int) -> str | None:
    """Takes the number of arguments after the text, which is $1. Returns None for a text with DuckDB's placeholders."""
    parts = list(_SPECIFIER.finditer(text))
    if _DUCKDB_PLACEHOLDER.search(text) and not any(part[2] for part in parts):
        return None
    values = ["''"]
    number = 0
    for part in parts:
        if part[0] == "%":
            raise unsupported("format takes %s, %I, %L and %%, without widths; for others, use printf")
        if not part[2]:
            values.append(quote_text(part[0].replace("%%", "%")))
            continue
        number = int(part[1] or number + 1)
        if number > count:
            raise InvalidArgumentError("too few arguments for format")
        values.append(_formatted(f"${number + 1}", part[2]))
    return f"concat({', '.join(values)})"


def _formatted(argument: str, kind: str) -> str:
    text = f"CAST({argument} AS VARCHAR)"
    text = f"CASE WHEN typeof({argument}) = 'BOOLEAN' THEN left({text}, 1) ELSE {text} END"
    if kind == "s":
        return text
    if kind == "L":
        doubled = rf"regexp_replace({text}, '[''\\]', '\0\0', 'g')"
        return rf"coalesce(if(contains({text}, '\'), 'E''', '''') || {doubled} || '''', 'NULL')"
    reserved = quote_text("|".join(reserved_words()))
    is_plain = f"regexp_full_match({text}, '[a-z_][a-z0-9_]*') AND NOT regexp_full_match({text}, {reserved})"
    quoted = f"""'"' || replace({text}, '"', '""') || '"'"""
    return f"CASE WHEN {argument} IS NULL THEN error('a name cannot be null') WHEN {is_plain} THEN {text} ELSE {quoted} END"


# Each pattern has its value and its width.
_NUMBERS = {
    "YYYY": ("year($1)", 4),
    "YY": ("year($1) % 100", 2),
    "IYYY": ("isoyear($1)", 4),
    "Q": ("quarter($1)", 1),
    "MM": ("month($1)", 2),
    "IW": ("week($1)", 2),
    "WW": ("(dayofyear($1) + 6) // 7", 2),
    "W": ("(day($1) + 6) // 7", 1),
    "DDD": ("dayofyear($1)", 3),
    "DD": ("day($1)", 2),
    "D": ("dayofweek($1) + 1", 1),
    "ID": ("isodow($1)", 1),
    "HH24": ("hour($1)", 2),
    **dict.fromkeys(["HH12", "HH"], ("(hour($1) + 11) % 12 + 1", 2)),
    "MI": ("minute($1)", 2),
    "SS": ("second($1)", 2),
    "MS": ("millisecond($1) % 1000", 3),
    "US": ("microsecond($1) % 1000000", 6),
}
_NUMBERS |= {name.lower(): number for name, number in _NUMBERS.items()}
_NAMES = {
    "Month": ("monthname($1)", 9),
    "Mon": ("left(monthname($1), 3)", 3),
    "Day": ("dayname($1)", 9),
    "Dy": ("left(dayname($1), 3)", 2),
    **dict.fromkeys(["AM", "PM"], ("['AM', 'PM'][hour($1) % 24 // 12 + 1]", 2)),
}
_NAMES |= {
    change(name): (f"{change.__name__}({value})", width)
    for name, (value, width) in _NAMES.items()
    for change in (str.upper, str.lower)
}
_TIME_PATTERNS = "|".join(sorted([*_NUMBERS, *_NAMES], key=len, reverse=True))
# The first are patterns of PostgreSQL that would be taken for several others.
_TIME_PART = re.compile(
    rf"""(?i:SSSS|IDDD|YYY(?!Y))|(?P<bare>FM|fm)?(?P<pattern>{_TIME_PATTERNS})"""
    r"""|"(?P<quoted>[^"\\]*)"|(?P<text>[^A-Za-z"\\]|T(?![HMZ])|Z)|.""",
    re.DOTALL,
)
_NUMBER_FORMAT = re.compile(
    r"(?P<bare>FM)?(?P<before>\$?)(?=\.?[09])(?P<whole>9*0[09]*|9*|[09]{1,3}(?:,[09]{3})+)(?:\.(?P<fraction>[09]+))?(?P<after> ?%?)"
)


def to_char(pattern: str) -> str:
    if number := _NUMBER_FORMAT.fullmatch(pattern.upper().replace("G", ",").replace("D", ".")):
        return _number_to_char(number)
    layout = ""
    values = []
    for part in _TIME_PART.finditer(pattern):
        name = part["pattern"]
        if name:
            value, width = _NUMBERS.get(name) or _NAMES[name]
            is_bare = part["bare"] and name.upper() not in ("MS", "US")
            padding = "" if is_bare else f"0{width}" if name in _NUMBERS else f"-{width}"
            layout += f"%{padding}{'d' if name in _NUMBERS else 's'}"
            values.append(value)
        elif part["text"] or part["quoted"] is not None:
            layout += (part["text"] or part["quoted"]).replace("%", "%%")
        else:
            raise unsupported(f"to_char has no pattern {pattern[part.start() :][:20]!r}; use strftime or printf")
    if not values:
        raise unsupported(f"to_char has no format {pattern[:40]!r}; use strftime or printf")
    return f"printf({quote_text(layout)}, {', '.join(values)})"


_READ_PATTERNS = {"YYYY": "%Y", "MM": "%m", "MONTH": "%B", "MON": "%b", "DDD": "%j", "DD": "%d", "DAY": "%A", "DY": "%a"}
_READ_PATTERNS |= {"HH24": "%H", "HH12": "%I", "HH": "%I", "MI": "%M", "SS": "%S", "AM": "%p", "PM": "%p"}


def from_char(pattern: str, kind: str) -> str:
    """Is to_date or to_timestamp. Unlike PostgreSQL's, it fails unless the whole text fits the pattern."""
    layout = ""
    for part in _TIME_PART.finditer(pattern):
        if (part["pattern"] or "").upper() in _READ_PATTERNS:
            layout += _READ_PATTERNS[part["pattern"].upper()]
        elif part["text"] or part["quoted"] is not None:
            layout += (part["text"] or part["quoted"]).replace("%", "%%")
        else:
            raise unsupported(f"to_date and to_timestamp have no pattern {pattern[part.start() :][:20]!r}; use strptime")
    if "%Y" not in layout or ("%I" in layout) != ("%p" in layout):
        raise unsupported("the pattern of to_date or to_timestamp needs YYYY, and HH12 needs AM; use strptime")
    return f"CAST(strptime(CAST($1 AS VARCHAR), {quote_text(layout)}) AS {kind})"


def _number_to_char(parts: re.Match[str]) -> str:
    whole, fraction = parts["whole"], parts["fraction"] or ""
    places = whole.replace(",", "")
    zeros = len(places.lstrip("9"))
    number = f"CAST($1 AS DECIMAL(38, {len(fraction)}))"
    integer = "BIGINT" if len(places) <= 18 else "HUGEINT"
    text = f"printf('%0{max(zeros, 1)}d', CAST(trunc(abs({number})) AS {integer}))"
    if "," in whole:
        text = rf"reverse(regexp_replace(reverse({text}), '\d{{3}}\B', '\0,', 'g'))"
    if fraction:
        text = f"{text} || right(CAST({number} AS VARCHAR), {len(fraction) + 1})"
    if fraction and parts["bare"]:
        text = f"regexp_replace({text}, '0{{0,{len(fraction) - len(fraction.rstrip('9'))}}}$', '')"
    if not zeros:
        text = rf"regexp_replace({text}, '^0(\.\d)', '\1')"
    overflow = re.sub("[09]", "#", f"{whole}.{fraction}".rstrip("."))
    text = f"if({number} < 0, '-', '') || if(abs({number}) >= 1{'0' * len(places)}, '{overflow}', {text})"
    if not parts["bare"]:
        text = f"lpad({text}, {len(overflow) + 1}, ' ')"
    return f"'{parts['before']}' || {text} || '{parts['after']}'"
