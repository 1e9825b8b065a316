package rebuild

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
)

// rowFilter selects the old rows that the new table gets. A nil one selects all.
type rowFilter struct {
	predicate *filter.Predicate
	// nullColumns has the quoted names of the columns whose nulls leave a row out, although its values do not contradict the condition.
	nullColumns []string
}

// newRowFilter takes a condition without now(), since all attempts must select the same rows.
func newRowFilter(where string, old *arrow.Schema) (*rowFilter, error) {
	if where == "" {
		return nil, nil
	}
	predicate, err := filter.Compile(where, old, time.Time{})
	if err == nil && predicate == nil {
		return nil, invalid("the condition is empty")
	}
	if err != nil {
		return nil, invalid("%v; the condition is about the columns that the table has now", err)
	}
	f := &rowFilter{predicate: predicate}
	isKnown, err := filter.Compile(fmt.Sprintf("(%s) or not (%[1]s)", where), old, time.Time{})
	if err != nil { // it has become too long for a filter, which costs only the note
		return f, nil
	}
	var fields []arrow.Field
	var nulls []arrow.Array
	for _, name := range predicate.Columns() {
		field := old.Field(old.FieldIndices(name)[0])
		if field.Nullable {
			f.nullColumns = append(f.nullColumns, `"`+strings.ReplaceAll(name, `"`, `""`)+`"`)
		}
		fields = append(fields, field)
		nulls = append(nulls, arrowcast.Nulls(field.Type, 1))
	}
	known, err := isKnown.Select(context.Background(), array.NewRecordBatch(arrow.NewSchema(fields, nil), nulls, 1))
	if len(known) > 0 {
		f.nullColumns = nil
	}
	return f, err
}

func (f *rowFilter) columns() []string {
	if f == nil {
		return nil
	}
	return f.predicate.Columns()
}

func (f *rowFilter) notes() []string {
	if f == nil || len(f.nullColumns) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("As in SQL, a comparison with null leaves a row out. To keep rows without a value, add: or %s is null",
		strings.Join(f.nullColumns, " is null or "))}
}

// changesMeaning reports whether a column of the condition has another type in a later schema, so that it may select other rows.
func (f *rowFilter) changesMeaning(from, to *arrow.Schema) bool {
	return slices.ContainsFunc(f.columns(), func(name string) bool {
		before, _ := from.FieldsByName(name)
		after, _ := to.FieldsByName(name)
		return len(before) == 0 || len(after) == 0 || !arrow.TypeEqual(before[0].Type, after[0].Type)
	})
}

// apply returns the rows that match, and their positions.
func (f *rowFilter) apply(ctx context.Context, rows arrow.RecordBatch) (arrow.RecordBatch, []int32, error) {
	if f == nil {
		return rows, sequence(int(rows.NumRows())), nil
	}
	positions, err := f.predicate.Select(ctx, rows)
	if err != nil {
		return nil, nil, err
	}
	rows, err = take(rows, positions)
	return rows, positions, err
}

// applyToChanges returns the changes of the rows that match. An update after which a row no longer matches becomes a delete.
// leftOut is by how many the changes from position countFrom on raise the number of current rows that do not match.
func (f *rowFilter) applyToChanges(ctx context.Context, rows arrow.RecordBatch, changes []byte, countFrom int64,
) (_ arrow.RecordBatch, matching []byte, leftOut int64, _ error) {
	rows, positions, err := f.apply(ctx, rows)
	if err != nil {
		return nil, nil, 0, err
	}
	for row, change := range changes {
		matches := len(positions) > 0 && int(positions[0]) == row
		if matches {
			positions = positions[1:]
		}
		nextMatches := len(positions) > 0 && int(positions[0]) == row+1
		switch {
		case matches && change == arrowbatch.UpdateBefore && f != nil && !nextMatches:
			matching = append(matching, arrowbatch.Delete)
		case matches:
			matching = append(matching, change)
		case int64(row) < countFrom:
		case change == arrowbatch.Delete, change == arrowbatch.UpdateBefore:
			leftOut--
		default:
			leftOut++
		}
	}
	return rows, matching, leftOut, nil
}

// take returns the rows at ascending positions.
func take(rows arrow.RecordBatch, positions []int32) (arrow.RecordBatch, error) {
	switch int64(len(positions)) {
	case rows.NumRows():
		return rows, nil
	case 0:
		return rows.NewSlice(0, 0), nil
	}
	return arrowcast.Take(rows, positions)
}
