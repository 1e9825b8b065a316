"""The arguments and the forms of call with which postgres/functions.py walks PostgreSQL's catalog."""

_TIMES = ["2026-07-01 12:00:00", "2026-01-31 23:59:59.999999", "2024-02-29 00:00:00", "2026-03-28 02:30:01.5", "2026-10-24 13:04:05.126"]
_TIMES += ["2000-12-31 10:00:00", "2001-01-01 00:00:00", "1969-12-31 23:59:58.25", "2021-01-03 06:00:00"]
_WHOLE = ["0", "1", "2", "3", "-1", "-2", "-7", "12", "33", "65", "2026"]
_DOCUMENTS = ['{"a": 1, "b": {"c": null}}', '{"b": [1, "x"], "abc": null}', '{"a": "é\\n"}', "{}", "[]", '["a", 2, null, [true]]']

# The values of each type, as PostgreSQL reads them. Each type also gets a null.
VALUES = {
    "boolean": ["true", "false"],
    "smallint": _WHOLE[:7],
    "integer": _WHOLE,
    "bigint": [*_WHOLE[:8], "9007199254740993"],
    "numeric": ["0", "1", "0.5", "2.5", "-2.5", "-1", "0.25", "10.25", "100", "-0.05", "0.1", "1234567.89"],
    "real": ["0", "1", "0.5", "2.5", "-1.5", "0.1", "1234567", "NaN"],
    "double precision": ["0", "1", "0.5", "2.5", "-1.5", "-2", "0.125", "1.005", "59.5", "1e15", "1e-5", "NaN", "Infinity", "-Infinity"],
    "text": ["", " ", "a", "b", "abc", "a,b,,c", ",", " Ab c\t", "éßİ😀e\u0301", "a\nb", "it's \\ \"%_", "0", "abcabc", "(a)|(x)", ".", "a*"],
    "bytea": ["\\x", "\\x00", "\\x61", "\\x616263", "\\xff5c27", "\\x" + "c3a9" * 30],
    "uuid": ["a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11", "00000000-0000-0000-0000-000000000001"],
    "date": [each[:10] for each in _TIMES],
    "time without time zone": sorted({each[11:] for each in _TIMES}),
    "timestamp without time zone": _TIMES,
    "timestamp with time zone": [each + "+00" for each in _TIMES],
    "interval": ["0 days", "1 day", "24 hours", "1 month", "30 days", "-90 minutes", "1.5 seconds", "14 months 3 days 04:05:06.789", "1 month -1 day", "100 hours"],
    "json": [*_DOCUMENTS, '"a"', "1.5", "true", "null"],
    "jsonb": [*_DOCUMENTS, '{"b":{"c":null},"a":1.0}', '"a"', "1.5", "true", "null"],
    "integer[]": ["{}", "{1}", "{NULL}", "{1,2,3}", "{3,NULL,1,1}", "{2,1}"],
    "text[]": ["{}", "{a}", "{NULL}", "{a,b}", '{b,NULL,"",a,a}', "{b,c}", '{"a b",0}'],
}

_FIELDS = "microseconds milliseconds second minute hour day week month quarter year decade century millennium"
_PARTS = f"{_FIELDS} dow isodow doy isoyear epoch julian timezone timezone_hour timezone_minute"
_ZONES = ["UTC", "utc", "GMT", "Europe/Oslo", "America/New_York", "Etc/GMT+2", "Japan", "PST", "CET", "BST", "IST", "EST", "UTC+2", "+02", "-03:30", "PST8PDT"]
_PATTERNS = ["", "b", "a.b", "^b", "a$", "(a)|(x)", "(b)(c)?", "a*", "a|ab", r"\s+", r"\d", r"\w+", r"a\b", "[[:alpha:]]+", ",", "b*?"]
_FLAGS = ["", "g", "i", "gi", "n", "m", "s"]
_FORMATS = ["YYYY-MM-DD HH24:MI:SS.US", "Dy Mon FMDD IW Q", "HH12 AM", "DD HH24:MI", "0.99", "FM9,990.00", "999"]

# The texts that a function takes in the place of any text, by the index of the argument.
WORDS = {
    "date_part": {0: _PARTS.split()},
    "date_trunc": {0: _FIELDS.split(), 2: _ZONES},
    "timezone": {0: _ZONES},
    "make_timestamptz": {6: _ZONES},
    "encode": {1: ["hex", "base64", "escape"]},
    "decode": {0: ["", "6162", "YWJj"], 1: ["hex", "base64", "escape"]},
    "to_char": {1: _FORMATS},
    "to_date": {0: ["2026-07-01", "2026-7-1", "20260701", ""], 1: ["YYYY-MM-DD", "YYYYMMDD", "YYYY-DD-MM"]},
    "to_timestamp": {0: ["2026-07-01 13:04", "2026-10-25 02:30", ""], 1: ["YYYY-MM-DD HH24:MI"]},
    "format": {0: ["", "%s", "%L %s", "%I", "{}"]},
    "regexp_replace": {1: _PATTERNS, 2: ["", "x", r"<\1>", r"\&", "\\\\"], 3: _FLAGS},
    **{name: {1: _PATTERNS, 2: _FLAGS} for name in ("regexp_matches", "regexp_split_to_array", "regexp_split_to_table")},
    **{name: {1: _PATTERNS} for name in ("~", "~*", "!~", "!~*", "substring")},
    **{name: {1: ["", "%", "a%", "_", "A_C", "%\\%_", "%É%"]} for name in ("~~", "~~*", "!~~", "!~~*")},
}

