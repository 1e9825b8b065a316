package convert

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketypes"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

var epochUnits = map[string]time.Duration{"s": time.Second, "ms": time.Millisecond, "us": time.Microsecond, "ns": time.Nanosecond}

// mayBeSchemaless reports whether a definition reads JSON objects without a schema as rows.
func mayBeSchemaless(spec protocol.IngestionSpec) bool {
	return spec.Subject == "" && (spec.Format == "" || spec.Format == "auto" || spec.Format == string(decode.JSON))
}

func checkEpoch(spec protocol.IngestionSpec) error {
	switch {
	case spec.Epoch == "":
	case epochUnits[spec.Epoch] == 0:
		return fmt.Errorf("the epoch unit is s, ms, us or ns, not %.100q", spec.Epoch)
	case !mayBeSchemaless(spec):
		return errors.New("an epoch unit is only for JSON without a schema")
	}
	return nil
}

// newFlexible returns nil if a definition has the strict rules.
func newFlexible(spec protocol.IngestionSpec, maxBytes int64) *decode.Flexible {
	return newFlexibleWith(spec, decode.FlexibleOptions{MaxBytes: int(maxBytes)})
}

// newFlexibleWith completes options from a definition.
func newFlexibleWith(spec protocol.IngestionSpec, options decode.FlexibleOptions) *decode.Flexible {
	if spec.Strict || spec.OnError == protocol.OnErrorPause || !mayBeSchemaless(spec) {
		return nil
	}
	reserved := append(addedColumns(spec), protocol.ChangeColumn)
	// The rules of a lake hold without one too, so that it can be switched on later.
	allows := func(name string, isColumn bool) bool {
		return laketypes.AllowsName(name, isColumn) && (!isColumn || !slices.Contains(reserved, laketypes.FoldName(name)))
	}
	options.Epoch = epochUnits[spec.Epoch]
	options.IgnoreExtra = spec.IgnoreExtra
	options.Names = decode.NameRules{Allows: allows, Fold: laketypes.FoldName}
	return decode.NewFlexible(options)
}

// schemaless is the records of a call that are JSON without a schema.
type schemaless struct {
	texts [][]byte
	index []int32
}

// add takes the number of records to expect.
func (s *schemaless) add(index int32, text []byte, expected int) {
	if s.texts == nil {
		s.texts = make([][]byte, 0, expected)
		s.index = make([]int32, 0, expected)
	}
	s.texts = append(s.texts, text)
	s.index = append(s.index, index)
}

// readFlexible makes the first part of changes, so that no other changes the table before it. It returns the size of the rows.
func (c *Converter) readFlexible(d *decode.Flexible, all []Record, records schemaless, columns []arrow.Field, changes *Changes) (int64, error) {
	if len(records.texts) == 0 {
		return 0, nil
	}
	d.Expect(columns)
	d.SetUses(usesOf(c.tableOptions, arrow.NewSchema(columns, nil)))
	run, fits := d.Decode(records.texts, changes.restraint, func(at int) decode.RecordID {
		record := &all[records.index[at]]
		return decode.RecordID{Partition: record.Partition, Offset: record.Offset}
	})
	if !fits {
		return 0, ErrSplit
	}
	for _, f := range run.Failures {
		changes.Failures = append(changes.Failures, Failure{records.index[f.Index], f.Err})
	}
	changes.empty += int64(len(records.texts) - len(run.Failures) - countRecords(run.Index))
	if run.Rows == nil {
		return 0, nil
	}
	for row, at := range run.Index {
		run.Index[row] = records.index[at]
	}
	changes.Rows = slices.Insert(changes.Rows, 0, Part{Rows: run.Rows, Index: run.Index, Inferred: true, flexible: true})
	return sizeOf(asStruct(run.Rows)), nil
}

// countRecords takes the record of each row.
func countRecords(index []int32) (count int) {
	for row, at := range index {
		if row == 0 || at != index[row-1] {
			count++
		}
	}
	return count
}

// isFlexible reports whether a part has the types that its table is to get.
func (c *Converter) isFlexible(part Part) bool {
	return part.flexible || (c.flexible != nil && part.Inferred)
}

// CanRestrain reports whether [Converter.DecodeAgain] can ask less of a table that has refused the [Growth] for a part of changes.
func (c *Converter) CanRestrain(refused *Changes, part Part) bool {
	return c.isFlexible(part) && !refused.restraint.Frozen
}

