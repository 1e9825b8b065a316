package view

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// reviewInterval is how long a view waits after a review has failed.
const reviewInterval = time.Minute

// columnLineage says where the columns of a view come from. Plans have it from release 0.8.0 on, and older ones get it by a review.
type columnLineage struct {
	// Origins is [tableservice.FedColumns.Origins].
	Origins map[string][]tableservice.Origin `json:"origins,omitempty"`
	// Quotients names the columns that are floats only because the query divides.
	Quotients []string `json:"quotients,omitempty"`
	// ReadsHidden says that a * of the plan stands for hidden columns of a source too, and that the result depends on that.
	ReadsHidden bool `json:"reads_hidden,omitempty"`
	// Retyped is [flightrpc.SQLColumns.Retyped].
	Retyped []string `json:"retyped,omitempty"`
	// Caveats say why the view may differ from its written query. Each continues a sentence about the view.
	Caveats []string `json:"caveats,omitempty"`
	// IsCompared says that the last two were looked for, as they are from release 0.9.0 on.
	IsCompared bool `json:"compared,omitempty"`
	// TextTypes has, by source and column, the declared types and collations for which a query was translated. It is not in the program,
	// since a worker of release 0.10.0 refuses one with a new field.
	TextTypes map[string]map[string]string `json:"text_types,omitempty"`
	// HasCheckedValues says that the plan was made, or checked, by a release that compares enums and prints numbers as PostgreSQL does,
	// which is 0.12.0 or later. IsStale says that the check has found a difference, so the view is rebuilt.
	HasCheckedValues bool `json:"checked_values,omitempty"`
	IsStale          bool `json:"stale,omitempty"`
}

// limitTo leaves out what is not written at a level of the metadata. l may be nil.
func (l *columnLineage) limitTo(level meta.Level) {
	if l != nil && level < meta.LevelRelease0120 {
		l.HasCheckedValues = false
		l.IsStale = false
	}
}

// isStale reports whether a new plan would compute other rows.
func (d *definition) isStale() bool { return d.Planned.Lineage != nil && d.Planned.Lineage.IsStale }

func (d *definition) needsReview(level meta.Level) bool {
	l := d.Planned.Lineage
	return l == nil || !l.IsCompared || (!l.HasCheckedValues && level >= meta.LevelRelease0120)
}

// fedColumns hides the columns that the query does not have.
func (p *planned) fedColumns(t *tablecatalog.Table) (columns tableservice.FedColumns) {
	if p.Lineage != nil {
		columns.Origins = p.Lineage.Origins
		columns.Quotients = p.Lineage.Quotients
		columns.Retyped = p.Lineage.Retyped
	}
	var program struct {
		Names []string `json:"names"`
	}
	if json.Unmarshal(p.Program, &program) != nil { // the next round reports that
		return columns
	}
	for _, f := range t.Newest().Schema.Fields() {
		if !slices.Contains(program.Names, f.Name) {
			columns.Hidden = append(columns.Hidden, f.Name)
		}
	}
	return columns
}

// usualStar finds the common ways to read all columns. Only a review can tell whether the result depends on them.
var usualStar = regexp.MustCompile(`(?i)(\bselect|\bdistinct|[,.])\s*\*|\bnatural\b|\bcolumns\s*\(|(^|[(;])\s*from\b`)

// starNote continues a sentence about the view with a name. It is "" unless a new plan would give another result, or may do so and
// the view has had no review yet. hiddenOf returns the hidden columns of a source.
func (d *definition) starNote(name string, hiddenOf func(source string) []string) string {
	readsHidden := func(source string) bool {
		return slices.ContainsFunc(hiddenOf(source), func(column string) bool { return slices.Contains(d.Planned.Columns[source], column) })
	}
	var mayDiffer bool
	if d.Planned.Lineage != nil {
		mayDiffer = d.Planned.Lineage.ReadsHidden
	} else {
		mayDiffer = usualStar.MatchString(d.Query) && slices.ContainsFunc(d.Planned.Sources, readsHidden)
	}
	if !mayDiffer {
		return ""
	}
	return fmt.Sprintf("was built when * included the hidden columns of a source, such as _key, so it may differ from its query until you run 'tidemark view rebuild %s'", name)
}

// hiddenColumns returns nil unless a table is a view or is captured.
func (ds *definitions) hiddenColumns(name string) (hidden []string) {
	if t, d, err := ds.lookUp(name); err == nil {
		return d.Planned.fedColumns(t).Hidden
	}
	t, err := ds.o.Catalog.Table(name)
	if err != nil {
		return nil
	}
	for _, feed := range ds.o.Captures.Feeds(ds.o.Meta.View(), t) {
		hidden = append(hidden, feed.Columns.Hidden...)
	}
	return hidden
}

// awaitsReview reports whether a table is a view without a complete lineage. That of its readers depends on it.
func (ds *definitions) awaitsReview(name string) bool {
	_, d, err := ds.lookUp(name)
	return err == nil && d.needsReview(ds.o.Meta.View().Level())
}

// review adds the lineage to the plan of an earlier release. Another worker then replaces this one.
// A failure must not stop the view, whose rounds report the same causes with their remedies.
func (w *worker) review(ctx context.Context) {
	if !w.def.needsReview(w.o.Meta.View().Level()) || time.Now().Before(w.nextReview) {
		return
	}
	t, err := w.o.Catalog.ByID(w.def.table)
	if err != nil || t.Lifecycle.Phase != tablecatalog.Ordinary || slices.ContainsFunc(w.def.Planned.Sources, w.definitions.awaitsReview) {
		return
	}
	w.nextReview = time.Now().Add(reviewInterval)
	d := *w.def
	d.Planned.Lineage = nil // the worker's must not change
	_, err = w.sql.slots.run(ctx, 0, func(ctx context.Context, begin func()) error {
		reviewing := d.withText(task{Op: opReview, Program: d.Planned.Program, onBegin: begin})
		return w.sql.run(w.o.AsCreator(ctx, d.Creator), reviewing, &d.Planned.Lineage, &output{})
	})
	if err == nil {
		if former := w.def.Planned.Lineage; former != nil { // these tell what the plan was made for
			d.Planned.Lineage.TextTypes = former.TextTypes
			d.Planned.Lineage.ReadsHidden = former.ReadsHidden
		}
		d.Planned.Lineage.limitTo(w.o.Meta.View().Level())
		change := d.store()
		change.Expect(t)
		err = w.o.Commit(ctx, change)
	}
	if err != nil && ctx.Err() == nil {
		w.o.Log.Info("the plan of a view from an earlier release could not be checked yet", "view", t.Name, "error", err)
	}
}