# Other spellings of a type's values, for the casts from text.
SPELLINGS = {
    "boolean": ["t", "yes", "on", "0", " TRUE "],
    "integer": [" 1 ", "+1", "010"],
    "numeric": ["1e2", ".5", "1.005", "-1.005"],
    "double precision": ["inf", "1E3", " 1"],
    "uuid": ["{A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11}"],
    "bytea": ["abc", "a\\001"],
    "date": ["01/02/03", "1/2/2026", "20260701", "2026-7-1", "2026/07/01", "July 1, 2026", "2026-07-01 23:00:00-05", "epoch"],
    "time without time zone": ["10:00", "24:00:00", "10:00:00+02", "1:02 PM", "10:00:00.1234567"],
    "timestamp without time zone": ["2026-07-01", "2026-07-01T10:00:00Z", "2026-07-01 10:00:00+02", "2026-07-01 10:00:00.1234567", "01/02/03 10:00"],
    "timestamp with time zone": [
        *("2026-07-01", "2026-07-01T10:00:00Z", "2026-03-29 02:30", "2026-10-25 02:30", "2026-07-01 10:00:00-0330"),
        *(f"2026-07-01 10:00:00 {zone}" for zone in ("UTC", "PST", "CET", "Europe/Oslo")),
    ],
    "interval": ["1.5 days", "1.5 months", "0.5 years", "1.5 weeks", "2 weeks", "1 day ago", "P1D", "1:30", "5", "1 m", "1 mon", "-1 day 2 hours", "1-2"],
}

# The syntax that is no call or operator of the catalog, with the types of $1, $2 and so on. T is each type, and E each element type.
SYNTAX = [
    *((f"extract({part} from $1)", "T") for part in _PARTS.split()),
    *((f"$1 at time zone '{zone}'", "T") for zone in _ZONES),
    *((form, "T", "T") for form in ("greatest($1, $2)", "least($1, $2)", "nullif($1, $2)", "coalesce($1, $2)", "$1 is distinct from $2")),
    *((form, "E", "E[]") for form in ("$1 = any($2)", "$1 <> all($2)", "$1 <> any($2)", "$1 > all($2)", "$1 < any($2)")),
    *((form, "E[]", "integer") for form in ("$1[$2]", "$1[$2:]", "$1[:$2]")),
    *((f"trim({side} $2 from $1)", "text", "text") for side in ("both", "leading", "trailing")),
    *((f"$1 similar to '{pattern}'", "text") for pattern in ("a%", "_", "(a|b)+c?")),
    ("trim($1)", "text"),
    ("$1[$2:$3]", "E[]", "integer", "integer"),
    ("$1 in ($2, $3)", "E", "E", "E"),
    ("$1 between $2 and $3", "E", "E", "E"),
    ("position($1 in $2)", "text", "text"),
    ("substring($1 from $2)", "text", "integer"),
    ("substring($1 for $2)", "text", "integer"),
    ("substring($1 from $2 for $3)", "text", "integer", "integer"),
    ("overlay($1 placing $2 from $3)", "text", "text", "integer"),
    ("overlay($1 placing $2 from $3 for $4)", "text", "text", "integer", "integer"),
    ("$1 like $2 escape ','", "text", "text"),
    ("($1, $2) overlaps ($3, $4)", "date", "date", "date", "date"),
    ("array[$1, $2]", "T", "T"),
    ("null || $1", "E[]"),
    ("$1 || '{\"b\": 2}'", "jsonb"),
    ("row_to_json(row($1))", "E"),
    ("generate_series($1, $1 + interval '3 months', interval '1 month')", "T"),
    ("generate_series($1, $1 + interval '2 days', interval '1 day')", "T"),
]
WINDOWS = ["rank() over (partition by part order by $1)", "count(*) over (partition by part, $1)"]
AGGREGATES = ["count(distinct $1)", "array_agg(id order by $1 desc, id)"]
TYPES_WITH_SIZE = ["varchar(2)", "char(2)", "char", "numeric(9, 2)", "numeric(9)", "timestamp(0)", "timestamp(2)", "timestamp(3)", "timestamptz(0)", "time(0)"]
