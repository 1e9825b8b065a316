package laketable_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/parquet/file"
	"github.com/apache/arrow-go/v18/parquet/metadata"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketable"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
)

// sortIn makes sorts write a temporary file beyond so much memory.
func (f *fixture) sortIn(memoryBytes int64) *laketable.SortSpace {
	storage := f.storage
	storage.Sorts = &laketable.SortSpace{Dir: filepath.Join(f.TempDir(), "sorts"), MemoryBytes: memoryBytes}
	f.use(storage, f.table.Pointer())
	return storage.Sorts
}

// scatteredKey gives each of 1,000 keys to offsets all over a log.
func scatteredKey(offset int64) int64 { return offset * 7919 % 1000 }

// newScattered returns a table that is sorted by k, with one file. The row at an offset is committed at a thousandth of it.
func newScattered(t *testing.T, rows int64) (*fixture, laketable.File) {
	f := newFixture(t, pairs)
	f.def.SortBy = []string{"k"}
	f.sortIn(1 << 20)
	var batches []laketable.Batch
	for offset := int64(0); offset < rows; offset += 1000 {
		keys := func(row int) int64 { return scatteredKey(offset + int64(row)) }
		batches = append(batches, laketable.Batch{Rows: pairRows(1000, keys), Offset: offset, Time: offset / 1000})
	}
	change := f.write(first, batches...)
	f.commit(change)
	require.Len(t, change.Added, 1)
	return f, change.Added[0]
}

// requireScattered checks rows that were read from [newScattered], and returns their offsets.
func requireScattered(t *testing.T, rows laketable.Rows) (offsets []int64) {
	for i, key := range rows.Batch.Column(0).(*array.Int64).Int64Values() {
		offset := rows.Offset + int64(i)
		if rows.Offsets != nil {
			offset = rows.Offsets[i]
		}
		if key != scatteredKey(offset) || rows.Times[i] != offset/1000 {
			t.Fatalf("offset %d has the key %d and the time %d", offset, key, rows.Times[i])
		}
		offsets = append(offsets, offset)
	}
	return offsets
}

func (f *fixture) parquet(name string) *file.Reader {
	data, err := f.storage.Store.Get(f.ctx, f.storage.Prefix+"/"+name)
	require.NoError(f, err)
	reader, err := file.NewParquetReader(bytes.NewReader(data))
	require.NoError(f, err)
	return reader
}

func TestEveryTypeReadsBackUnchangedFromASortThatSpills(t *testing.T) {
	for i, leaf := range leafTypes() {
		t.Run(leaf.String(), func(t *testing.T) {
			f := newFixture(t, arrow.NewSchema(append(containersOf(leaf), nullable("n", arrow.PrimitiveTypes.Int8)), nil))
			f.def.SortBy = []string{"plain", "n"}
			space := f.sortIn(64 << 10)
			rows := randomRows(rand.New(rand.NewPCG(6, uint64(i))), f.newest().Schema, 21)
			var batches []laketable.Batch
			for offset := int64(0); offset < 21; offset += 7 {
				batches = append(batches, laketable.Batch{Rows: rows.NewSlice(offset, offset+7), Offset: offset})
			}
			f.commit(f.write(first, batches[0]))
			f.commit(f.write(first, batches[1:]...))
			space.MemoryBytes = 1 // each of the two files is a run, and each row a block
			f.now = f.now.Add(2 * time.Hour)
			require.Positive(t, f.maintain(0))
			require.EqualValues(t, 1, f.table.Stats().DataFiles)
			require.DirExists(t, space.Dir)
			require.Equal(t, arrowtest.Lines(rows), f.lines(first))
		})
	}
}

