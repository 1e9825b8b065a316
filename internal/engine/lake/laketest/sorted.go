package laketest

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/apache/iceberg-go"
	"github.com/stretchr/testify/require"
)

// SortOrder is a sort order of a [Table].
type SortOrder struct {
	ID     int `json:"order-id"`
	Fields []struct {
		SourceID int `json:"source-id"`
	} `json:"fields"`
}

// sortedName captures a file's id, its order and its index in its run.
var sortedName = regexp.MustCompile(`-([0-9a-f]{16})\.s(\d+)\.r(\d+)-`)

// sortedRuns returns the files of the current snapshot whose names say that they have the default sort order.
func (t *Table) sortedRuns() map[uint64][]iceberg.DataFile {
	runs := map[uint64][]iceberg.DataFile{}
	for _, e := range t.Files(t.Current()) {
		parts := sortedName.FindStringSubmatch(e.DataFile().FilePath())
		if parts == nil || parts[2] != strconv.Itoa(t.SortOrderID) {
			continue
		}
		id, _ := strconv.ParseUint(parts[1], 16, 64)
		index, _ := strconv.ParseUint(parts[3], 10, 64)
		runs[id-index] = append(runs[id-index], e.DataFile())
	}
	return runs
}

// LongestRun returns the most files that a run with the default sort order has.
func (t *Table) LongestRun() (files int) {
	for _, run := range t.sortedRuns() {
		files = max(files, len(run))
	}
	return files
}

// RequireSorted checks that each run with the default sort order is sorted across its files, and returns the number of those. It
// compares only integers and strings.
func (t *Table) RequireSorted() (files int) {
	at := slices.IndexFunc(t.SortOrders, func(o SortOrder) bool { return o.ID == t.SortOrderID })
	require.GreaterOrEqual(t.t, at, 0, "the table lacks its default sort order")
	for _, run := range t.sortedRuns() {
		slices.SortFunc(run, func(a, b iceberg.DataFile) int { return cmp.Compare(a.FilePath(), b.FilePath()) })
		keys := t.sortColumns(run, t.SortOrders[at])
		for row := 1; row < keys[0].Len(); row++ {
			order := 0
			for _, column := range keys {
				order = cmp.Or(order, t.compare(column, row-1, row))
			}
			require.LessOrEqual(t.t, order, 0, "row %d of the run of %s", row, run[0].FilePath())
		}
		files += len(run)
	}
	return files
}

func (t *Table) sortColumns(run []iceberg.DataFile, order SortOrder) (columns []arrow.Array) {
	parts := map[int][]arrow.Array{}
	for _, file := range run {
		for id, column := range t.columns(file) {
			parts[id] = append(parts[id], column)
		}
	}
	for _, f := range order.Fields {
		column, err := array.Concatenate(parts[f.SourceID], memory.DefaultAllocator)
		require.NoError(t.t, err)
		columns = append(columns, column)
	}
	return columns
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
