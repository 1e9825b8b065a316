package ingest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// An ingestion stays with a table that is renamed, and moves on to the successor of one that is rebuilt. The buckets of a successor
// have no positions, so the swap waits until the saved progress is past every record that the old buckets have.

// hasLostName reports whether the name of the definition's table has gone to another table, or its table to another name.
func (d *definition) hasLostName(view *meta.State) bool {
	if d.TableID == 0 || d.Refills != "" {
		return false
	}
	if t, exists := view.TableByID(d.TableID); exists {
		return t.Name != d.Table
	}
	_, isTaken := view.Table(d.Table)
	return isTaken
}

// followTable returns a definition for the table's new name or its successor, or nil if there is none.
func (ds *definitions) followTable(d *definition) *definition {
	if !d.hasLostName(ds.o.Meta.View()) {
		return nil
	}
	following := *d
	if t, err := ds.o.Catalog.ByID(d.TableID); err == nil {
		if t.Lifecycle.Phase != tablecatalog.Retired {
			following.setTableName(t.Name)
			return &following
		}
		following.setTableName(t.Lifecycle.Owner)
	}
	successor, err := ds.o.Catalog.Table(following.Table)
	if err != nil {
		return nil
	}
	renames, follows := successor.Lineage().RenamesSince(d.tableIdentity())
	if !follows {
		return nil
	}
	following.bindTo(successor)
	following.adoptShape(successor, renames)
	return &following
}

// recountRest lowers the saved count of the records with a value in _rest to what a rebuild has left there. following is the
// definition for the new table. A failure only leaves the count too high.
func (w *worker) recountRest(ctx context.Context, following *definition) {
	p, err := loadProgress(w.o.Meta.View(), w.def)
	t := w.definitions.tableOf(following)
	if err != nil || p.Rest == 0 || t == nil || !hasRest(t) {
		return
	}
	ctx, cancel := context.WithTimeout(auth.WithoutSession(ctx), recountTimeout)
	defer cancel()
	counted, err := w.o.Tables.Plans.Count(ctx, t.Name, flightrpc.Selection{Filter: decode.RestColumn + " is not null"})
	if err == nil && counted.Rows < p.Rest {
		p.Rest = counted.Rows
		p.forgetMovedRest(t)
		following.InheritsRest = following.InheritsRest || counted.Rows > 0
		_, err = jobrecord.Swap(ctx, w.o.Meta, w.def.progressKey(), p.Version, p, errChanged)
	}
	if err != nil {
		w.log.Debug("the values in _rest were not counted again", "error", err)
	}
}

// forgetMovedRest leaves out the paths whose values a rebuild has moved to the columns of a table.
func (p *progress) forgetMovedRest(t *tablecatalog.Table) {
	p.Misfits = slices.DeleteFunc(p.Misfits, func(m convert.Misfits) bool { return p.Rest == 0 || m.MakeText(t.Newest().Schema.Fields()) < 0 })
	p.RestPaths = slices.DeleteFunc(p.RestPaths, func(path protocol.RestPath) bool {
		isMisfit := slices.ContainsFunc(p.Misfits, func(m convert.Misfits) bool { return strings.HasPrefix(m.Path, path.Path) })
		return p.Rest == 0 || (!isMisfit && hasPath(t.Newest().Schema.Fields(), path.Path))
	})
}

// hasPath takes names that are joined by dots.
func hasPath(fields []arrow.Field, path string) bool {
	return slices.ContainsFunc(fields, func(f arrow.Field) bool {
		within, isParent := strings.CutPrefix(path, f.Name+".")
		return f.Name == path || (isParent && hasPath(arrowcast.Children(f.Type), within))
	})
}

// setTableName leaves the errors table's name as it is.
func (d *definition) setTableName(name string) {
	if name != d.Table {
		d.ErrorsBase = d.errorsBase()
		d.Table = name
	}
}

// adoptShape makes the columns and options that the definition declares those of a rebuilt table.
func (d *definition) adoptShape(t *tablecatalog.Table, renames routing.Renames) {
	o := &d.Options
	if len(o.PrimaryKey) > 0 {
		o.PrimaryKey = t.Options.PrimaryKey
	}
	if len(o.BucketKey) > 0 {
		o.BucketKey = t.Options.BucketKey
	}
	if len(o.PartitionBy) > 0 {
		o.PartitionBy = t.Options.PartitionBy
	}
	if len(o.SortBy) > 0 {
		o.SortBy = t.Options.SortBy
	}
	if len(o.BloomFilter) > 0 {
		o.BloomFilter = t.Options.BloomFilter
	}
	if o.Buckets != 0 {
		o.Buckets = t.Buckets
	}
	o.VersionColumn = renames.Name(o.VersionColumn)
	if len(o.Aggregates) > 0 {
		o.Aggregates = t.Options.Aggregates
	}
	if d.Schema.Schema == nil {
		return
	}
	var declared []arrow.Field
	for _, name := range renames.Names(arrowcast.Names(d.Schema.Schema)) {
		isNew := !slices.ContainsFunc(declared, func(f arrow.Field) bool { return f.Name == name })
		if fields, exists := t.Newest().Schema.FieldsByName(name); exists && isNew {
			declared = append(declared, fields[0])
		}
	}
	d.Schema = protocol.Schema{}
	if declared != nil {
		d.Schema.Schema = arrow.NewSchema(declared, nil)
	}
}

