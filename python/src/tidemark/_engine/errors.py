"""The engine's own refusals of a statement. Each has the SQLSTATE that a worker sends to the server."""

from tidemark._client.errors import InvalidError

# The package's expressions fail with these texts inside DuckDB, which keeps nothing else of an error. Stored views have them too.
DIVISION_BY_ZERO = "division by zero"
TOO_LONG = "a text is too long for"


class StatementError(InvalidError):
    sqlstate = "42000"


class ParseError(StatementError):
    sqlstate = "42601"


class NotSupportedError(StatementError):
    sqlstate = "0A000"


class UndefinedObjectError(StatementError):
    sqlstate = "42704"


class UndefinedFunctionError(StatementError):
    sqlstate = "42883"


class InvalidTextError(StatementError):
    sqlstate = "22P02"


class NumberRangeError(StatementError):
    sqlstate = "22003"


class InvalidArgumentError(StatementError):
    sqlstate = "22023"
