package view

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/job/rebuild"
	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// keepOld is the least that a rebuild allows. The query can give the old rows again.
const keepOld = 5 * time.Minute

// Refills builds views anew, and checks the rebuilds of the tables that they read. It implements [rebuild.Filler].
type Refills struct {
	rebuild.NoHandOver
	o           *Options
	definitions *definitions
	observer    *observer
}

// replacement is a planned definition for a view.
type replacement struct {
	// table is the table that holds the view's rows.
	table *tablecatalog.Table
	// base is what def was made from: the view, or the one that is being built beside it.
	base   editedView
	def    *definition
	schema *arrow.Schema
	// buckets is 0 if their number stays.
	buckets int32
}

// replaceIfChanged is [Refills.replace], except that it keeps the rows of a view which has the same meaning already. A deployment
// replaces a view just after its sources, so the view's worker may be rebuilding it at the same time.
func (rf *Refills) replaceIfChanged(ctx context.Context, r replacement) error {
	if !r.def.hasMeaningOf(r.base.def) {
		return rf.replace(ctx, r)
	}
	err := rf.keep(ctx, r.table, r.base.def, r.def)
	return cmp.Or(rf.checkNotSwapped(r.table), err)
}

// checkNotSwapped returns a [meta.ConfigConflict] if another table now has the name of one.
func (rf *Refills) checkNotSwapped(t *tablecatalog.Table) error {
	now, exists := rf.o.Meta.View().Table(t.Name)
	if exists && now.ID != t.ID {
		return meta.ConfigConflict
	}
	return nil
}

// keep resumes a view, gives it the creator, the text and the options of a definition with the same meaning, and ends a rebuild that has others.
func (rf *Refills) keep(ctx context.Context, t *tablecatalog.Table, old, d *definition) error {
	isSame := func(other *definition) bool {
		hasText := d.Written == other.Written && bytes.Equal(d.Dialect, other.Dialect) && reflect.DeepEqual(d.Planned.Lineage, other.Planned.Lineage)
		hasExpiry := d.DropsExpired == other.DropsExpired && d.ChoseExpiry == other.ChoseExpiry
		return d.hasMeaningOf(other) && hasText && hasExpiry && reflect.DeepEqual(d.Creator, other.Creator)
	}
	if _, next := rf.definitions.successor(t); next == nil || !isSame(next) {
		err := rf.o.Rebuilds.Abandon(ctx, t.ID, "the view keeps its definition")
		if err != nil {
			return err
		}
		if t, err = rf.o.Catalog.ByID(t.ID); err != nil {
			return err
		}
		if t.Lifecycle.Phase.IsRebuilding() { // another has begun since
			return meta.ConfigConflict
		}
	}
	if isSame(old) && !old.Paused {
		return nil
	}
	old.Paused = false
	old.Creator = d.Creator
	old.DropsExpired = d.DropsExpired
	old.ChoseExpiry = d.ChoseExpiry
	old.Written = d.Written
	old.Dialect = d.Dialect
	old.Planned.Lineage = d.Planned.Lineage
	return rf.o.Commit(ctx, editedView{table: t, def: old}.change())
}

// hasMeaningOf compares the plans too, since a * or a plain view in the same query may now stand for something else.
func (d *definition) hasMeaningOf(other *definition) bool {
	var own, others struct {
		Query   string                       `json:"query"`
		Names   []string                     `json:"names"`
		Types   []string                     `json:"types"`
		Layouts map[string]map[string]string `json:"layouts"`
	}
	if json.Unmarshal(d.Planned.Program, &own) != nil || json.Unmarshal(other.Planned.Program, &others) != nil {
		return false
	}
	return d.Query == other.Query && d.canInherit(other) && reflect.DeepEqual(own, others)
}

// replace starts the rebuild that gives a view a planned definition, in place of any that is running. It fails with a
// [meta.ConfigConflict] if the base has changed, or a rebuild has begun or ended, since the new definition would undo that.
func (rf *Refills) replace(ctx context.Context, r replacement) error {
	r.def.FormerSources = rf.definitions.lostSources(r.def, nil)
	shape := reshape(r.table, r.schema, r.def.Planned)
	shape.Buckets = r.buckets
	body := protocol.RebuildTable{Name: r.table.Name, Reshape: shape, KeepOldMs: keepOld.Milliseconds()}
	refill := &rebuild.Refill{By: rebuild.View, Settings: jobrecord.Encode(r.def), Filters: true}
	unchanged := tablejob.Expect(tablecatalog.ViewKey(r.base.table.ID), r.base.def.Version)
	unchanged.Expect(r.base.table)
	if _, err := rf.o.Rebuilds.RestartRefill(ctx, body, refill, *unchanged); err != nil {
		return cmp.Or(rf.checkNotSwapped(r.table), err) // the shape may not fit the table that has the name now
	}
	return nil
}

