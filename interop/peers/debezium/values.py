"""The extreme values of PostgreSQL's and MySQL's types.

Each column has its type in the source, the type that it is declared with for events without a schema, and its values. A value is a
literal of the source. If DuckDB spells it differently, it is a pair of that and DuckDB's literal.
"""

Value = str | tuple[str, str]
Columns = dict[str, tuple[str, str, list[Value]]]

# Geometries as well-known binary.
POINT = "01" "01000000" "000000000000f83f" "00000000000000c0"
LINE = "01" "02000000" "02000000" + "0000000000000000" * 2 + "000000000000f03f" * 2

POSTGRESQL: Columns = {
    "small": ("smallint", "", ["-32768", "32767"]),
    "big": ("bigint", "", ["-9223372036854775808", "9223372036854775807"]),
    "single": ("real", "float32", ["'0.1'", "'3.4028235e38'", "'1e-45'", "'NaN'", "'-Infinity'"]),
    "ratio": ("double precision", "float64", ["'0.1'", "'1.7976931348623157e308'", "'5e-324'", "'1e17'", "'NaN'", "'Infinity'"]),
    "price": ("numeric(12, 2)", "decimal(12, 2)", ["1250", "-26587", "0", "-9999999999.99"]),
    "whole": ("numeric(20, 0)", "decimal(20, 0)", ["7", "1250", "-99999999999999999999"]),
    "wide": ("numeric(50, 10)", "", ["'-9999999999999999999999999999999999999999.9999999999'"]),
    "amount": ("numeric", "decimal(38, 9)", ["'1250'", "'-0.000000001'"]),
    "hundreds": ("numeric(5, -2)", "", ["'1234500'"]),
    "cash": ("money", "decimal(19, 2)", ["'12.34'", "'92233720368547758.07'"]),
    "day": ("date", "date", ["'0001-01-01'", "'1582-10-10'", ("'4713-01-01 BC'", "'4713-01-01 (BC)'"), "'5874897-12-31'", "'infinity'", "'-infinity'"]),
    "clock": ("time", "time", ["'00:00:00'", "'23:59:59.999999'", "'24:00:00'"]),
    "clock3": ("time(3)", "time(ms)", ["'23:59:59.999'", "'24:00:00'"]),
    "zoned_clock": ("timetz", "", [("'01:02:03.5+02'", "'23:02:03.5Z'")]),
    "wall": ("timestamp", "timestamp(us)", [
        "'0001-01-01 00:00:00'", "'1969-12-31 23:59:59.999999'", ("'0044-03-15 12:00:00 BC'", "'0044-03-15 (BC) 12:00:00'"), "'20000-01-01 00:00:00'",
        "'infinity'", "'-infinity'"]),
    "wall3": ("timestamp(3)", "timestamp(ms)", ["'9999-12-31 23:59:59.999'", "'infinity'", "'-infinity'"]),
    "instant": ("timestamptz", "timestamp(us, UTC)", [
        "'0001-01-01 00:00:00Z'", "'2026-01-31 08:00:00.000001+05:30'", ("'0044-03-15 12:00:00Z BC'", "'0044-03-15 (BC) 12:00:00Z'"),
        "'20000-01-01 00:00:00Z'", "'294276-12-31 23:59:59Z'", "'infinity'", "'-infinity'"]),
    "span": ("interval", "duration(us)", ["'-1000 hours'", "'00:00:00.000001'"]),
    "word": ("text", "string", ["''", "'None'", "'(5)'", "' 007 '", "'2026-01-31'", "'😀'"]),
    "bytes": ("bytea", "binary", ["''", (r"'\x00ff'", r"'\x00\xFF'")]),
    "bit": ("bit(1)", "", [("B'1'", "true")]),
    "bits": ("bit(12)", "binary", [("B'100000000011'", r"'\x03\x08'")]),
    "uid": ("uuid", "", ["'0b7e4c1a-52d3-4f68-9a10-c3d5e7f90a2b'"]),
    "doc": ("jsonb", "", ["""'{"n": 12345678901234567890.5}'""", "'null'"]),
    "spot": ("point", "", [("'(1.5, -2)'", POINT)]),
    "address": ("inet", "", ["'::1'"]),
    "period": ("int4range", "", ["'[1,5)'"]),
    "days": ("date[]", "list<date>", [("'{2026-01-31, null}'", "['2026-01-31', null]")]),
    "walls": ("timestamp[]", "list<timestamp(us)>", [("'{2026-01-31, infinity}'", "['2026-01-31', 'infinity']")]),
    "prices": ("numeric(6, 2)[]", "list<decimal(6, 2)>", [("'{-1.5, 12}'", "[-1.5, 12]")]),
}