func TestFloatsAreSortedAsIcebergSpecifies(t *testing.T) {
	f := newFixture(t, arrowtest.Schema("x float64, y float32"))
	f.def.SortBy = []string{"x", "y"}
	want := []string{"[null,1]", "[-2.5,null]", "[-2.5,-3]", "[-2.5,-0.5]", "[-2.5,2]", "[-1e-300,0]", "[0,0]", "[0.5,0]", "[1e+300,0]"}
	shuffled := slices.Clone(want)
	rand.New(rand.NewPCG(1, 2)).Shuffle(len(want), func(i, j int) { shuffled[i], shuffled[j] = shuffled[j], shuffled[i] })
	f.append(first, f.rows(strings.Join(shuffled, " ")))
	require.Equal(t, want, f.engineLines())
}

func TestMoreRunsThanAreMergedAtOnceStayInOrder(t *testing.T) {
	f := newFixture(t, pairs)
	f.def.SortBy = []string{"k"}
	f.sortIn(1)
	const batches, each = 130, 2
	var log []laketable.Batch
	var want []string
	for i := range int64(batches) {
		log = append(log, laketable.Batch{Rows: pairRows(each, func(row int) int64 { return int64(-row) - i%3 }), Offset: i * each})
		want = append(want, arrowtest.Lines(log[i].Rows)...)
	}
	f.commit(f.write(first, log...))
	require.Equal(t, want, f.lines(first))
	require.Equal(t, 1, f.engine().RequireSorted())
}

func TestAFilterOnTheSortColumnReadsOneRowGroupAndKeepsTheOrderOfOffsets(t *testing.T) {
	const rows = 140_000
	f, _ := newScattered(t, rows)
	require.Equal(t, 1, f.engine().RequireSorted())
	predicate, err := filter.Compile("k = 500", pairs, f.now)
	require.NoError(t, err)
	all, counters := f.read(first, laketable.ReadOptions{From: 1500, To: rows, Columns: f.newest(), Times: true, Filter: predicate})
	require.EqualValues(t, 1, counters.RowGroups-counters.RowGroupsSkipped)
	var offsets []int64
	for _, some := range all {
		offsets = append(offsets, requireScattered(t, some)...)
	}
	require.EqualValues(t, rows-1500, counters.RowsSkipped+counters.RowsFiltered+int64(len(offsets)))
	require.True(t, slices.IsSorted(offsets))
	matches := slices.DeleteFunc(offsets, func(offset int64) bool { return scatteredKey(offset) != 500 })
	require.Len(t, matches, rows/1000-1)

	for _, ms := range []int64{0, 1, 77, 139, 140} {
		offset, found, err := f.table.OffsetForTime(f.ctx, f.def, first, ms)
		require.NoError(t, err)
		require.Equal(t, []any{1000 * ms, ms < 140}, []any{offset, found})
	}
}

func TestASuspendedReaderGoesOnWithoutReadingItsFileAgain(t *testing.T) {
	const rows = 60_000
	f, written := newScattered(t, rows)
	reservations := 0
	reserve := func(context.Context, int64) error {
		reservations++
		return nil
	}
	r := f.table.Read(f.def, first, laketable.ReadOptions{To: rows, Columns: f.newest(), Times: true, Reserve: reserve})
	defer r.Close()
	var offsets []int64
	for reads := 1; len(offsets) < rows; reads++ {
		some, err := r.Next(f.ctx)
		require.NoError(t, err)
		offsets = append(offsets, requireScattered(t, some)...)
		require.Equal(t, reads, reservations)
		require.Equal(t, len(offsets) < rows, r.Suspend())
	}
	_, err := r.Next(f.ctx)
	require.Equal(t, io.EOF, err)
	require.Less(t, r.Counters().BytesRead, 2*written.Bytes)
	require.Zero(t, f.storage.Sorts.Used())
	left, err := os.ReadDir(f.storage.Sorts.Dir)
	require.NoError(t, err)
	require.Empty(t, left)
}

