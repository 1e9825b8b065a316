package lakefile_test

import (
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/lake/lakefile"
	"github.com/tidemark-io/tidemark/internal/engine/lake/laketypes"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/mem"
)

const (
	key = "t/file.parquet"
	// largeBatch is a size in memory at which a batch fills its row group.
	largeBatch = 32 << 20
)

// layoutOf gives the columns of a schema the ids from 1.
func layoutOf(schema *arrow.Schema) lakefile.Layout {
	layout := lakefile.Layout{SchemaID: 7}
	for i, f := range schema.Fields() {
		layout.Fields = append(layout.Fields, laketypes.StoredField(f.Name, f.Type, f.Nullable, int32(i+1)))
	}
	return layout
}

// write stores each batch as a row group.
func write(t *testing.T, store objstore.Store, layout lakefile.Layout, batches ...arrow.RecordBatch) (lakefile.Summary, error) {
	w, err := lakefile.Create(t.Context(), store, key, layout)
	if err != nil {
		return lakefile.Summary{}, err
	}
	defer w.Abort()
	for _, rows := range batches {
		if err := w.Write(rows.Columns(), rows.NumRows(), largeBatch); err != nil {
			return lakefile.Summary{}, err
		}
	}
	return w.Finish()
}

func summaryOf(t *testing.T, store objstore.Store, columns string, groups ...string) lakefile.Summary {
	schema := arrowtest.Schema(columns)
	var batches []arrow.RecordBatch
	for _, rows := range groups {
		batches = append(batches, arrowtest.Rows(t, schema, rows))
	}
	summary, err := write(t, store, layoutOf(schema), batches...)
	require.NoError(t, err)
	return summary
}

func int64Bytes(n int64) []byte { return binary.LittleEndian.AppendUint64(nil, uint64(n)) }

// noise returns two columns that do not compress.
func noise(rows int) arrow.RecordBatch {
	b := array.NewRecordBuilder(memory.DefaultAllocator, arrowtest.Schema("a int64, b int64"))
	r := rand.New(rand.NewPCG(1, 1))
	for range rows {
		b.Field(0).(*array.Int64Builder).Append(r.Int64())
		b.Field(1).(*array.Int64Builder).Append(r.Int64())
	}
	return b.NewRecordBatch()
}

func TestColumnsAreReadByFieldIDAndRowGroup(t *testing.T) {
	store := mem.New()
	summary := summaryOf(t, store, "n int64, s string", `[1,"a"] [2,null]`, `[3,"c"]`)
	require.EqualValues(t, 3, summary.Rows)
	require.Len(t, summary.Splits, 2)
	require.EqualValues(t, len("PAR1"), summary.Splits[0])
	r, err := lakefile.Open(t.Context(), store, key, summary.Bytes)
	require.NoError(t, err)
	require.EqualValues(t, 7, r.SchemaID)

	group, err := r.Read(t.Context(), 1, []int32{2, 1})
	require.NoError(t, err)
	columns, _, err := group.Next()
	require.NoError(t, err)
	require.Equal(t, `[["c"] [3]]`, fmt.Sprint(columns))
	_, _, err = group.Next()
	require.Equal(t, io.EOF, err)
	metrics, _ := r.Metrics(0, 1)
	require.Equal(t, int64Bytes(2), metrics.Upper)
	_, err = r.Read(t.Context(), 0, []int32{3})
	require.ErrorContains(t, err, "no column with the field id 3")
}

func TestBoundsEncloseAllRowGroupsInIcebergsEncoding(t *testing.T) {
	text := func(s string) string { return `["` + s + `"]` }
	for _, c := range []struct {
		column       string
		groups       []string
		lower, upper string // "-" for none
	}{
		{"int64", []string{"[5]", "[null]", "[-2] [9]"}, string(int64Bytes(-2)), string(int64Bytes(9))},
		{"int64", []string{"[null]"}, "-", "-"},
		{"decimal(9, 2)", []string{`["-1.29"] ["1.28"]`}, "\xff\x7f", "\x00\x80"},
		{"decimal(30, 0)", []string{`["-1"] ["256"]`}, "\xff", "\x01\x00"},
		{"float64", []string{`[1] ["NaN"]`}, "-", "-"},
		{"string", []string{`[""] ["b"]`}, "", "b"},
		{"string", []string{text("a" + strings.Repeat("é", 20))}, "a" + strings.Repeat("é", 15), "a" + strings.Repeat("é", 14) + "ê"},
		{"string", []string{text("a" + strings.Repeat("\U0010FFFF", 9))}, "a" + strings.Repeat("\U0010FFFF", 7), "b"},
		{"binary", []string{text("Af//" + strings.Repeat("////", 12))}, "\x01" + strings.Repeat("\xff", 31), "\x02"},
		{"string", []string{`["a"] ["b"]`, `["a"] ` + text(strings.Repeat("z", 5000))}, "-", "-"}, // Parquet has no such maximum
	} {
		m := summaryOf(t, mem.New(), "c "+c.column, c.groups...).Columns[1]
		shown := func(bound []byte) string {
			if bound == nil {
				return "-"
			}
			return string(bound)
		}
		require.Equal(t, []string{c.lower, c.upper}, []string{shown(m.Lower), shown(m.Upper)}, "%s %.50s", c.column, c.groups)
	}
}

