"""Changes a source at random, and compares snapshots and a microbatch model with PostgreSQL's after each run."""

import os

from cutoff import ADDRESSES, assert_same, chance, dbt, leftovers, query

ROUNDS = 5
NODES = ["stamped", "dated", "checked", "doubled", "batched"]


def both(sql: str) -> None:
    for target in ADDRESSES:
        query(target, sql)


def build(first_day: int, end_day: int, *args: str) -> None:
    for target in ADDRESSES:
        times = ["--event-time-start", f"2026-01-{first_day:02}", "--event-time-end", f"2026-01-{end_day:02}"]
        result = dbt(target, "build", "--select", *NODES, *times, *args)
        assert result.success, result.exception or [each.message for each in result.result]
    for name in NODES:
        assert_same(f"select * from marts.{name}")
    assert leftovers() == []


def some_ids() -> str:
    return ", ".join(map(str, chance.sample(range(1, 21), 5)))


def main() -> None:
    os.environ["PGTZ"] = "UTC"  # the hash of a version has a time as text
    both("create schema raw")
    both("create table raw.stock (id int primary key, shelf text, price numeric(9, 2), changed timestamptz, is_shown boolean)")
    both(
        "insert into raw.stock select n, 's' || n % 3, nullif(n, 7) / 4.0, timestamptz '2026-01-01 00:00Z' + n * interval '1 hour', n < 15"
        " from generate_series(1, 20) g(n)"
    )
    both("create view raw.items as select id, shelf, price, changed from raw.stock where is_shown")
    for day in range(2, 2 + ROUNDS):
        os.environ["NOW"] = f"2026-01-{day:02} 06:00:00.5"
        build(max(day - 3, 1), day)
        both(f"update raw.stock set price = nullif(id + {day}, 9), changed = '2026-01-{day:02} 12:00:00.25Z' where id in ({some_ids()})")
        both(f"update raw.stock set is_shown = not is_shown where id in ({some_ids()}) or id = 1")  # so a row returns unchanged
        if day == 4:
            both("create or replace view raw.items as select id, shelf, price, changed, price * 2 as gross, 'a' || id as note from raw.stock where is_shown")
            os.environ["ADDED"] = ", max(note) as note"
    os.environ["NOW"] = "2026-02-01"
    build(3, 6, "--full-refresh")


if __name__ == "__main__":
    main()