MYSQL: Columns = {
    "tiny": ("tinyint unsigned", "", ["255"]),
    "medium": ("mediumint unsigned", "", ["16777215"]),
    "regular": ("int unsigned", "", ["4294967295"]),
    "big": ("bigint unsigned", "uint64", ["9223372036854775807", "18446744073709551615"]),
    "single": ("float", "float32", ["0.5", "-3e38"]),
    "price": ("decimal(12, 2)", "decimal(12, 2)", ["1250", "-26587"]),
    "wide": ("decimal(65, 30)", "", [f"'-{'9' * 35}.{'9' * 30}'"]),
    "day": ("date", "date", ["'1000-01-01'", "'9999-12-31'", ("'0000-00-00'", "null")]),
    "clock": ("time(6)", "time", ["'23:59:59.999999'", "'24:00:00'", "'838:59:59'", "'-00:00:01.5'"]),
    "elapsed": ("time", "duration(us)", ["'01:00:00'", "'838:59:59'", "'-838:59:59'"]),
    "wall": ("datetime", "timestamp(ms)", ["'1000-01-01 00:00:00'", "'9999-12-31 23:59:59'", ("'0000-00-00 00:00:00'", "null")]),
    "wall6": ("datetime(6)", "timestamp(us)", ["'9999-12-31 23:59:59.999999'"]),
    "instant": ("timestamp(6) null", "timestamp(us, UTC)", [("'2038-01-19 03:14:07.999999'", "'2038-01-19 03:14:07.999999Z'")]),
    "born": ("year", "", ["1901", "2155"]),
    "bit1": ("bit(1)", "", [("1", "true")]),
    "bits": ("bit(64)", "binary", [("0x8000000000000001", r"'\x01\x00\x00\x00\x00\x00\x00\x80'")]),
    "bytes": ("varbinary(4)", "binary", [("0x00ff", r"'\x00\xFF'")]),
    "word": ("varchar(20)", "string", ["''", "'NULL'", "'😀'"]),
    "size": ("enum('s', 'm')", "", ["'m'"]),
    "colours": ("set('red', 'blue')", "", ["'red,blue'"]),
    "doc": ("json", "", [("'[1]'", "'[1]'")]),
    "spot": ("point", "", [("point(1.5, -2)", POINT)]),
    "shape": ("geometry", "", [("st_geomfromtext('linestring(0 0, 1 1)')", LINE)]),
}

# The values that may go to the errors table, because their columns cannot hold them.
REPORTED = {
    "clock = '24:00:00'", "clock3 = '24:00:00'", "clock = '838:59:59'", "clock = '-00:00:01.5'", "instant = '294276-12-31 23:59:59Z'",
}

# A part of a connector's name, and the values to which its mode gives another form or fewer digits before they reach the topic.
CHANGED_BY_DEBEZIUM = [
    ("strings", r"bytes|span|clock3? = '24"),
    ("numbers", r"clock = '23|wall = '1969"),
    ("doubles", r"wide|whole = -9|cash = '9"),
    ("structured", r"day|clock|zoned_clock|wall|instant|span"),
    ("bare", r"wide|hundreds"),  # base64, since no decimal type holds them
]
