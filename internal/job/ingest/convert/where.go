package convert

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// testedPrefix begins the names of columns that keep an excluded field until the condition has been tested.
const testedPrefix = "_tested_"

// condition is the filter of a definition.
type condition struct {
	// expr names each of fields as a column.
	expr   *filter.Expr
	fields []testedField
}

// testedField is a field that a condition reads.
type testedField struct {
	name string
	// inTable is its path as the condition has it, inRecord the path before reshaping, and inRows that in reshaped rows.
	inTable, inRecord, inRows []string
	// unshortened names a column that has it before exclusions, which remove an object that they leave empty. It may be absent.
	unshortened string
	// isIncluded means that it is a part of the record, such as its timestamp.
	isIncluded bool
}

// parseCondition returns nil for a definition without a filter.
func parseCondition(spec protocol.IngestionSpec, r *reshaping) (*condition, error) {
	if spec.Where == "" {
		return nil, nil
	}
	parsed, err := filter.Parse(spec.Where)
	if err != nil {
		return nil, err
	}
	if parsed.UsesNow() {
		return nil, errors.New("the filter of an ingestion cannot use now(), because a record must give the same result whenever it is read")
	}
	if parsed.SearchesLists() {
		return nil, errors.New("the filter of an ingestion cannot use list_contains, because it tests single values of a record")
	}
	c := &condition{}
	var paths [][]string
	c.expr, paths = parsed.Flatten()
	if len(paths) > maxPaths {
		return nil, fmt.Errorf("the filter of an ingestion reads at most %d fields", maxPaths)
	}
	for _, path := range paths {
		if slices.Contains(spec.KeyColumns, path[0]) {
			return nil, fmt.Errorf("the filter cannot read the key column %.100q; include the key and test %skey", path[0], includedPrefix)
		}
		f := testedField{name: filter.FlatName(path), inTable: path, inRecord: path, inRows: path, isIncluded: slices.Contains(addedColumns(spec), path[0])}
		if copied := r.copyNamed(path[0]); copied != nil {
			f.inRecord = slices.Concat(copied.path, path[1:])
		}
		c.fields = append(c.fields, f)
	}
	_, err = c.compile(c.nullTypes())
	return c, err
}

// keepExcluded makes a reshaping copy the fields that the condition reads and that the rows may lack.
func (c *condition) keepExcluded(r *reshaping, spec protocol.IngestionSpec) {
	debezium := spec.Format == protocol.FormatDebezium
	mayBeExtra := debezium && spec.IgnoreExtra // a document's extra fields are not decoded
	for i := range c.fields {
		f := &c.fields[i]
		within, excluded := r.excluded.at(f.inTable)
		if copied := r.copyNamed(f.inTable[0]); copied != nil {
			within, excluded = copied.excluded.at(f.inTable[1:])
		}
		if f.isIncluded || (!excluded && len(within) == 0 && !mayBeExtra) {
			continue
		}
		name := testedPrefix + strconv.Itoa(i)
		r.copies = append(r.copies, copiedField{name: name, path: f.inRecord, isTested: true, onlyDecoded: !debezium, onlyNested: !excluded && !mayBeExtra})
		if excluded {
			f.inRows = []string{name}
		} else {
			f.unshortened = name
		}
	}
}

func (c *condition) nullTypes() []arrow.DataType {
	return slices.Repeat([]arrow.DataType{arrow.Null}, len(c.fields))
}

func (c *condition) schema(types []arrow.DataType) *arrow.Schema {
	fields := make([]arrow.Field, len(c.fields))
	for i, f := range c.fields {
		fields[i] = arrow.Field{Name: f.name, Type: types[i], Nullable: true}
	}
	return arrow.NewSchema(fields, nil)
}

func (c *condition) compile(types []arrow.DataType) (*filter.Predicate, error) {
	return c.expr.Compile(c.schema(types), time.Time{})
}

// test returns the ascending positions of the rows that match, given the values of each field.
func (c *condition) test(ctx context.Context, values []arrow.Array, rows int) ([]int32, error) {
	types := make([]arrow.DataType, len(values))
	for i, column := range values {
		types[i] = column.DataType()
	}
	predicate, err := c.compile(types)
	if err != nil {
		return nil, err
	}
	return predicate.Select(ctx, array.NewRecordBatch(c.schema(types), values, int64(rows)))
}