// DecodeAgain decodes records so that they need other types if a stored value was the cause of a refusal, and otherwise no change
// but the column for the rest.
func (c *Converter) DecodeAgain(ctx context.Context, records []Record, table *arrow.Schema, refused *Changes, cause error) (*Changes, error) {
	restraint := refused.restraint
	if stored, ok := errors.AsType[*arrowcast.ColumnError](cause); ok && !slices.Contains(restraint.Full, stored.Column) {
		restraint.Full = append(slices.Clip(restraint.Full), stored.Column)
	} else {
		restraint.Frozen = true
	}
	return c.decodeChosen(ctx, records, table, restraint)
}

// followInferred returns the type of a table's field with the inferred parts replaced by those of the input.
func followInferred(have arrow.Field, input arrow.DataType, inferred bool) arrow.DataType {
	inferred = arrowcast.IsInferred(have, inferred)
	children := arrowcast.Children(have.Type)
	if len(children) == 0 && inferred {
		return input
	}
	if have.Type.ID() != input.ID() {
		return have.Type
	}
	for i, f := range arrowcast.Children(input) { // the input began as the table's type, so the positions agree
		children[i].Type = followInferred(children[i], f.Type, inferred)
	}
	return arrowcast.WithChildren(have.Type, children)
}

// layoutColumns returns the columns that decide where a row is stored. Only a rebuild changes their types.
func layoutColumns(o protocol.Options, schema *arrow.Schema) []string {
	return slices.Concat(o.PrimaryKey, o.BucketKey, routing.PartitionColumns(o.PartitionBy, schema))
}

// usesOf returns the columns that a table's options depend on.
func usesOf(o protocol.Options, schema *arrow.Schema) decode.Uses {
	uses := decode.Uses{Keys: layoutColumns(o, schema), Ordered: slices.Sorted(maps.Keys(o.Aggregates))}
	if o.VersionColumn != "" {
		uses.Ordered = append(uses.Ordered, o.VersionColumn)
	}
	if o.RowTTLColumn != "" {
		uses.Ordered = append(uses.Ordered, o.RowTTLColumn)
	}
	for _, text := range o.PartitionBy {
		if field := routing.ParsePartitionField(text, schema); field.Period != "" {
			uses.Ordered = append(uses.Ordered, field.Column)
		}
	}
	return uses
}

// withFixedColumns returns the schema of a new table, in which the columns that never widen count as declared.
func withFixedColumns(schema *arrow.Schema, o protocol.Options) *arrow.Schema {
	uses := usesOf(o, schema)
	fields := schema.Fields()
	for i, f := range fields {
		if arrowcast.IsInferred(f, false) && slices.Contains(uses.Keys, f.Name) && !slices.Contains(uses.Ordered, f.Name) {
			fields[i].Metadata = arrow.Metadata{}
		}
	}
	return arrow.NewSchema(fields, nil)
}

// finerPartitions returns the partition columns in which a flexible part has times that the table's unit cannot hold.
func finerPartitions(table *arrow.Schema, options protocol.Options, part Part) (widenings []Widening) {
	for _, name := range routing.PartitionColumns(options.PartitionBy, table) {
		f := table.Field(table.FieldIndices(name)[0])
		values := column(part.Rows, name)
		if values != nil && arrowcast.IsInferred(f, false) && arrowcast.Narrows(f.Type, values.DataType()) {
			f.Type = values.DataType()
			widenings = append(widenings, Widening{Column: f, Text: f, Rebuilds: true, Optional: true})
		}
	}
	return widenings
}

// withoutFailed leaves out the other rows of the records of which one has failed, and gives each such record one failure.
func withoutFailed(rows Part, failures []Failure) (Part, []Failure, error) {
	if len(failures) == 0 {
		return rows, failures, nil
	}
	failed := map[int32]bool{}
	failures = slices.DeleteFunc(failures, func(f Failure) bool {
		repeated := failed[f.Index]
		failed[f.Index] = true
		return repeated
	})
	if !slices.ContainsFunc(rows.Index, func(index int32) bool { return failed[index] }) {
		return rows, failures, nil
	}
	kept := slices.DeleteFunc(sequence(len(rows.Index)), func(row int32) bool { return failed[rows.Index[row]] })
	rows, err := rows.take(kept)
	return rows, failures, err
}
