package laketest

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/stretchr/testify/require"
)

// SortOrder is a sort order of a [Table].
type SortOrder struct {
	ID     int `json:"order-id"`
	Fields []struct {
		SourceID int `json:"source-id"`
	} `json:"fields"`
}

// RequireSorted checks the files of the current snapshot whose names say that they have the default sort order, and returns their
// number. It compares only integers and strings.
func (t *Table) RequireSorted() (files int) {
	at := slices.IndexFunc(t.SortOrders, func(o SortOrder) bool { return o.ID == t.SortOrderID })
	require.GreaterOrEqual(t.t, at, 0, "the table lacks its default sort order")
	for _, e := range t.Files(t.Current()) {
		if !strings.Contains(e.DataFile().FilePath(), fmt.Sprintf(".s%d.", t.SortOrderID)) {
			continue
		}
		columns := t.columns(e.DataFile())
		for row := 1; row < int(e.DataFile().Count()); row++ {
			order := 0
			for _, f := range t.SortOrders[at].Fields {
				order = cmp.Or(order, t.compare(columns[f.SourceID], row-1, row))
			}
			require.LessOrEqual(t.t, order, 0, "row %d of %s", row, e.DataFile().FilePath())
		}
		files++
	}
	return files
}

// compare orders two rows of a column, nulls first.
func (t *Table) compare(column arrow.Array, i, j int) int {
	switch {
	case column.IsNull(i) && column.IsNull(j):
		return 0
	case column.IsNull(i):
		return -1
	case column.IsNull(j):
		return 1
	}
	switch values := column.(type) {
	case *array.Int32:
		return cmp.Compare(values.Value(i), values.Value(j))
	case *array.Int64:
		return cmp.Compare(values.Value(i), values.Value(j))
	case *array.String:
		return cmp.Compare(values.Value(i), values.Value(j))
	}
	t.t.Fatalf("cannot compare values of type %s", column.DataType())
	return 0
}
