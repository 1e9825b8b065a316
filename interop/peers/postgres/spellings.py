"""Texts and other constants for columns of each type: usual ones, extreme ones and wrong ones."""

EXTREMES = {
    "timestamp": ["infinity", "-infinity", "4713-01-01 BC", "294246-12-31 23:59:59.999999", "1999-12-31 23:59:59.999999"],
    "timestamp(0) with time zone": ["1969-12-31 23:59:59Z"],
    "date": ["infinity", "-infinity", "4713-01-01 BC", "5874897-12-31"],
    "numeric(38, 9)": ["0", "-0.000000001", "10000", "9" * 29 + ".999999999"],
    "numeric(38, 0)": ["1e37", "-" + "9" * 38],
    "real": ["-0", "NaN", "1e-45", "3.4028235e38"],
    "interval": ["-1 years -2 mons +3 days -04:05:06.000007", "1000000 hours"],
    "jsonb": ['{"é": [1.50, null]}'],
    "timestamptz[]": ['{"2026-01-02 03:04:05.000006+07",NULL,infinity}', "{}"],
    "numeric(9, 2)[]": ["{1.50,-0.01}"],
    "bytea[]": ['{"\\\\x00ff",""}'],
    "uuid[]": ["{00000000-0000-0000-0000-000000000000}"],
}

NUMBERS = ["1", " 1 ", "+1", "007", "-0", "1.0", "1.000", "1,000", "1.5", ".5", "5.", "1e3", "1e-400", "1e400", "40000", "0.00001"]
NUMBERS += ["", "NA", "NaN", "inf", "5%", "-", "1-", "1_0", "16777217"]
TIMES = ["2026-01-02", "2026-1-2", "2026-02-30", "01/02/2026", "26-01-02", "infinity", "0044-03-15 BC", "0000-01-01", "10:00", "24:00:00"]
TIMES += [f"2026-07-01{clock}" for clock in ("T10:00", " 10:00:00Z", " 10:00+02", " 10:00:00-0330", " 10:00 UTC", " 10:00 UTC+3")]
TIMES += ["2026-03-08 02:30:00", "2026-11-01 01:30:00", "2026-01-01 00:00:00.0000006", "1880-01-01 00:00:00-03:30:52", "2026-07-01 10:00 Asia/Tokyo"]
TIMES += ["2026/1/2", "20260102", "2-Jan-2026", "January 2, 2026 3:04 pm", "2026-01-02 12:00AM utc", "1:02 PM", "13:02 PM", "Epoch", "-Infinity"]
SPELLINGS = {
    ("smallint", "real", "float8", "numeric(9, 4)", "text"): NUMBERS,
    ("date", "time", "timestamp", "timestamptz"): TIMES,
    ("boolean",): ["t", "TRUE", " no ", "on", "2", ""],
    ("interval",): ["5", "1 year 2 mons", "-1 days +02:00:00", "-1 days 02:00:00", "1:30", "100:00:00.5", "1 day 1.5 seconds"]
    + ["1 hour", "90 Mins ago", "@ 1.5 weeks", "-1.25 days 3h", "1.5 years", "1 hour 01:00", "1.5 s 2 ms", "P1Y2M3WT4H0.5S", "PT", "1 day ago ago", "1h30m", "1d2h", "1h-30m", "1.5"],
    ("text[]", "int[]"): ["{}", "{ }", "{ 1 , null }", '{"1",}', "{,}", "{{1}}", "{1}}", '{"1"2}', "{a b}", "[1]", "{", '{"}'],
    ("bytea", "uuid", "json"): ["", "\\x0", "\\x00FF", "a\\\\\\001", "0" * 32, "{", "{" + "0" * 32 + "}"],
}
# Other forms of constants than a text in quotes.
CONSTANTS = {
    "int": ["-7", "7.00", "7.5", "2147483648", "('7')"],
    "real": ["0.5", "16777217"],
    "double precision": ["16777217", "-0.0"],
    "numeric(5, 2)": ["1.5", "1.505", "1000", "1.55::numeric(3, 1)"],
    "text": ["'it''s'", r"E'a\tb\u00e9'", "$q$'$$'$q$", "N'a '", "1.50", "TRUE", "007", "'01/02/03'"],
    "boolean": ["'on'::boolean"],
    "json": ["""'{"a": 1}'"""],
    "bytea": [r"'\xaa3432'::bytea"],
    "timestamp": ["date '2026-12-31'", "timestamptz '2026-12-31 12:00:00+01'", "timestamptz '2026-12-31 12:00:00.5-03:30'::timestamp"],
    "interval": ["interval '-1 days +02:00:00'", "'1 hour'::interval"],
    "int[]": ["array[1, null, -3]", "'{1,2}'::int[]"],
    "text[]": ["""array['a"b', 'NULL', '', ' [x, ''y''] ']""", "array[1]"],
}