// checkTable refuses a condition that cannot be meant for a table: the types do not go with it, or a name is in another case.
func (c *condition) checkTable(table *arrow.Schema) error {
	types := c.nullTypes()
	for i, f := range c.fields {
		var parent arrow.DataType = arrow.StructOf(table.Fields()...)
		for depth, name := range f.inTable {
			fields, isStruct := parent.(*arrow.StructType)
			if !isStruct {
				break
			}
			have, found := fields.FieldByName(name)
			other := slices.IndexFunc(fields.Fields(), func(f arrow.Field) bool { return strings.EqualFold(f.Name, name) })
			if !found && other >= 0 {
				return fmt.Errorf("the filter of an ingestion takes names in their exact case: the table has %.100q, not %.100q", fields.Field(other).Name, name)
			}
			parent = have.Type
			// A column of JSON without a schema may have become text for a few of its values.
			if found && depth == len(f.inTable)-1 && have.Type.ID() != arrow.STRING {
				types[i] = have.Type
			}
		}
	}
	_, err := c.compile(types)
	return err
}

// selection is a part divided by a condition. The rows of either may be nil.
type selection struct {
	matching, others Part
	failures         []Failure
}

// selectRows tests decoded rows. table may be nil. It fails only if ctx has ended.
func (c *Converter) selectRows(ctx context.Context, part Part, records []Record, events []Event, table *arrow.Schema) (selection, error) {
	all := array.MakeFromData(asStruct(c.withIncluded(part, records, table).Rows))
	values := make([]arrow.Array, len(c.where.fields))
	var err error
	for i, f := range c.where.fields {
		_, values[i], err = valuesAt(all, f.inRows)
		if err != nil {
			return selection{failures: part.Fail(err)}, nil
		}
		id := values[i].DataType().ID()
		if whole := column(part.Rows, f.unshortened); f.unshortened != "" && whole != nil && (id == arrow.NULL || arrow.IsNested(id)) {
			values[i] = whole
		}
	}
	selected, err := c.where.test(ctx, values, len(part.Index))
	if err != nil {
		return selection{failures: part.Fail(err)}, ctx.Err()
	}
	var result selection
	var matching, others []int32
	for row, index := range part.Index {
		_, matches := slices.BinarySearch(selected, int32(row))
		if err := c.checkTestable(part, events, values, row); err != nil {
			result.failures = append(result.failures, Failure{Index: index, Err: err})
		} else if matches {
			matching = append(matching, int32(row))
		} else {
			others = append(others, int32(row))
		}
	}
	part.Rows = withoutFields(part.Rows, func(f arrow.Field) bool { return c.isTestedOnly(f.Name) })
	result.matching = result.take(part, matching)
	result.others = result.take(part, others)
	return result, nil
}

func (c *Converter) isTestedOnly(name string) bool {
	return strings.HasPrefix(name, testedPrefix) && c.reshaping.copyNamed(name) != nil
}

func (s *selection) take(part Part, positions []int32) Part {
	switch len(positions) {
	case 0:
		return Part{}
	case len(part.Index):
		return part
	}
	some, err := part.take(positions)
	if err != nil {
		s.failures = append(s.failures, some.Fail(err)...)
		return Part{}
	}
	return some
}

// checkTestable refuses a row of Debezium whose tested values are not those of the source. Either guess could leave a wrong row.
func (c *Converter) checkTestable(part Part, events []Event, values []arrow.Array, row int) error {
	if events == nil {
		return nil
	}
	var rest []byte
	if texts, ok := column(part.Rows, decode.RestColumn).(*array.String); ok && part.flexible && texts.IsValid(row) {
		rest = []byte(texts.Value(row))
	}
	for i, f := range c.where.fields {
		if slices.Contains(events[part.Index[row]].Lacks, f.inRows[0]) {
			return fmt.Errorf("the event lacks the large value of %s, which the filter reads; use REPLICA IDENTITY FULL", f.name)
		}
		if !hasValue(values[i], row) && jsonAt(rest, f.inRows) != nil {
			return fmt.Errorf("the filter cannot read %s, whose value fits no column", f.name)
		}
	}
	return nil
}

// filterRows takes the rows that do not match out of changes. One of Debezium becomes a delete, because an earlier state of it may
// have matched.
func (c *Converter) filterRows(ctx context.Context, records []Record, table *arrow.Schema, changes *Changes) error {
	if c.where == nil {
		return nil
	}
	var kept []Part
	for _, part := range changes.Rows {
		if part.Inferred && !c.debezium() { // tested as text
			kept = append(kept, part)
			continue
		}
		result, err := c.selectRows(ctx, part, records, changes.Events, table)
		if err != nil {
			return err
		}
		changes.Failures = append(changes.Failures, result.failures...)
		changes.Filtered = append(changes.Filtered, result.others.Index...)
		if result.matching.Rows != nil {
			kept = append(kept, result.matching)
		}
		if result.others.Rows != nil && c.debezium() {
			changes.Deletes = append(changes.Deletes, result.others)
		}
	}
	changes.Rows = kept
	slices.Sort(changes.Filtered)
	return nil
}
