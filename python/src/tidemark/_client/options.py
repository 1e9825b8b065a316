"""Table options as Python callers give them."""

from datetime import timedelta
from typing import Any

from .connection import Description, Document
from .errors import InvalidError

_COLUMN_LISTS = {"primary_key", "bucket_key", "partition_by", "sort_by", "bloom_filter"}
_CREATE_OPTIONS = {
    *_COLUMN_LISTS,
    *("buckets", "retention_ms", "retention_bytes", "compression", "byte_planes", "add_columns"),
    *("lake", "lake_freshness_ms", "log_retention_ms", "lake_history_ms", "lake_stale_reads", "lake_portable_types"),
    *("merge", "version_column", "versioned_deletes", "delete_retention_ms", "aggregates", "row_ttl_ms", "row_ttl_column"),
}


def encode_options(options: dict[str, Any]) -> Document:
    """Takes one name for a list of columns, and retention=timedelta(...) for retention_ms. The server checks the rest."""
    encoded: Document = {}
    for key, value in options.items():
        if isinstance(value, timedelta):
            encoded[key.removesuffix("_ms") + "_ms"] = value // timedelta(milliseconds=1)
        elif key in _COLUMN_LISTS and value is not None:
            encoded[key] = [value] if isinstance(value, str) else list(value)
        elif value is not None:
            encoded[key] = value
    return encoded


def encode_create_options(options: dict[str, Any]) -> Document:
    """Like encode_options, and refuses a name that is no option of a table."""
    encoded = encode_options(options)
    for key in encoded:
        if key not in _CREATE_OPTIONS:
            from difflib import get_close_matches  # only a mistake pays for its import

            close = get_close_matches(key, _CREATE_OPTIONS, n=1)
            advice = f"did you mean {close[0]}?" if close else f"there are {', '.join(sorted(_CREATE_OPTIONS))}"
            raise InvalidError(f"unknown option {key!r}; {advice}")
    return encoded


def check_options(table: Description, wanted: Document) -> None:
    """Refuses options that an existing table does not have. The server leaves out those that are false or empty."""
    for key, value in wanted.items():
        actual = table.options.get(key)
        if actual != value and (actual or value):
            raise InvalidError(
                f"table {table.name} exists with {key}={actual!r}, not {value!r}; leave the option out, or alter the table"
            )