func TestLongValuesKeepTheirBoundsInTheSortColumnAndInRowGroups(t *testing.T) {
	schema := arrowtest.Schema("url string, other string")
	layout := layoutOf(schema)
	layout.SortedBy = []int32{1, 2}
	url := strings.Repeat("x", 200)
	store := mem.New()
	summary, err := write(t, store, layout, arrowtest.Rows(t, schema, fmt.Sprintf("[%q,%[1]q] [%q,%[2]q]", url, url+url)))
	require.NoError(t, err)
	require.Equal(t, url, string(summary.Columns[1].Lower))
	require.Equal(t, strings.Repeat("x", 255)+"y", string(summary.Columns[1].Upper))
	require.Len(t, summary.Columns[2].Lower, 32)
	stored, err := store.Get(t.Context(), key)
	require.NoError(t, err)
	require.Contains(t, string(stored), "tidemark.sorted-by\x18\x011", "the check of stored files depends on this key")

	r, err := lakefile.Open(t.Context(), store, key, summary.Bytes)
	require.NoError(t, err)
	require.NoError(t, r.CheckMetrics(summary.Columns))
	group, _ := r.Metrics(0, 2)
	require.Equal(t, url+url, string(group.Upper))
}

func TestNullsAndNaNsAreCountedButNotInListsOrHiddenColumns(t *testing.T) {
	schema := arrowtest.Schema("f float32, n int64, l list<int64>, hidden int64")
	layout := layoutOf(schema)
	layout.Fields[3] = laketypes.StoredField("hidden", arrow.PrimitiveTypes.Int64, true, laketypes.HiddenIDs)
	rows := arrowtest.Rows(t, schema, `["NaN",null,[1],1] [null,null,[],1] [1,1,null,1]`)
	summary, err := write(t, mem.New(), layout, rows, rows)
	require.NoError(t, err)
	require.Len(t, summary.Columns, 2)
	require.Equal(t, []int64{2, 2}, []int64{summary.Columns[1].Nulls, summary.Columns[1].NaNs})
	require.Equal(t, []int64{4, -1}, []int64{summary.Columns[2].Nulls, summary.Columns[2].NaNs})
}

func TestOnlyChunksWithANaNLackBounds(t *testing.T) {
	store := mem.New()
	summary := summaryOf(t, store, "a float64, b float32", `[1,1] ["NaN",2] [null,3]`, `[1,1]`, `[1,"NaN"] [2,2]`)
	r, err := lakefile.Open(t.Context(), store, key, summary.Bytes)
	require.NoError(t, err)
	require.NoError(t, r.CheckMetrics(summary.Columns))
	for group, bounded := range [][]bool{{false, true}, {true, true}, {true, false}} {
		a, _ := r.Metrics(group, 1)
		b, _ := r.Metrics(group, 2)
		require.Equal(t, bounded, []bool{a.Upper != nil, b.Upper != nil}, "row group %d", group)
		require.NoError(t, r.CheckColumns(t.Context(), group, r.FieldIDs()))
	}
}

func TestOneColumnIsFetchedByOneRequestWithoutTheOthers(t *testing.T) {
	store := faultstore.New(mem.New(), nil)
	rows := noise(50_000)
	summary, err := write(t, store, layoutOf(rows.Schema()), rows)
	require.NoError(t, err)
	r, err := lakefile.Open(t.Context(), store, key, summary.Bytes)
	require.NoError(t, err)
	r.TakeBytesRead()
	calls := store.Calls()
	require.NoError(t, r.CheckColumns(t.Context(), 0, []int32{1}))
	require.Equal(t, calls+1, store.Calls())
	require.Equal(t, summary.Columns[1].Bytes, r.TakeBytesRead())
}

func TestAFailureOfTheStoreAtAnyStepIsReturnedAndLeavesNoFile(t *testing.T) {
	rows := noise(10_000)
	for step := 0; ; step++ {
		base := mem.New()
		store := faultstore.New(base, nil)
		calls := 0
		store.SetInjector(func(faultstore.Op) faultstore.Fault {
			calls++
			if calls == step+1 {
				return faultstore.Fault{Err: objstore.ErrDenied}
			}
			return faultstore.Fault{}
		})
		summary, err := write(t, store, layoutOf(rows.Schema()), rows, rows)
		if err == nil {
			require.Greater(t, step, 3)
			store.SetInjector(faultstore.Always(faultstore.Fault{Err: objstore.ErrDenied}))
			_, err = lakefile.Open(t.Context(), store, key, summary.Bytes)
			require.ErrorIs(t, err, objstore.ErrDenied)
			return
		}
		require.ErrorIs(t, err, objstore.ErrDenied)
		_, err = base.Head(t.Context(), key)
		require.ErrorIs(t, err, objstore.ErrNotFound)
	}
}

func TestAFileOfANewerFormatOrCutShortIsRefusedByName(t *testing.T) {
	store := mem.New()
	summaryOf(t, store, "n int64", "[1]")
	data, err := store.Get(t.Context(), key)
	require.NoError(t, err)
	for want, changed := range map[string]string{
		"format 2": strings.Replace(string(data), "tidemark.format\x18\x011", "tidemark.format\x18\x012", 1),
		key:        string(data[:len(data)-1]),
	} {
		require.NoError(t, store.Put(t.Context(), key, []byte(changed)))
		_, err = lakefile.Open(t.Context(), store, key, int64(len(changed)))
		require.ErrorContains(t, err, want)
	}
}
