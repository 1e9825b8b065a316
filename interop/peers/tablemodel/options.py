"""The sources and options that tables are drawn from, and which of them go together. Both are called features here."""

import itertools
from typing import Any

Features = frozenset[str]
Group = dict[str, dict[str, Any]]  # a table has at most one feature of a group. The values are options of create_table

SOURCES: Group = {"writer": {}, "json": {}, "debezium": {}, "capture": {}}
HOUR_MS = 3_600_000
CENTURY_MS = 100 * 365 * 24 * HOUR_MS
KEY = {"primary_key": ["id"]}
RULES: Group = {
    "log": {},
    "last": KEY,
    "first": KEY | {"merge": "first"},
    "version": KEY | {"version_column": "seq"},
    "versioned deletes": KEY | {"version_column": "seq", "versioned_deletes": True, "delete_retention_ms": HOUR_MS},
    "aggregate": KEY | {"aggregates": {"amount": "sum"}},
}
LAKES: Group = {"no lake": {}, "lake": {"lake": True}}
PARTITIONS: Group = {"no partitions": {}, "by region": {"partition_by": ["region"]}, "by day": {"partition_by": ["day(seen)"]}}
ENCODINGS: Group = {"no compression": {}, "compression": {"compression": "lz4"}, "byte planes": {"byte_planes": True}}
CHOICES = [SOURCES, RULES, LAKES, PARTITIONS, ENCODINGS]  # a table has one of each

LAKE_SWITCHES: Group = {
    "freshness": {"lake_freshness_ms": 2000},
    "log retention": {"log_retention_ms": 1},
    "history": {"lake_history_ms": 24 * HOUR_MS},
    "stale reads": {"lake_stale_reads": True},
    "portable types": {"lake_portable_types": True},
    "sort": {"sort_by": ["amount", "id"]},
    "bloom filter": {"bloom_filter": ["region"]},
}
SWITCHES: Group = LAKE_SWITCHES | {
    "buckets": {"buckets": 2},
    "bucket key": {"bucket_key": ["id"]},
    "retention": {"retention_ms": 24 * HOUR_MS, "retention_bytes": 1 << 30},  # under which no row may go
    "row TTL": {"row_ttl_ms": CENTURY_MS},  # likewise
    "row TTL by column": {"row_ttl_ms": CENTURY_MS, "row_ttl_column": "seen"},
    "add columns": {"add_columns": True},
    "soft deletes": {},  # a setting of the ingestion or capture
}
ALL: Group = SOURCES | RULES | LAKES | PARTITIONS | ENCODINGS | SWITCHES


def is_valid(features: Features) -> bool:
    excluded = [
        "capture" in features and not {"last", "no partitions"} <= features,
        "debezium" in features and bool(features & {"log", "aggregate"}),
        "lake" not in features and bool(features & LAKE_SWITCHES.keys()),
        "log retention" in features and "log" not in features,
        bool(features & {"row TTL", "row TTL by column"}) and bool(features & {"log", "capture"}),
        "soft deletes" in features and ("writer" in features or "last" not in features),
    ]
    return not any(excluded)


def with_switches(features: Features, switches: list[str]) -> Features:
    """Adds those of the switches that are valid."""
    return features | {switch for switch in switches if is_valid(features | {switch})}


def choices() -> list[Features]:
    return [features for features in map(frozenset, itertools.product(*CHOICES)) if is_valid(features)]


def replacing(features: Features, choice: str) -> Features:
    """Puts a choice in the place of its group's present one, and leaves out the switches that are no longer valid."""
    (group,) = (group for group in CHOICES if choice in group)
    chosen = (features - group.keys() - SWITCHES.keys()) | {choice}
    return with_switches(chosen, list(features & SWITCHES.keys()))


def settings(features: Features) -> dict[str, Any]:
    found = {name: value for feature in features for name, value in ALL[feature].items()}
    if "primary_key" in found:
        found["primary_key"] = ["id", *(["region"] * ("by region" in features)), *(["seen"] * ("by day" in features))]
    return found


def unknown(names: list[str]) -> list[str]:
    """Returns those of the product's table options that no feature sets."""
    return [name for name in names if not any(name in options for options in ALL.values())]
