package view

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// A query in PostgreSQL's dialect is translated for the types of its sources. So the written text is the definition of such a view,
// and each plan translates it again. A plain view records the types for which it was translated, and a reader who finds others has
// it translated for that statement. Releases before 0.9.0 did not record the author's settings, so their views can only be checked.

// ActionTranslatePlainViews takes [TranslatePlainViews] and returns [tableservice.PlainViews].
const ActionTranslatePlainViews = "translate_plain_views"

// duckDB is the dialect of a query that is not translated.
const duckDB = "{}"

// TranslatePlainViews has the full names of some plain views.
type TranslatePlainViews struct {
	Names []string `json:"names"`
}

// TranslatePlain returns some plain views and those that they read, for the present types of their sources. It stores nothing, and
// leaves out the views that the caller may not describe.
func (rl *Relations) TranslatePlain(ctx context.Context, body TranslatePlainViews) (tableservice.PlainViews, error) {
	result := tableservice.PlainViews{Views: []*tablecatalog.PlainView{}}
	if len(body.Names) == 0 {
		return result, nil
	}
	err := rl.sql.run(ctx, task{Op: opTranslate, Names: body.Names}, &result, &output{})
	return result, err
}

// deployedAgain returns what is to replace a plain view. That is next, unless it is only another translation of the same text, which a
// materialized view could not follow without losing its totals of expired rows. The stored translation then stays.
func (rl *Relations) deployedAgain(ctx context.Context, old, next *tablecatalog.PlainView) (*tablecatalog.PlainView, error) {
	if old == nil || next == nil || old.Written != next.Written || old.Hash == next.Hash || !slices.Equal(old.Sources, next.Sources) {
		return next, nil
	}
	if !slices.Equal(arrowcast.Names(old.Schema.Schema), arrowcast.Names(next.Schema.Schema)) {
		return next, nil
	}
	readers, err := rl.definitions.materializedReaders(old.Name)
	for _, reader := range readers {
		if reader.def.Planned.PlainViews[old.Name] == old.Hash && rl.observer.outlives(reader.def, reader.checkpoint) {
			warning.AddAll(ctx, []string{fmt.Sprintf("view %q keeps the meaning that its query was given earlier, since %s would otherwise lose what it made of "+
				"rows that have expired; to accept that, first run 'tidemark view rebuild' with --allow-loss", old.Name, rl.definitions.mention(ctx, reader.name))})
			kept := *old
			kept.Name = next.Name
			kept.Version = next.Version
			return &kept, nil
		}
	}
	return next, err
}

// text returns the query as the view's author wrote it.
func (d *definition) text() string { return cmp.Or(d.Written, d.Query) }

// setText takes the arguments of [Service.CreateAsWritten].
func (d *definition) setText(written string, dialect json.RawMessage) {
	d.Written = written
	d.Dialect = dialect
	if written == "" {
		d.Dialect = json.RawMessage(duckDB)
	}
}

// setTranslation replaces the query, and keeps the text that it stands for.
func (d *definition) setTranslation(query string) {
	d.Written = d.text()
	d.Query = query
	if d.Written == query {
		d.Written = ""
	}
}

// withText returns a task that has all which the meaning of the view's query depends on.
func (d *definition) withText(t task) task {
	t.Query = d.Query
	t.Written = d.Written
	t.Dialect = d.Dialect
	return t
}

// caveats returns why the view with a name may differ from its query. Each continues a sentence about the view.
func (d *definition) caveats(name string, hiddenOf func(source string) []string) (notes []string) {
	if note := d.starNote(name, hiddenOf); note != "" {
		notes = append(notes, note)
	}
	if d.Planned.Lineage == nil {
		return notes
	}
	for _, caveat := range d.Planned.Lineage.Caveats {
		notes = append(notes, fmt.Sprintf("%s. Run its CREATE OR REPLACE statement again", caveat))
	}
	return notes
}
