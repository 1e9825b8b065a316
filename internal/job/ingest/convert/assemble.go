package convert

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/bitutil"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/softdelete"
)

// Batch is the rows that records make in a table, in the order of the records.
type Batch struct {
	// Rows has the table's schema, and Index the record of each row.
	Rows  arrow.RecordBatch
	Index []int32
	// Deleted says for each record whether its row is a delete, which has only the key. It is nil for a table without one.
	Deleted []bool
	// Tombstones counts the records that were skipped for having no value.
	Tombstones int64
	// Filtered is copied from [Changes]. A filtered Debezium event has a delete.
	Filtered []int32
	// Failures has at most one for each record, which then has no rows.
	Failures []Failure
	Rest     Rest
	// Cut counts the records with a row in which a time has lost its digits below a microsecond.
	Cut int64
	// Events is copied from the [Changes].
	Events []Event
	// Skipped counts the records that have no row because a later change has made them obsolete, or because they hold no object.
	Skipped int64
	// Unmatched counts the deletes that were found to have no row.
	Unmatched int64
	// Caveats says why the rows may differ from the source's.
	Caveats []Caveat
	// ChangedDefaults are those with which a rebuild ends the caveat [OtherDefault].
	ChangedDefaults []ChangedDefault

	primaryKey []string
}

// CountFiltered returns the number of records that the filter has left out, and that have not failed since.
func (b *Batch) CountFiltered() int64 {
	count := int64(len(b.Filtered))
	for _, f := range b.Failures {
		if _, isFiltered := slices.BinarySearch(b.Filtered, f.Index); isFiltered {
			count--
		}
	}
	return count
}

// assembly is one call of [Converter.Assemble].
type assembly struct {
	*Converter
	records  []Record
	table    *arrow.Schema
	key      *arrow.Schema
	parts    []Part
	failures []Failure
}

// Assemble converts decoded records to a table's schema. A column that a record lacks has its default. It returns the errors of
// [Converter.Decode].
func (c *Converter) Assemble(ctx context.Context, records []Record, changes *Changes, table *arrow.Schema, primaryKey []string) (*Batch, error) {
	rowBytes := 0
	for _, f := range table.Fields() {
		rowBytes += rowcodec.NullBytes(f.Type)
	}
	if len(records) > 1 && int64(rowBytes)*int64(len(records)) > c.maxBytes {
		return nil, ErrSplit
	}
	a := &assembly{Converter: c, records: records, table: table, key: arrowcast.Subset(table, arrow.NewSchema(nil, nil), primaryKey...)}
	a.failures = slices.Clone(changes.Failures)
	b := &Batch{Filtered: changes.Filtered, Events: changes.Events, Skipped: changes.Skipped(), primaryKey: primaryKey}
	rows := slices.Clip(changes.Rows)
	switch {
	case len(primaryKey) > 0 || len(changes.Tombstones) == 0:
	case len(c.spec.Include) > 0:
		tombstones := &Changes{Rows: []Part{withoutColumns(changes.Tombstones)}, Filtered: slices.Clone(b.Filtered)}
		if err := c.filterRows(ctx, records, table, tombstones); err != nil {
			return nil, err
		}
		rows = append(rows, tombstones.Rows...)
		a.add(nil, tombstones.Failures)
		b.Filtered = tombstones.Filtered
	default:
		b.Tombstones = int64(len(changes.Tombstones))
	}
	for _, part := range rows {
		if err := a.addRows(part); err != nil {
			return nil, err
		}
	}
	if len(primaryKey) > 0 {
		upserts := len(a.parts)
		if err := a.addDeletes(ctx, changes); err != nil {
			return nil, err
		}
		b.Deleted = make([]bool, len(records))
		for _, part := range a.parts[upserts:] {
			for _, index := range part.Index {
				b.Deleted[index] = true
			}
		}
		if c.debezium() {
			if err := a.checkKeys(ctx, changes, primaryKey, upserts, b.Deleted); err != nil {
				return nil, err
			}
		}
	}
	all, err := a.inOrder()
	if err != nil {
		return nil, err
	}
	all, a.failures, err = withoutFailed(all, a.failures)
	if err == nil && (c.flexible != nil || changes.hasDocuments) {
		b.Rest = countRest(all)
	}
	for _, index := range changes.cut {
		if _, hasRow := slices.BinarySearch(all.Index, index); hasRow {
			b.Cut++
		}
	}
	b.Rows, b.Index, b.Failures = all.Rows, all.Index, a.failures
	if err == nil {
		c.findCaveats(changes, b)
	}
	return b, err
}

func withoutColumns(index []int32) Part {
	return Part{Rows: array.NewRecordBatch(arrow.NewSchema(nil, nil), nil, int64(len(index))), Index: index}
}

