"""Finds what the written query of a materialized view, and those of its plain views, mean for the present sources."""

from collections.abc import Callable, Collection
from dataclasses import dataclass

from tidemark._client.connection import Description, Document
from tidemark._engine.names import in_duckdb_terms
from tidemark._engine.plainviews import CHECKED_VALUES, PlainViews, named_views, resolved, with_sources
from tidemark._engine.syntax.parser import parse
from tidemark._engine.syntax.statement import Statement
from tidemark._engine.write.view import with_quoted_at

from .plain import current_views
from .translation import DIFFERS, Translation, split_settings, translator


@dataclass
class Meaning:
    translation: Translation  # whose query has the view's settings
    views: PlainViews  # that the query may read

    @property
    def differs(self) -> bool:
        """Whether this view or a plain one has the query of an earlier release, which does not fit its text."""
        return any(caveat.endswith(DIFFERS) for caveat in self.translation.caveats)

    def completed(self, lineage: Document) -> Document:
        """Adds to the server's lineage of the view's columns."""
        retyped = sorted({*lineage["retyped"], *self.translation.retyped})
        return lineage | {"retyped": retyped, "caveats": self.translation.caveats, "compared": True, CHECKED_VALUES: True}


def meaning_of(task: Document, tables: Collection[str], views: PlainViews, describe: Callable[[str], Description]) -> Meaning:
    """Takes a task with a view's query, written text and dialect. It leaves the refusal of a query to the planner."""
    dialect = task.get("dialect")
    settings, stored = split_settings(task["query"])
    statement = in_duckdb_terms(with_quoted_at(Statement(stored)), [*tables, *views])
    if not parse(statement.text, is_verbose=True).query:
        return Meaning(Translation(task["query"], dialect), views)
    topics = [source for view in views.values() for source in view.sources if source.startswith("kafka.")]
    read = current_views(with_sources(named_views(statement, views, tables, ()), views, {*tables, *topics}), describe)
    translation = Translation(stored, dialect)
    if dialect != {}:
        _, written = split_settings(task.get("written") or task["query"])
        names = filter(None, (resolved(schema, name, {*tables, *read}, ()) for schema, name in statement.names()))
        sources = {name: read[name].description() if name in read else describe(name) for name in names}
        with translator(sources, written) as own:
            translation = own.current(written, stored, dialect, is_utc="timezone" not in settings.lower())
    translation.query = task["query"] if translation.query == stored else settings + translation.query
    translation.caveats += [f"reads view {name}, which {caveat}" for name, view in read.items() for caveat in view.caveats]
    return Meaning(translation, {**views, **read})
