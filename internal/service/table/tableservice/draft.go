package tableservice

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/engine/kvtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Draft is a table that is not created yet. It checks the first rows beforehand, because dropping the table after a refusal
// could take the rows of another writer with it. It stores nothing, and is not safe for concurrent use.
type Draft struct {
	writes    *Writes
	options   protocol.Options
	schema    *arrow.Schema
	router    *routing.Router
	converter *arrowcast.Converter
	changeAt  int // the input's column of change types, or -1
}

// OpenDraft returns the error that creating a table and opening a writer of an input schema would give, other than that the
// table exists. With a primary key, the input may have [protocol.ChangeColumn].
func (s *Writes) OpenDraft(ctx context.Context, table protocol.CreateTable, input *arrow.Schema) (*Draft, error) {
	err := s.access.authorize(ctx, flightrpc.OpAppendTable, table.Name)
	if _, exists := s.meta.View().Table(protocol.FullName(table.Name)); !exists || err != nil { // a table's writers may check their rows
		err = s.access.authorizeFill(ctx, table.Name)
	}
	if err != nil {
		return nil, err
	}
	schema, options, err := s.catalog.CheckCreate(table.Name, table.Schema.Schema, table.Options)
	if err != nil {
		return nil, err
	}
	d := &Draft{writes: s, options: options, schema: schema, router: routing.New(options), changeAt: -1}
	if at := input.FieldIndices(protocol.ChangeColumn); len(at) > 0 && len(options.PrimaryKey) > 0 {
		d.changeAt = at[0]
		input = arrow.NewSchema(slices.Delete(input.Fields(), at[0], at[0]+1), nil)
	}
	d.converter, err = arrowcast.Write{Key: options.PrimaryKey}.Converter(input, routing.WriteSchema(options, schema, input))
	return d, err
}

// DraftOf returns the table that [Writes.OpenWriter] would create, or nil if there is none.
func (s *Writes) DraftOf(ctx context.Context, command flightrpc.Put, schema *arrow.Schema) (*Draft, error) {
	if command.Op != flightrpc.OpAppendTable || !s.autoCreates(command) {
		return nil, nil
	}
	name, err := NameOf(command.Path)
	if err != nil {
		return nil, err
	}
	if _, known := s.meta.View().Table(name); known {
		return nil, nil
	}
	if _, err := s.access.table(ctx, command.Op, name); !errors.Is(err, tablecatalog.ErrNotFound) {
		return nil, err
	}
	return s.OpenDraft(ctx, protocol.CreateTable{Name: name, Schema: protocol.Schema{Schema: schema}}, schema)
}

// Check returns the error that the table would give if rows were its first batch.
func (d *Draft) Check(rows arrow.RecordBatch) error {
	if err := d.writes.CheckSpace(int64(kvtablet.BatchBytes(rows))); err != nil {
		return err
	}
	rows, upserts, err := d.cutChanges(rows)
	if err != nil {
		return err
	}
	if upserts > 0 {
		if err := d.checkRequired(); err != nil {
			return err
		}
	}
	onlyUpserts := upserts == rows.NumRows()
	partitions := map[string]bool{}
	return d.converter.Each(rows, func(part arrow.RecordBatch) error {
		if err := d.writes.checkLake(d.options, part); err != nil {
			return err
		}
		if err := d.checkGroups(part, partitions); err != nil || !onlyUpserts { // a delete starts a sum again
			return err
		}
		return checkOverflow(d.options, part)
	})
}

// cutChanges returns rows without their change column, and how many of them are no deletes.
func (d *Draft) cutChanges(rows arrow.RecordBatch) (_ arrow.RecordBatch, upserts int64, err error) {
	if d.changeAt < 0 {
		return rows, rows.NumRows(), nil
	}
	column := rows.Column(d.changeAt)
	for i := range column.Len() {
		switch name := column.ValueStr(i); {
		case column.IsNull(i) || name == "+A" || name == "+I" || name == "+U":
			upserts++
		case name != "-U" && name != "-D":
			return nil, 0, invalid("column %q has %.20q instead of +I, -U, +U or -D", protocol.ChangeColumn, name)
		}
	}
	schema := arrow.NewSchema(slices.Delete(rows.Schema().Fields(), d.changeAt, d.changeAt+1), nil)
	return array.NewRecordBatch(schema, slices.Delete(slices.Clone(rows.Columns()), d.changeAt, d.changeAt+1), rows.NumRows()), upserts, nil
}

// checkRequired refuses a partial update that cannot make a new row.
func (d *Draft) checkRequired() error {
	for _, f := range d.schema.Fields() {
		if (isRequired(f) || f.Name == d.options.VersionColumn) && !d.converter.Schema().HasField(f.Name) {
			return invalid("a new row needs column %q", f.Name)
		}
	}
	return nil
}

// checkGroups routes converted rows, and adds their partitions to those of the rows before.
func (d *Draft) checkGroups(rows arrow.RecordBatch, partitions map[string]bool) error {
	groups, err := d.router.Route(rows)
	if err != nil {
		return err
	}
	for _, group := range groups {
		if len(group.Partition) > meta.MaxKeyBytes {
			return invalid("the key of partition %.40q... has %d bytes, and the limit is %d", group.Partition, len(group.Partition), meta.MaxKeyBytes)
		}
		partitions[group.Partition] = true
		if _, err := splitRouted(d.router, group.Rows, d.schema); err != nil {
			return err
		}
	}
	if limit := routing.MaxPartitions; (len(partitions)-1)*int(d.options.Buckets) >= limit {
		return invalid("the rows make %d partitions of %d buckets each, and the limit is %d buckets", len(partitions), d.options.Buckets, limit)
	}
	return nil
}

// splitRouted encodes the rows for one bucket as messages that each make one batch of its log.
func splitRouted(router *routing.Router, rows arrow.RecordBatch, table *arrow.Schema) ([]arrowbatch.Message, error) {
	messages, err := router.Split(rows, table)
	for _, m := range messages {
		if m.Size() > arrowbatch.MaxBytes {
			return nil, invalid("a row takes %d bytes, the limit is %d", m.Size(), arrowbatch.MaxBytes)
		}
	}
	return messages, err
}

// checkOverflow adds up the summed columns of each key.
func checkOverflow(o protocol.Options, rows arrow.RecordBatch) error {
	schema := rows.Schema()
	for name, function := range o.Aggregates {
		if function != "sum" || !schema.HasField(name) {
			continue
		}
		column := rows.Column(schema.FieldIndices(name)[0])
		keys, values, sums := rowcodec.NewKeys(rows, o.PrimaryKey), rowcodec.Values(column), map[string][]byte{}
		for row := range column.Len() {
			key, value, fits := string(keys.Append(nil, row)), values(row), true
			if value == nil {
				continue
			}
			if sums[key] != nil {
				value, fits = rowcodec.Sum(column.DataType(), sums[key], value)
			}
			if !fits {
				return invalid("row %d overflows the sum in column %q of type %s", row+1, name, column.DataType())
			}
			sums[key] = bytes.Clone(value)
		}
	}
	return nil
}