func (a *assembly) addRows(part Part) error {
	part = a.withIncluded(part, a.records, a.table)
	if a.spec.IgnoreExtra {
		part.Rows = asRows(prune(asStruct(part.Rows), arrow.StructOf(a.table.Fields()...)))
	}
	if part.Rows.NumCols() == 0 {
		first := a.table.Field(0)
		values := arrowcast.Repeat(first.Type, arrowcast.ConstantOf(first), len(part.Index))
		part.Rows = array.NewRecordBatch(arrow.NewSchema([]arrow.Field{first}, nil), []arrow.Array{values}, int64(len(part.Index)))
	}
	converter, err := arrowcast.Write{}.Converter(part.Rows.Schema(), a.table)
	switch {
	case err == nil:
		a.add(part.salvage(func(rows arrow.RecordBatch) (arrow.RecordBatch, error) {
			if err := cmp.Or(checkKeyText(rows), a.checkNoPlaceholder(rows)); err != nil {
				return nil, err
			}
			return converter.Convert(rows)
		}))
	case part.Inferred && len(a.records) > 1: // the column may be that of one record
		return ErrSplit
	default:
		a.add(nil, part.Fail(err))
	}
	return nil
}

// checkNoPlaceholder keeps a flattened event that was not detected as Debezium's from overwriting a stored value with a placeholder.
func (a *assembly) checkNoPlaceholder(rows arrow.RecordBatch) error {
	if a.spec.Format != "" || a.key.NumFields() == 0 {
		return nil
	}
	for i, values := range rows.Columns() {
		if hasPlaceholder(values) {
			return fmt.Errorf("column %q has Debezium's placeholder for a value that did not change; "+
				"'tidemark ingest alter %s --format debezium' keeps the stored value, and any other --format stores the placeholder", rows.ColumnName(i), a.spec.Name)
		}
	}
	return nil
}

func (a *assembly) add(parts []Part, failures []Failure) {
	a.parts, a.failures = append(a.parts, parts...), append(a.failures, failures...)
}

func (a *assembly) addDeletes(ctx context.Context, changes *Changes) error {
	columns := slices.DeleteFunc(a.key.Fields(), a.isIncluded)
	if len(columns) > 0 {
		a.learnKeyForm(ctx, columns)
	}
	for _, part := range changes.Deletes {
		a.addKeysWithVersions(part, changes)
	}
	switch {
	case len(changes.Tombstones) == 0:
		return nil
	case len(columns) == 0:
		a.addKeys(withoutColumns(changes.Tombstones))
		return nil
	}
	before := len(a.failures)
	if err := a.addTombstones(ctx, changes.Tombstones, columns); err != nil {
		return err
	}
	for i := range a.failures[before:] {
		f := &a.failures[before+i]
		f.Err = fmt.Errorf("the key of a tombstone must give the primary key: %w", f.Err)
	}
	if changes.enveloped && len(a.spec.Options.PrimaryKey) > 0 { // the key is another, and the event before the tombstone has deleted the row
		kept := slices.DeleteFunc(a.failures[before:], func(f Failure) bool { return a.records[f.Index].Value == nil })
		a.failures = a.failures[:before+len(kept)]
	}
	return nil
}

// addKeys adds rows that have only the primary key.
func (a *assembly) addKeys(part Part) {
	part = a.withIncluded(part, a.records, a.table)
	part.Rows = asRows(prune(asStruct(part.Rows), arrow.StructOf(a.key.Fields()...)))
	converter, err := arrowcast.ByName(part.Rows.Schema(), a.key)
	if part.Rows.NumCols() == 0 {
		err = fmt.Errorf("it has none of the columns %q", arrowcast.Names(a.key))
	}
	if err != nil {
		a.add(nil, part.Fail(err))
		return
	}
	a.add(part.salvage(func(rows arrow.RecordBatch) (arrow.RecordBatch, error) {
		keys, err := converter.Convert(rows)
		if err != nil {
			return nil, err
		}
		return arrowcast.Pad(keys, a.table), nil
	}))
}

// inOrder joins the parts in the order of their records.
func (a *assembly) inOrder() (Part, error) {
	var all Part
	batches := make([]arrow.RecordBatch, len(a.parts))
	for i, part := range a.parts {
		batches[i], all.Index = part.Rows, append(all.Index, part.Index...)
	}
	all.Rows = arrowbatch.Concatenate(a.table, batches)
	if slices.IsSorted(all.Index) {
		return all, nil
	}
	order := sequence(len(all.Index))
	slices.SortStableFunc(order, func(i, j int32) int { return cmp.Compare(all.Index[i], all.Index[j]) })
	return all.take(order)
}

// Changes returns the change types and the omitted columns of rows for a primary-key table, as flightrpc.PutBatch has them. A delete
// omits all but the key.
func (c *Converter) Changes(rows arrow.RecordBatch, deleted func(row int) bool) (changes, omitted []byte) {
	n, width := int(rows.NumRows()), flightrpc.OmittedBytes(int(rows.NumCols()))
	changes, omitted = make([]byte, n), make([]byte, n*width)
	for row := range n {
		changes[row] = arrowbatch.Insert
		if deleted(row) {
			changes[row] = arrowbatch.Delete
			bitutil.SetBitsTo(omitted[row*width:], 0, rows.NumCols(), true)
		}
	}
	if c.spec.SoftDeletes {
		softdelete.Encode(rows, changes, omitted)
	}
	return changes, omitted
}
