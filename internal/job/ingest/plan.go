package ingest

import (
	"context"
	"errors"
	"maps"

	"github.com/tidemark-io/tidemark/internal/format/table/formernames"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// group is records that are converted and written at once. Those of a partition are in their order.
type group struct {
	records []convert.Record
	// changes, unless nil, is what they say for the table's schema with the id schemaID.
	changes  *convert.Changes
	schemaID int16
}

// plan says what to do with a group. One of batch, splitAt, change and truncation is set.
type plan struct {
	// batch is to be stored in table, which is nil if it has no rows.
	batch *convert.Batch
	table *tablecatalog.Table
	// changes are those that the rows of batch were made of, or nil.
	changes *convert.Changes
	// splitAt is the number of records that are to be stored first, and apart from the others.
	splitAt int
	// change is to be made to the definition. The next worker reads the records again.
	change func(*definition)
	// truncation is the group's only record.
	truncation *convert.Truncate
	// formerNames is set instead, only by [run.convertWith], if the records are to be decoded again with them.
	formerNames *chosenNames
}

// inHalves takes two or more records.
func inHalves(records []convert.Record) plan { return plan{splitAt: len(records) / 2} }

// isolating is a step towards a group of only the record at an index.
func isolating(index int32) plan { return plan{splitAt: max(int(index), 1)} }

// failing is the plan for a single record that does not fit.
func failing(reason error) plan {
	return plan{batch: &convert.Batch{Failures: []convert.Failure{{Err: reason}}}}
}

// plan is [run.convert], with the checks that read the table's rows.
func (r *run) plan(ctx context.Context, g group) (plan, error) {
	p, err := r.convert(ctx, g)
	if err == nil && p.changes != nil {
		err = r.checkSourceKeys(ctx, p.table, g.records, p.changes, p.batch)
	}
	if errors.Is(err, convert.ErrSplit) && len(g.records) > 1 {
		return inHalves(g.records), nil
	}
	return p, err
}

// convertWith is one attempt of [run.convert]. chosen, which may be nil, has former names besides [worker.fixedNames].
func (r *run) convertWith(ctx context.Context, g group, chosen formernames.Names) (plan, error) {
	if r.def.TableID == 0 {
		return r.bind(ctx, g.records)
	}
	table, err := r.table()
	if err != nil {
		return plan{}, err
	}
	names := formernames.Names{}
	maps.Copy(names, r.worker.fixedNames(table))
	maps.Copy(names, chosen)
	r.converter.SetFormerNames(names)
	changes := g.changes
	if changes == nil || g.schemaID != table.Newest().ID {
		changes, err = r.converter.Decode(ctx, g.records, table.Newest().Schema)
		if err != nil {
			return plan{}, err
		}
	}
	if p, found := r.findTruncation(g.records, changes); found {
		return p, nil
	}
	if p, err := r.planKeyChange(ctx, table, g.records, changes); err != nil || p.splitAt > 0 || p.batch != nil {
		return p, err
	}
	if p := r.planFormerNames(table, changes); p.splitAt > 0 || p.formerNames != nil {
		return p, nil
	}
	if p, err := r.planRename(table, g.records, changes); err != nil || p.splitAt > 0 || p.batch != nil {
		return p, err
	}
	if p, err := r.planBackfill(ctx, table, g.records, changes); err != nil || p.splitAt > 0 || p.batch != nil {
		return p, err
	}
	return r.fit(ctx, table, g.records, changes)
}