// SaveProgress implements [rebuild.Filler].
func (rf *Refills) SaveProgress(ctx context.Context, table meta.TableID) {
	rf.host.saveProgress(ctx, table)
}

// CheckSettled implements [rebuild.Filler].
func (rf *Refills) CheckSettled(table meta.TableID, stored []arrowbatch.Source) error {
	view := rf.o.Meta.View()
	for _, name := range jobrecord.Names(view, definitionPrefix) {
		d, err := loadDefinition(view, name)
		if err != nil || d.TableID != table {
			continue
		}
		if d.isReplaying() || d.pendingRestart() != nil {
			return tableservice.Errorf(tableservice.Aborted, "the swap waits until ingestion %q has finished its replay or truncation", name)
		}
		p, err := loadProgress(view, d)
		if err != nil {
			return err
		}
		if !p.covers(d.Source, stored) && !rf.repeatsAfterSwap(d, p) {
			return tableservice.Errorf(tableservice.Aborted,
				"the swap waits until ingestion %q has stored all of the records that it has begun with; if it is paused, resume it", name)
		}
	}
	return nil
}

// repeatsAfterSwap reports whether an ingestion is held up until the swap, and may then apply records a second time. After a crash,
// merged partitions can put a record that needs the rebuild before some that are stored, so that the progress never passes those.
// Changes that are applied again in their order give the same rows.
func (rf *Refills) repeatsAfterSwap(d *definition, p progress) bool {
	t, err := rf.o.Catalog.ByID(d.TableID)
	isHeldUp := p.Failed == d.Version && (p.Rebuilding || p.Blocked != nil)
	return err == nil && isHeldUp && d.Format == protocol.FormatDebezium && len(t.Options.Aggregates) == 0
}

// covers reports whether the progress is past every record that buckets have of a source.
func (p *progress) covers(source uint64, stored []arrowbatch.Source) bool {
	isAhead := func(r arrowbatch.SourceRange) bool { return r.Last >= p.position(r.Partition).Next }
	return !slices.ContainsFunc(stored, func(s arrowbatch.Source) bool { return s.ID == source && slices.ContainsFunc(s.Ranges, isAhead) })
}

// requestRebuild starts a rebuild of the table for a record that needs another shape, unless one runs or this one has stopped before.
// It always returns the error that the record waits with. After the swap, a new worker reads the record again.
func (r *run) requestRebuild(ctx context.Context, table *tablecatalog.Table, shape protocol.Reshape) error {
	named := protocol.Named{Name: table.Name}
	latest, err := r.o.Rebuilds.Describe(auth.WithoutSession(ctx), flightrpc.OnRebuild{Named: named, TableID: uint64(table.ID)})
	switch {
	case err != nil && tableservice.KindOf(err) != tableservice.NotFound:
		return err
	case err == nil && latest.State == protocol.RebuildStopped && r.o.Rebuilds.HasShape(table.ID, shape):
		return fmt.Errorf("%w of table %q, which has stopped: %s; see 'tidemark table rebuild %[2]s --status'", errNeedsRebuild, table.Name, latest.Reason)
	case err != nil || latest.State == protocol.RebuildStopped:
		_, err := r.o.Rebuilds.Start(ctx, protocol.RebuildTable{Named: named, Reshape: shape})
		if err != nil && tablejob.IsTransient(err) && tableservice.KindOf(err) != tableservice.Precondition {
			return fmt.Errorf("starting a rebuild of table %q: %w", table.Name, err)
		}
		if err != nil {
			return fmt.Errorf("%w of table %q, which cannot begin: %w", errNeedsRebuild, table.Name, err)
		}
	}
	return fmt.Errorf("%w of table %q; see 'tidemark table rebuild %[2]s --status'", errRebuilding, table.Name)
}

// errRebuilding holds up records, but is no failure to those who ask: it ends by itself.
var errRebuilding = tablejob.Lasting(errors.New("it waits for the rebuild"))

// errNeedsRebuild means that a rebuild has stopped or was refused.
var errNeedsRebuild = tablejob.Lasting(errors.New("it needs a rebuild"))
