"""Finds DuckDB, which is optional and slow to import, and opens its databases."""

from functools import cache
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    import duckdb

OLDEST_DUCKDB = 2


@cache
def require_duckdb() -> None:
    """Raises ImportError unless an accepted DuckDB is installed. Afterwards `sys.modules` has it."""
    try:
        import duckdb
    except ImportError as error:
        raise ImportError("db.sql() needs DuckDB: pip install duckdb") from error
    if int(duckdb.__version__.partition(".")[0]) < OLDEST_DUCKDB:
        raise ImportError(f"db.sql() needs DuckDB {OLDEST_DUCKDB} or later, but found {duckdb.__version__}: pip install --upgrade duckdb")


def new_database(**settings: Any) -> duckdb.DuckDBPyConnection:
    """Returns a database in memory."""
    require_duckdb()
    import duckdb

    always: dict[str, Any] = {
        "python_enable_replacements": False,  # which would find the variables of this package
        "lambda_syntax": "ENABLE_SINGLE_ARROW",  # a view that was stored with DuckDB 1 may have x -> x + 1
    }
    return duckdb.connect(config=always | settings)