func TestAReaderSortsPartsOfAFileWhileOthersFillTheDisk(t *testing.T) {
	const rows = 60_000
	f, _ := newScattered(t, rows)
	space := f.storage.Sorts
	space.DiskBytes = 1
	options := laketable.ReadOptions{To: rows, Columns: f.newest(), Times: true}
	other := f.table.Read(f.def, first, options)
	_, err := other.Next(f.ctx)
	require.NoError(t, err)
	all, _ := f.read(first, options)
	require.Len(t, all, 16)
	for _, some := range all {
		requireScattered(t, some)
	}
	require.EqualValues(t, rows, all[15].Next)
	other.Close()
	require.Zero(t, space.Used())
}

func TestAFailureOfTheLocalDiskIsNoDamageOfTheLake(t *testing.T) {
	f, _ := newScattered(t, 60_000)
	dir := f.storage.Sorts.Dir
	require.NoError(t, os.Remove(dir))
	require.NoError(t, os.WriteFile(dir, nil, 0o600))
	r := f.table.Read(f.def, first, laketable.ReadOptions{To: 60_000, Columns: f.newest(), Times: true})
	defer r.Close()
	_, err := r.Next(f.ctx)
	require.ErrorIs(t, err, laketable.ErrTemporaryFile)
	require.NotErrorAs(t, err, new(*laketable.UnreadableError))
	require.NoError(t, os.Remove(dir))
	some, err := r.Next(f.ctx)
	require.NoError(t, err)
	require.Zero(t, requireScattered(t, some)[0])
}

func TestATrimDeletesTheOldestRowsOfASortedFileWhereverTheyAre(t *testing.T) {
	const rows = 40_000
	f, written := newScattered(t, rows)
	f.policy.TargetFileBytes = 1 << 20
	before := f.lines(first)
	for _, start := range []int64{1, 4321} {
		require.True(t, f.table.AwaitsTrim(first, start))
		_, complete := f.table.LogFiles(first, start)
		require.False(t, complete)
		f.maintain(start)
		files, complete := f.table.LogFiles(first, start)
		require.True(t, complete)
		require.Equal(t, written.Name, files[0].Name)
		require.Zero(t, files[0].Skip)
		require.NotEmpty(t, files[0].Deletes)
	}
	require.Equal(t, before[4321:], f.lines(first))
	require.Equal(t, slices.Sorted(slices.Values(before[4321:])), slices.Sorted(slices.Values(f.engineLines())))
	f.maintain(rows / 2)
	require.Zero(t, f.table.Stats().DeletedRows)
	require.Equal(t, before[rows/2:], f.lines(first))
}

func TestADamagedSortedFileIsSalvagedFromThoseThatItReplacedOrNotAtAll(t *testing.T) {
	const rows = 70_000
	f, replaced := newScattered(t, rows)
	want := f.lines(first)
	f.def.SortBy = []string{"v"}
	f.maintain(0)
	files, _ := f.table.LogFiles(first, 0)
	key := f.storage.Prefix + "/" + files[0].Name
	data, err := f.storage.Store.Get(f.ctx, key)
	require.NoError(t, err)
	data[len(data)/8] ^= 1
	require.NoError(t, f.storage.Store.Put(f.ctx, key, data))
	salvageFrom := func(start int64) (*laketable.Survey, *laketable.Salvage) {
		survey, err := laketable.Examine(f.ctx, f.storage, f.table.Pointer(), f.def, laketable.ExamineOptions{Depth: laketable.Contents})
		require.NoError(t, err)
		require.False(t, survey.CurrentIsSound())
		salvage, err := survey.Salvage(f.ctx, first, laketable.Range{From: start, To: rows})
		require.NoError(t, err)
		return survey, salvage
	}

	survey, salvage := salvageFrom(100)
	require.Empty(t, salvage.Gaps)
	change, err := salvage.Write(f.ctx, rows)
	require.NoError(t, err)
	damaged := f.table
	f.table, err = survey.Emptied(f.ctx)
	require.NoError(t, err)
	f.commit(change)
	require.Equal(t, want[100:], f.lines(first))

	f.table = damaged
	require.NoError(t, f.storage.Store.Delete(f.ctx, f.storage.Prefix+"/"+replaced.Name, f.storage.Prefix+"/"+change.Added[0].Name))
	_, salvage = salvageFrom(0)
	require.Equal(t, []laketable.Range{{To: rows}}, salvage.Gaps)
	quarantined, err := salvage.Quarantine(f.ctx)
	require.NoError(t, err)
	require.Len(t, quarantined, 1)
}

