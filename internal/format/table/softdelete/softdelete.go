// Package softdelete keeps the deleted rows of a primary-key table, with the time of their deletion. It turns a delete into an update
// of [Column] alone. It does no I/O, and does not depend on where the changes come from.
//
// A writer gives every upsert a null in that column, which brings a deleted row back. It passes each batch through [Mark], and the
// change types of the result through [Encode]. It must be the only writer of its keys.
package softdelete

import (
	"errors"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/bitutil"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Column has the time at which a row was deleted, and is null for the others.
const Column = "_deleted_at"

// NotDeleted is the filter for the rows that are not deleted.
const NotDeleted = `"` + Column + `" IS NULL`

// Field returns the column of a table, which may be nil, or else the one to add.
func Field(table *arrow.Schema) arrow.Field {
	if table != nil && table.HasField(Column) {
		return table.Field(table.FieldIndices(Column)[0])
	}
	return arrow.Field{Name: Column, Type: arrow.FixedWidthTypes.Timestamp_ms, Nullable: true}
}

// Check returns why a table with a primary key cannot have soft deletes. Its schema may be nil, and may lack [Column].
func Check(table *arrow.Schema, options protocol.Options) error {
	f := Field(table)
	timestamp, isTimestamp := f.Type.(*arrow.TimestampType)
	switch {
	case options.Merge == protocol.MergeFirst || options.VersionColumn != "" || len(options.Aggregates) > 0:
		return errors.New("soft deletes need a table in which a new row replaces the stored one, without another merge rule")
	case !isTimestamp || !f.Nullable || timestamp.Unit == arrow.Second || timestamp.Unit == arrow.Nanosecond:
		return fmt.Errorf("soft deletes need the column %s to be a timestamp in ms or us that takes null", Column)
	case slices.Contains(options.PrimaryKey, Column):
		return fmt.Errorf("the column %s cannot be part of the primary key", Column)
	}
	return nil
}

// Kind is what a row does to its key.
type Kind uint8

// The kinds of a [Change].
const (
	Upsert Kind = iota
	// Delete keeps the row.
	Delete
	// Remove is a delete that leaves nothing.
	Remove
)

// Change describes one row of a batch.
type Change struct {
	Kind Kind
	// TimeMs is the time of a [Delete], in ms since 1970.
	TimeMs int64
}

// Lookup calls visit with the stored rows that have some keys. The rows have the table's schema.
type Lookup func(keys arrow.RecordBatch, visit func(stored arrow.RecordBatch)) error

// Mark returns the rows with the time of each [Delete], and the ascending positions of those to write. It leaves out the deletes
// of keys that have no row, which would create one, and of rows that are deleted already, which keep their time. The rows have
// the schema of a table that passes [Check] and has [Column].
func Mark(rows arrow.RecordBatch, primaryKey []string, changes []Change, lookup Lookup) (marked arrow.RecordBatch, write []int32, err error) {
	keys := keyTexts(rows, primaryKey)
	var unknown []int32
	isLive := map[string]bool{}
	for row, change := range changes {
		if _, seen := isLive[keys[row]]; !seen && change.Kind == Delete {
			unknown = append(unknown, int32(row))
		}
		isLive[keys[row]] = false
	}
	if len(unknown) > 0 {
		wanted, err := arrowcast.Take(keyColumns(rows, primaryKey), unknown)
		if err != nil {
			return nil, nil, err
		}
		err = lookup(wanted, func(stored arrow.RecordBatch) {
			times := timesOf(stored)
			for row, key := range keyTexts(stored, primaryKey) {
				isLive[key] = times.IsNull(row)
			}
		})
		if err != nil {
			return nil, nil, err
		}
	}
	for row, change := range changes {
		if change.Kind != Delete || isLive[keys[row]] {
			write = append(write, int32(row))
		}
		isLive[keys[row]] = change.Kind == Upsert
	}
	return withTimes(rows, changes), write, nil
}

// MarkAll is [Mark] for deletes of rows that are known to be stored and not deleted.
func MarkAll(rows arrow.RecordBatch, timeMs int64) arrow.RecordBatch {
	return withTimes(rows, slices.Repeat([]Change{{Kind: Delete, TimeMs: timeMs}}, int(rows.NumRows())))
}

// Encode turns the deletes that have a time into updates of that alone. changes and omitted are as in flightrpc.PutBatch, where a
// delete omits every column, and are changed in place.
func Encode(rows arrow.RecordBatch, changes, omitted []byte) {
	if !rows.Schema().HasField(Column) {
		return
	}
	at := rows.Schema().FieldIndices(Column)[0]
	width := flightrpc.OmittedBytes(int(rows.NumCols()))
	for row, change := range changes {
		if change == arrowbatch.Delete && rows.Column(at).IsValid(row) {
			changes[row] = arrowbatch.Insert
			bitutil.ClearBit(omitted[row*width:], at)
		}
	}
}

func timesOf(rows arrow.RecordBatch) arrow.Array {
	return rows.Column(rows.Schema().FieldIndices(Column)[0])
}

func withTimes(rows arrow.RecordBatch, changes []Change) arrow.RecordBatch {
	timestamp := Field(rows.Schema()).Type.(*arrow.TimestampType)
	perMs := int64(arrow.Millisecond.Multiplier() / timestamp.Unit.Multiplier())
	times := array.NewTimestampBuilder(memory.DefaultAllocator, timestamp)
	for _, change := range changes {
		if change.Kind == Delete {
			times.Append(arrow.Timestamp(change.TimeMs * perMs))
		} else {
			times.AppendNull()
		}
	}
	columns := slices.Clone(rows.Columns())
	columns[rows.Schema().FieldIndices(Column)[0]] = times.NewArray()
	return array.NewRecordBatch(rows.Schema(), columns, rows.NumRows())
}

func keyColumns(rows arrow.RecordBatch, primaryKey []string) arrow.RecordBatch {
	var fields []arrow.Field
	var columns []arrow.Array
	for _, name := range primaryKey {
		at := rows.Schema().FieldIndices(name)[0]
		fields = append(fields, rows.Schema().Field(at))
		columns = append(columns, rows.Column(at))
	}
	return array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, rows.NumRows())
}

func keyTexts(rows arrow.RecordBatch, primaryKey []string) []string {
	keys := rowcodec.NewKeys(rows, primaryKey)
	texts := make([]string, rows.NumRows())
	var key []byte
	for row := range texts {
		key = keys.Append(key[:0], row)
		texts[row] = string(key)
	}
	return texts
}
