"""Runs pgcli's session, its backslash commands and the queries from which it completes names, on the tables of postgres/tables.py."""

import os
from queue import SimpleQueue
from typing import Any

from pgcli.completion_refresher import CompletionRefresher
from pgcli.pgexecute import PGExecute
from pgspecial.main import PGSpecial
from prompt_toolkit.document import Document


def main() -> None:
    session = PGExecute("tidemark", "ana", "", os.environ["PGHOST"], os.environ["PGPORT"], None)
    special = PGSpecial()
    for command, want in {
        r"\dn": "shop",
        r"\dt shop.*": "orders",
        r"\d shop.orders": "numeric(12,2)",
        r"\l": "tidemark",
        "select max(n) from numbers": "999",
    }.items():
        ((_, rows, _, status, *_),) = session.run(command, special)
        assert want in str(list(rows or [])), (command, status)
    completers: SimpleQueue[Any] = SimpleQueue()
    CompletionRefresher()._bg_refresh(session, special, completers.put, settings={})
    completer = completers.get_nowait()
    for text, want in ("select * from shop.ord", "orders"), ("select * from shop.orders where ci", "city"):
        assert want in [each.text for each in completer.get_completions(Document(text), None)], text


if __name__ == "__main__":
    main()