func TestFilesAreRewrittenOnceForANewOrderOrBloomFilterAndNotForItsEnd(t *testing.T) {
	f := newFixture(t, pairs)
	f.append(first, f.rows("[3,1] [1,3] [2,null]"))
	require.JSONEq(t, `[{"order-id":0,"fields":[]}]`, f.field("sort-orders"))
	f.def.SortBy = []string{"v"}
	f.commit()
	require.JSONEq(t, fmt.Sprintf(`[{"order-id":0,"fields":[]}, {"order-id":%s,"fields":
		[{"transform":"identity","source-id":2,"direction":"asc","null-order":"nulls-first"}]}]`, f.field("default-sort-order-id")), f.field("sort-orders"))
	columns, sorted := f.table.SortedRows(f.def)
	require.Equal(t, []any{[]string{"v"}, int64(0)}, []any{columns, sorted})
	for _, bloomFilter := range [][]string{nil, {"k"}} {
		f.def.BloomFilter = bloomFilter
		require.Positive(t, f.maintain(0))
		require.Zero(t, f.maintain(0))
		require.Equal(t, "replace", f.engine().Current().Summary["operation"])
	}
	require.Equal(t, []string{"[2,null]", "[3,1]", "[1,3]"}, f.engineLines())
	f.def.SortBy = nil
	f.def.BloomFilter = nil
	require.Zero(t, f.maintain(0))
	require.Equal(t, "0", f.field("default-sort-order-id"))
	require.Equal(t, []string{"[3,1]", "[1,3]", "[2,null]"}, f.lines(first))
}

func TestABloomFilterHasEveryValueAlsoBeyondTheDictionaryAndFewOthers(t *testing.T) {
	const rows = 80_000 // whose values outgrow the dictionary
	f := newFixture(t, pairs)
	f.def.BloomFilter = []string{"v"}
	written := pairRows(rows, keysFrom(0))
	change := f.write(first, f.batch(first, written))
	filters, err := f.parquet(change.Added[0].Name).GetBloomFilterReader().RowGroup(0)
	require.NoError(t, err)
	none, err := filters.GetColumnBloomFilter(0)
	require.NoError(t, err)
	require.Nil(t, none)
	stored, err := filters.GetColumnBloomFilter(1)
	require.NoError(t, err)
	require.LessOrEqual(t, stored.Size(), int64(4*rows))
	bloom := metadata.TypedBloomFilter[int64]{BloomFilter: stored}
	falsePositives := 0
	for _, value := range written.Column(1).(*array.Int64).Int64Values() {
		if !bloom.Check(value) {
			t.Fatalf("the filter lacks %d", value)
		}
		if bloom.Check(-1 - value) {
			falsePositives++
		}
	}
	require.Less(t, falsePositives, rows/100)
}

func TestSortedMergesRewriteAByteAtMostFiveTimes(t *testing.T) {
	f := newFixture(t, pairs)
	f.def.SortBy = []string{"v"}
	f.policy.TargetFileBytes = 512 << 10
	f.policy.SnapshotRetention = time.Minute
	var appended, rewritten int64
	for range 130 {
		change := f.write(first, f.batch(first, pairRows(1000, keysFrom(f.table.Offset(first)))))
		f.commit(change)
		appended += addedBytes(change)
		f.now = f.now.Add(time.Hour) // an idle bucket is merged most eagerly
		rewritten += f.maintain(0)
		require.LessOrEqual(t, f.table.Stats().DataFiles, int64(14))
	}
	require.Less(t, rewritten, 5*appended)
}
