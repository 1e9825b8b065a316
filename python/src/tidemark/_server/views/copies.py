"""Numbers equal rows in a view whose key is a digest of the row and the number of its copy. Those of a row count from 1, without gaps."""

import pyarrow as pa

from tidemark._client.quoting import quote_name

from .changes import Changes, Input, MissingRowsError
from .sql import Session, listed


def numbered(session: Session, view: Input, written: Changes, new: str, gone: str) -> tuple[str, str]:
    """Takes two tables that each number their copies from 1. Returns the rows to add to the view at its checkpoint, and those to delete."""
    digest, copy = map(quote_name, view.key)
    both = f"SELECT {digest}, 1 AS gain FROM {new} UNION ALL SELECT {digest}, -1 FROM {gone}"
    gains: dict[str, int] = dict(session.fetch(f"SELECT {digest}, sum(gain) FROM ({both}) GROUP BY 1 HAVING sum(gain) <> 0"))
    counts = _count_copies(session, view, written, list(gains))
    if any(count + gain < 0 for count, gain in zip(counts, gains.values(), strict=True)):
        raise MissingRowsError
    schema = pa.schema({"digest": pa.string(), "had": pa.int64(), "gain": pa.int64()})
    table = session.load(pa.table([list(gains), counts, list(gains.values())], schema=schema))

    def renumbered(rows: str, number: str, limit: str) -> str:
        joined = f"{rows} AS own JOIN {table} AS copies ON own.{digest} = copies.digest"
        return session.keep(f"SELECT own.* REPLACE ({number} AS {copy}) FROM {joined} WHERE own.{copy} <= {limit}")

    return renumbered(new, f"copies.had + own.{copy}", "copies.gain"), renumbered(gone, f"copies.had + 1 - own.{copy}", "-copies.gain")


def _count_copies(session: Session, view: Input, written: Changes, digests: list[str]) -> list[int]:
    """Counts those at the checkpoint. A binary search finds the last without reading them all."""
    existed: dict[tuple[str, int], bool] = {}
    if written.exist:
        existed = dict.fromkeys(session.fetch(f"SELECT {listed(view.key)} FROM {written.after}"), False)
        existed |= dict.fromkeys(session.fetch(f"SELECT {listed(view.key)} FROM {written.before}"), True)
    schema = pa.schema(map(view.schema.field, view.key))
    present = dict.fromkeys(digests, 0)
    absent: dict[str, int] = {}
    while probes := {
        digest: (low + absent[digest]) // 2 if digest in absent else 2 * low + 1
        for digest, low in present.items()
        if absent.get(digest) != low + 1
    }:
        keys = pa.table([list(probes), list(probes.values())], schema=schema)
        found = set(view.lookup(keys).column(view.key[0]).to_pylist())
        for digest, number in probes.items():
            (present if existed.get((digest, number), digest in found) else absent)[digest] = number
    return list(present.values())
