package rebuild

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// fieldPath is a column's name, followed by those of fields within structs.
type fieldPath []string

// checkValues stops a refill that has fewer values in a field than the old table has. Records fill the fields that they name, so this
// finds a field that was renamed only in the table. before is the refill's progress at the call.
func (r *refiller) checkValues(ctx context.Context, before RefillProgress) error {
	a := r.attempt
	refill := a.record.Refill
	if refill.AllowLoss || refill.Filters || refill.ChoosesFields {
		return nil
	}
	oldFields, newFields := a.plan.keptFields(a.old.Newest().Schema)
	counted := a.lastingRows()
	want, err := a.service.countValues(ctx, a.old, counted, oldFields)
	if err != nil {
		return err
	}
	findings, err := r.findLostValues(ctx, counted, newFields, want, before)
	if err != nil || findings == nil {
		return err
	}
	// Records that do not fit lower the counts too. The filler names those when it prepares a swap, which is not committed here.
	if stop, stops := errors.AsType[*StopError](r.filler.HandOver(ctx, *refill, a.staged, r.seen, &tablecatalog.Change{})); stops {
		return stop
	}
	return &StopError{
		Reason: "the records do not have all values under the table's names, as after a rename; " +
			"give such a column its field with --column, " + AllowLossHint,
		Findings: findings,
	}
}

// lastingRows leaves out those of a log that are about to expire. They keep their times, so the staged table may lose them first.
func (a *attempt) lastingRows() flightrpc.Selection {
	retentionMs := a.old.Options.RetentionMs
	if a.old.Keyed() || a.staged.Keyed() || retentionMs <= 0 {
		return flightrpc.Selection{}
	}
	marginMs := min(retentionMs/2, time.Hour.Milliseconds())
	return flightrpc.Selection{Timestamp: new(max(a.o.Now().UnixMilli()-retentionMs+marginMs, 0))}
}

func (r *refiller) findLostValues(ctx context.Context, counted flightrpc.Selection, fields []fieldPath, want []int64, before RefillProgress) (findings []string, err error) {
	a := r.attempt
	staged, err := a.o.Catalog.ByID(a.staged.ID) // the refill may have widened its columns
	if err != nil {
		return nil, err
	}
	got, err := a.service.countValues(ctx, staged, counted, fields)
	if err != nil {
		return nil, err
	}
	for _, table := range []meta.TableID{a.old.ID, staged.ID} { // either may have more than its ingestion has saved
		if err := a.service.ReadSourceEnds(ctx, table, r.seen); err != nil {
			return nil, err
		}
	}
	after, err := r.measure(ctx)
	if err != nil {
		return nil, err
	}
	// The tables were counted at different times, and each record in between may have added or removed a value.
	between := after.Done + after.Behind - (before.Done - before.Ahead)
	for i, path := range fields {
		if got[i]+between < want[i] && len(findings) < maxFindings {
			findings = append(findings, shorten(fmt.Sprintf("rows with a value in %q: %d in the table, %d from the topic", strings.Join(path, "."), want[i], got[i])))
		}
	}
	return findings, nil
}

// keptFields returns the fields that keep their type, by their old and their new paths.
func (p *plan) keptFields(old *arrow.Schema) (oldPaths, newPaths []fieldPath) {
	for _, column := range p.schema.Fields() {
		for _, input := range p.inputs[column.Name] {
			former := old.Field(indexOf(old.Fields(), input))
			if input == decode.RestColumn || !arrow.TypeEqual(former.Type, column.Type) {
				continue
			}
			for _, within := range leaves(column.Type) {
				oldPaths = append(oldPaths, slices.Concat(fieldPath{input}, within))
				newPaths = append(newPaths, slices.Concat(fieldPath{column.Name}, within))
			}
		}
	}
	return oldPaths, newPaths
}

// leaves returns the paths within a type to all fields that are no structs.
func leaves(t arrow.DataType) (paths []fieldPath) {
	parent, isStruct := t.(*arrow.StructType)
	if !isStruct {
		return []fieldPath{nil}
	}
	for _, f := range parent.Fields() {
		for _, within := range leaves(f.Type) {
			paths = append(paths, slices.Concat(fieldPath{f.Name}, within))
		}
	}
	return paths
}

// countValues returns for each field how many of some rows have a value in it.
func (s *Service) countValues(ctx context.Context, t *tablecatalog.Table, counted flightrpc.Selection, fields []fieldPath) ([]int64, error) {
	counts := make([]int64, len(fields))
	err := s.eachRow(ctx, t, counted, func(rows arrow.RecordBatch, _ func(int64) string) error {
		all := array.RecordToStructArray(rows)
		defer all.Release()
		for i, path := range fields {
			counts[i] += valuesAt(all, path)
		}
		return nil
	})
	return counts, err
}

// valuesAt counts the rows in which neither a field nor a struct around it is null. A struct that has become text counts for its fields.
func valuesAt(rows *array.Struct, path fieldPath) (count int64) {
	var withNulls []arrow.Array
	var values arrow.Array = rows
	for _, name := range path {
		parent, isStruct := values.(*array.Struct)
		if !isStruct {
			break
		}
		at, found := parent.DataType().(*arrow.StructType).FieldIdx(name)
		if !found || parent.Field(at).DataType().ID() == arrow.NULL {
			return 0
		}
		values = parent.Field(at)
		if values.NullN() > 0 {
			withNulls = append(withNulls, values)
		}
	}
	if withNulls == nil {
		return int64(rows.Len())
	}
	for row := range rows.Len() {
		if !slices.ContainsFunc(withNulls, func(a arrow.Array) bool { return a.IsNull(row) }) {
			count++
		}
	}
	return count
}
