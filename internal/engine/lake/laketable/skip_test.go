package laketable_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketable"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
)

func (f *fixture) filtered(text string, columns ...string) ([]laketable.Rows, laketable.Counters) {
	selected, err := f.newest().Select(columns)
	require.NoError(f, err)
	predicate, err := filter.Compile(text, selected.Schema, f.now)
	require.NoError(f, err)
	return f.read(first, laketable.ReadOptions{To: f.table.Offset(first), Columns: selected, Filter: predicate})
}

func TestAFilterSkipsFilesAndRowGroups(t *testing.T) {
	f := newFixture(t, pairs)
	f.append(first, pairRows(10, keysFrom(0)))
	f.append(first, pairRows(270_000, keysFrom(10)))
	all, counters := f.filtered("k = 269000", "k")
	require.Len(t, all, 1)
	require.EqualValues(t, 10+256<<10, all[0].Offset)
	require.Less(t, counters.BytesRead, f.table.Bytes(first)/10)
	counters.BytesRead = 0
	require.Equal(t, laketable.Counters{Files: 2, FilesSkipped: 1, RowGroups: 2, RowGroupsSkipped: 1, RowsSkipped: all[0].Offset}, counters)

	all, _ = f.read(first, laketable.ReadOptions{From: 262_000, To: 263_000})
	require.Len(t, all, 2)
	require.Zero(t, all[0].Batch.NumCols())
}

func TestBoundsHoldEveryValueOfEveryType(t *testing.T) {
	expr, err := filter.Parse("c = ?")
	require.NoError(t, err)
	for i, leaf := range leafTypes() {
		f, r := newFixture(t, arrow.NewSchema([]arrow.Field{nullable("c", leaf)}, nil)), rand.New(rand.NewPCG(6, uint64(i)))
		schema := f.newest().Schema
		if id := leaf.ID(); id == arrow.NULL || strings.HasPrefix(id.String(), "INTERVAL") {
			continue
		}
		rows := randomRows(r, schema, 16)
		for from := int64(0); from < 16; from += 4 {
			f.append(first, rows.NewSlice(from, from+4))
		}
		f.use(f.storage, f.table.Pointer())
		for row := range 16 {
			text := "c is null"
			if rows.Column(0).IsValid(row) {
				bound, err := expr.Bind(array.NewRecordBatch(schema, rows.Columns(), 16), row)
				require.NoError(t, err, leaf)
				text = bound.String()
			}
			predicate, err := filter.Compile(text, schema, f.now)
			require.NoError(t, err)
			found, _ := f.read(first, laketable.ReadOptions{From: int64(row), To: int64(row + 1), Columns: f.newest(), Filter: predicate})
			require.Len(t, found, 1, fmt.Sprint(leaf, ": ", text))
		}
	}
}

func TestBoundsOfLongTextAndOfPromotedColumns(t *testing.T) {
	f := newFixture(t, arrowtest.Schema("s struct<text string, n int8>, x float32"))
	long := strings.Repeat("m", 5000)
	f.append(first, f.rows(`[{"text":"a","n":-5}, 1.5] [{"text":"`+long+`","n":3}, 2] [null, null]`))
	f.append(first, f.rows(`[{"text":"`+long[:100]+`","n":7}, 3]`))
	f.alter(arrowtest.Schema("s struct<text string, n int64>, x float64, added string"))
	for text, files := range map[string]int{
		"s.text = '" + long + "'": 1, "s.text = '" + long[:100] + "'": 2,
		"s.text > 'n'": 1, "s.n = -5": 1, "s.n > 7": 0, "s.n is null": 1, "x < 1.5": 0, "x > 2": 1, "added is null": 2,
	} {
		all, _ := f.filtered(text)
		require.Len(t, all, files, text[:min(len(text), 20)])
	}
}