// reshape keeps the first columns as far as their names stay the same. If the key is among them, the changelog's records can keep theirs.
func reshape(t *tablecatalog.Table, schema *arrow.Schema, p planned) protocol.Reshape {
	before, after := t.Newest().Schema.Fields(), arrowcast.PlainSchema(schema).Fields()
	var retyped []arrow.Field
	kept := 0
	for kept < min(len(before), len(after)) {
		old, next := before[kept], after[kept]
		if old.Name != next.Name || old.Nullable == slices.Contains(p.Key, next.Name) {
			break
		}
		if !arrow.TypeEqual(old.Type, next.Type) {
			retyped = append(retyped, next)
		}
		kept++
	}
	shape := protocol.Reshape{PrimaryKey: append([]string{}, p.Key...), BucketKey: append([]string{}, p.BucketKey...)}
	for _, f := range before[kept:] {
		shape.Drop = append(shape.Drop, f.Name)
	}
	if len(retyped) > 0 {
		shape.Types.Schema = arrow.NewSchema(retyped, nil)
	}
	if kept < len(after) {
		shape.Add.Schema = arrow.NewSchema(after[kept:], nil)
	}
	return shape
}

// BeginRefill implements [rebuild.Filler]. The staged table becomes a view of its own, which goes on after the swap.
func (rf *Refills) BeginRefill(ctx context.Context, refill rebuild.Refill, staged *tablecatalog.Table) error {
	d := &definition{table: staged.ID}
	if err := json.Unmarshal(refill.Settings, d); err != nil {
		return err
	}
	return rf.o.Commit(ctx, d.store())
}

// RefillProgress implements [rebuild.Filler].
func (rf *Refills) RefillProgress(_ rebuild.Refill, staged *tablecatalog.Table, _ rebuild.SourceEnds) (rebuild.RefillProgress, error) {
	c, err := loadCheckpoint(rf.o.Meta.View(), staged.ID)
	p := rebuild.RefillProgress{NeedsBegin: !rf.o.Catalog.IsView(staged.ID), Done: c.View.since(position{})}
	if !c.IsFilled {
		p.Behind = 1
	}
	return p, err
}

// CheckPlan implements [rebuild.Filler].
func (rf *Refills) CheckPlan(ctx context.Context, plan rebuild.Plan) (notes []string, err error) {
	notes, err = rf.changedColumnNotes(ctx, plan.Table, plan.Schema)
	if err != nil || plan.IsInPlace {
		return notes, err
	}
	isOwn := plan.Refill != nil && plan.Refill.By == rebuild.View
	if rf.o.Catalog.IsView(plan.Table.ID) && !isOwn {
		return nil, invalid("table %q is a view, so its query decides its rows and columns; use 'tidemark view alter'", plan.Table.Name)
	}
	views, err := rf.definitions.dependents(plan.Table)
	for _, v := range views {
		columns := v.def.Planned.Columns[plan.Table.Name]
		effect := "is then computed again from all rows"
		if rf.observer.outlives(v.def, v.checkpoint) {
			if plan.ChangesRows {
				if err := rf.checkFollowsStatement(ctx, plan.Table, v); err != nil {
					return nil, err
				}
			}
			if err := rf.saveOutlives(ctx, v); err != nil {
				return nil, err
			}
			switch {
			case plan.ChangesRows:
				effect = "keeps what it has made of rows that have expired, and takes out the changed ones"
			case plan.MakesCopy() && keepsColumns(plan.Shape, columns):
				effect = "keeps what it has made of the rows so far, and goes on with the new ones"
			case plan.Shape.Where != "":
				effect = "then stops, since computing it again would lose what it made of rows that have expired. After a DELETE in SQL it would go on"
			default:
				effect = "then stops, since computing it again would lose what it made of rows that have expired"
			}
		}
		notes = append(notes, fmt.Sprintf("The table is read by %s, which %s.", rf.definitions.mention(ctx, v.name), effect))
	}
	return notes, err
}

// changedColumnNotes has a sentence for each view that may stop if a table gets another schema.
func (rf *Refills) changedColumnNotes(ctx context.Context, t *tablecatalog.Table, schema *arrow.Schema) (notes []string, err error) {
	const format = "A column that %s reads is dropped, renamed or given another type, so the view stops unless its query still works."
	views, err := rf.definitions.dependents(t)
	for _, v := range views {
		if changesColumns(t.Newest().Schema, schema, v.def.Planned.Columns[t.Name]) {
			notes = append(notes, fmt.Sprintf(format, rf.definitions.mention(ctx, v.name)))
		}
	}
	return notes, err
}

// changesColumns reports whether a later schema lacks one of some columns, or gives it another type.
func changesColumns(before, after *arrow.Schema, columns []string) bool {
	return slices.ContainsFunc(before.Fields(), func(old arrow.Field) bool {
		at := after.FieldIndices(old.Name)
		return slices.Contains(columns, old.Name) && (len(at) == 0 || !arrow.TypeEqual(old.Type, after.Field(at[0]).Type))
	})
}

// saveOutlives is for a view that may have no round before its source is replaced, and could then no longer tell.
func (rf *Refills) saveOutlives(ctx context.Context, v dependent) error {
	c := v.checkpoint
	if c.Outlives {
		return nil
	}
	c.Outlives = true
	err := saveRecord(ctx, rf.o.Meta, checkpointKey(v.def.table), c.stored, c)
	if errors.Is(err, errOtherOwner) { // the view is running, and notes the loss itself
		return nil
	}
	return err
}
