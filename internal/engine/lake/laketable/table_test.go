package laketable_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketable"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
)

var pairs = arrowtest.Schema("k int64 not null, v int64")

// pairRows returns n rows of pairs with random values.
func pairRows(n int, key func(row int) int64) arrow.RecordBatch {
	b, r := array.NewRecordBuilder(memory.DefaultAllocator, pairs), rand.New(rand.NewPCG(5, uint64(key(0))))
	for row := range n {
		b.Field(0).(*array.Int64Builder).Append(key(row))
		b.Field(1).(*array.Int64Builder).Append(r.Int64N(1 << 40))
	}
	return b.NewRecordBatch()
}

func keysFrom(start int64) func(int) int64 { return func(row int) int64 { return start + int64(row) } }

func TestAChangeIsCommittedOnce(t *testing.T) {
	f := newFixture(t, pairs)
	change := f.write(first, f.batch(first, f.rows("[1,1]")))
	_, err := f.table.Commit(f.ctx, f.def, []laketable.Change{change, change}, f.policy)
	require.ErrorIs(t, err, laketable.ErrStale)
	f.commit(change)
	_, err = f.table.Commit(f.ctx, f.def, []laketable.Change{change}, f.policy)
	require.ErrorIs(t, err, laketable.ErrStale)
	change.Base = f.table.Version()
	_, err = f.table.Commit(f.ctx, f.def, []laketable.Change{change}, f.policy)
	require.ErrorIs(t, err, laketable.ErrStale)
}

func TestAGapInAChangelogIsRefused(t *testing.T) {
	f := newFixture(t, pairs, "k")
	batch := f.batch(first, f.rows("[1,1]"), arrowbatch.Insert)
	batch.Offset = 5
	_, err := f.table.Append(f.ctx, f.def, first, sourceOf(batch), laketable.AppendOptions{Index: f.index})
	require.ErrorIs(t, err, laketable.ErrTrimmed)
}

func TestPartitionValuesSurviveTheManifests(t *testing.T) {
	for _, c := range []struct{ column, period, value, want string }{
		{"int8", "", "-3", "-3"}, {"uint32", "", "4294967295", "4294967295"}, {"uint64", "", `"18446744073709551615"`, "<nil>"},
		{"bool", "", "false", "false"}, {"string", "", `""`, ""}, {"large_string", "", `"a/é"`, "a/é"}, {"string", "", "null", "<nil>"},
		{"date", "", `"1969-12-31"`, "-1"}, {"date", "month", `"2025-02-28"`, "661"}, {"date", "day", `"2025-01-01"`, "20089"},
		{"timestamp(ns)", "hour", `"1969-12-31T23:59:59.999999999"`, "-1"}, {"timestamp(s, Asia/Tokyo)", "day", `"1970-01-01T23:00:00Z"`, "0"},
		{"timestamp(ms)", "month", `"1969-12-01T00:00:00"`, "-1"},
	} {
		f := newFixture(t, arrowtest.Schema(`"1st é" `+c.column+", _st___day int8"))
		f.def.PartitionBy = []laketable.PartitionField{{Column: "1st é", Period: c.period}}
		f.append(first, f.rows("["+c.value+",1]"))
		f.storage.URL += "-moved" // which rewrites the manifest that was read
		f.use(f.storage, f.table.Pointer())
		f.commit()
		f.use(f.storage, f.table.Pointer())
		f.append(first, f.rows("["+c.value+",2]")) // which lists that manifest again
		engine := f.engine()
		for _, e := range engine.Files(engine.Current()) {
			require.Equal(t, c.want, fmt.Sprint(e.DataFile().Partition()[1000]), c)
		}
	}
}

func TestNullAndItsTextInOneBucketGetFilesOfTheirOwn(t *testing.T) {
	f := newFixture(t, arrowtest.Schema("p string"))
	f.def.PartitionBy = []laketable.PartitionField{{Column: "p"}}
	rows := f.rows(`[null] [null] ["__HIVE_DEFAULT_PARTITION__"] [null]`)
	f.append(first, rows)
	require.Zero(t, f.maintain(0))
	require.EqualValues(t, 3, f.table.Stats().DataFiles)
	require.Equal(t, arrowtest.Lines(rows), f.lines(first))
}

func TestATrimInsideALargeFileRewritesItOnlyOnceMuchIsGone(t *testing.T) {
	f := newFixture(t, pairs)
	f.append(first, pairRows(60_000, keysFrom(0)))
	size := f.table.Bytes(first)
	require.InDelta(t, 45_000, f.table.OffsetForBytes(first, size/4), 2)
	for start := int64(1000); start <= 10_000; start += 1000 {
		require.Less(t, f.maintain(start), size/50)
		require.Equal(t, start, f.table.Start(first))
	}
	require.LessOrEqual(t, f.table.Stats().DeleteFiles, int64(4))
	require.ElementsMatch(t, []int{50_000, 50_000}, []int{len(f.engineLines()), len(f.lines(first))})
	_, err := f.table.Read(f.def, first, laketable.ReadOptions{From: 9_999, To: 10_001}).Next(f.ctx)
	require.ErrorIs(t, err, laketable.ErrTrimmed)
	f.maintain(50_000)
	require.Less(t, f.table.Stats().Bytes, size/4)
	require.True(t, strings.HasPrefix(f.lines(first)[0], "[50000,"))
}

func TestADeletedRowLeavesItsFileWithinAWeek(t *testing.T) {
	f := newFixture(t, pairs, "k")
	f.append(first, pairRows(100, keysFrom(0)))
	for day := range int64(7) {
		f.append(first, pairRows(1, keysFrom(day)), arrowbatch.Delete)
		f.maintain(0)
		require.Equal(t, day+1, f.table.Stats().DeletedRows)
		f.now = f.now.Add(24 * time.Hour)
	}
	f.maintain(0)
	require.Zero(t, f.table.Stats().DeletedRows)
	require.Len(t, f.engineLines(), 93)
}

func TestCompactionRewritesARowAFewTimes(t *testing.T) {
	f := newFixture(t, pairs)
	f.policy.TargetFileBytes = 1 << 20
	var rewritten int64
	for range 60 {
		f.append(first, pairRows(300, keysFrom(f.table.Offset(first))))
		rewritten += f.maintain(0)
		require.LessOrEqual(t, f.table.Stats().DataFiles, int64(12))
	}
	require.Less(t, rewritten, 6*f.table.Bytes(first))
}

func TestAnIndexOnDiskFindsKeysAfterCompaction(t *testing.T) {
	f := newFixture(t, pairs, "k")
	index, err := laketable.OpenIndex(t.TempDir(), 0)
	require.NoError(t, err)
	defer index.Close()
	f.index = index
	f.append(first, pairRows(100_000, keysFrom(0)))
	for _, start := range []int64{0, 20_000, 10_000, 90_000} {
		f.append(first, pairRows(20_000, keysFrom(start)))
		f.maintain(0)
		require.Equal(t, max(100_000, start+20_000), f.table.Stats().Rows)
		index.Forget(laketable.Storage{Prefix: []string{"other", f.storage.Prefix}[start/10_000%2]})
	}
}

func TestFilesAreDeletedOnlyAfterTheGraceAndOnlyOurs(t *testing.T) {
	f := newFixture(t, pairs)
	f.policy.MaxSnapshots = 1
	foreign := f.storage.Prefix + "/data/00000-0-spark.parquet"
	require.NoError(t, f.storage.Store.Put(f.ctx, foreign, []byte("x")))
	orphan := f.storage.Prefix + "/" + f.write(first, f.batch(first, f.rows("[1,1]"))).Added[0].Name
	f.append(first, f.rows("[1,1]"))
	pending := f.write(first, f.batch(first, f.rows("[2,2]")))

	var sweeper laketable.Sweeper
	for _, wait := range []time.Duration{0, 9 * time.Minute} {
		f.now = f.now.Add(wait)
		deleted, err := sweeper.Sweep(f.ctx, f.table, f.policy)
		require.NoError(t, err)
		require.Zero(t, deleted)
	}
	f.now = f.now.Add(time.Minute)
	deleted, err := sweeper.Sweep(f.ctx, f.table, f.policy)
	require.NoError(t, err)
	require.Equal(t, 1, deleted)
	require.NotContains(t, f.keys(), orphan)

	f.commit(pending)
	require.ElementsMatch(t, []string{"[1,1]", "[2,2]"}, f.engineLines())
	require.NoError(t, laketable.Destroy(f.ctx, f.storage))
	require.Equal(t, []string{foreign}, f.keys())
}

func TestFilesOfARefusedCommitAreDeletedAfterAWeekThoughTheTableIsIdle(t *testing.T) {
	f := newFixture(t, pairs)
	f.append(first, f.rows("[1,1]"))
	refused := f.storage.Prefix + "/data/00000-0-0f8fad5b-d9cb-469f-a165-70867728950e.parquet"
	require.NoError(t, f.storage.Store.Put(f.ctx, refused, []byte("x")))
	info, err := f.storage.Store.Head(f.ctx, refused)
	require.NoError(t, err)

	var sweeper laketable.Sweeper
	for day := range 9 {
		require.Contains(t, f.keys(), refused)
		f.now = info.Modified.Add(time.Duration(day) * 24 * time.Hour)
		_, err := sweeper.Sweep(f.ctx, f.table, f.policy)
		require.NoError(t, err)
	}
	require.NotContains(t, f.keys(), refused)
	require.Equal(t, []string{"[1,1]"}, f.engineLines())
}

func TestVersionsThatARestoreCutOffAreDeletedUnlessTheyAreToBeKept(t *testing.T) {
	f := newFixture(t, pairs, "k")
	f.append(first, f.rows("[1,1] [2,1]"))
	restored, before := f.table.Pointer(), f.keys()
	for range 3 {
		f.append(first, f.rows("[1,2]"))
	}
	cutOff := slices.DeleteFunc(f.keys(), func(key string) bool { return slices.Contains(before, key) })
	f.use(f.storage, restored)
	f.policy.MaxSnapshots = 1
	for range 6 {
		f.append(first, f.rows("[1,3]"))
	}
	f.keepCutOff = true
	f.sweep()
	require.Subset(t, f.keys(), cutOff)
	f.keepCutOff = false
	f.sweep()
	for _, key := range cutOff {
		require.NotContains(t, f.keys(), key)
	}
	require.ElementsMatch(t, []string{"[1,3]", "[2,1]"}, f.engineLines())
}

func TestTheFirstCommitAfterARestoreKeepsItsFilesAndThoseOfRowsThatItLacks(t *testing.T) {
	f := newFixture(t, pairs)
	f.policy.SnapshotRetention = 24 * time.Hour
	f.append(first, f.rows("[1,1]"))
	restored := f.table.Pointer()
	f.append(first, f.rows("[2,2]"))
	ahead := f.write(first, f.batch(first, f.rows("[3,3]")))
	f.commit(ahead)
	f.use(f.storage, restored)
	f.append(first, f.rows("[2,2]"))
	f.sweep()
	require.ElementsMatch(t, []string{"[1,1]", "[2,2]"}, f.engineLines())
	f.now = f.now.Add(48 * time.Hour)
	f.commit()
	f.sweep()
	require.Contains(t, f.keys(), f.storage.Prefix+"/"+ahead.Added[0].Name)
}

func TestATableFollowsItsStoreToAnotherPlace(t *testing.T) {
	f := newFixture(t, pairs, "k")
	f.append(first, f.rows("[1,1] [2,1] [3,1]"))
	f.append(first, f.rows("[1,2]"))
	f.use(laketable.Storage{Store: f.storage.Store, Prefix: f.storage.Prefix, URL: "file:///elsewhere/t"}, f.table.Pointer())
	f.append(first, f.rows("[2,2]"))
	f.sweep()
	require.NotContains(t, string(f.table.Metadata()), "s3:")
	require.ElementsMatch(t, []string{"[1,2]", "[2,2]", "[3,1]"}, f.engineLines())
}

func TestANewerFormatIsRefused(t *testing.T) {
	f := newFixture(t, pairs)
	f.commit()
	newer := bytes.Replace(f.table.Metadata(), []byte(`"tidemark.format":"1"`), []byte(`"tidemark.format":"2"`), 1)
	const pointer = "metadata/00000002-0123456789abcdef.metadata.json"
	require.NoError(t, f.storage.Store.Put(f.ctx, f.storage.Prefix+"/"+pointer, newer))
	_, err := laketable.Load(f.ctx, f.storage, pointer)
	require.ErrorContains(t, err, "format 2, this build reads 1")
}

func TestACorruptFileIsAnErrorThatNamesIt(t *testing.T) {
	f := newFixture(t, pairs)
	change := f.write(first, f.batch(first, pairRows(200, keysFrom(0))))
	f.commit(change)
	want, key := f.lines(first), f.storage.Prefix+"/"+change.Added[0].Name
	data, err := f.storage.Store.Get(f.ctx, key)
	require.NoError(t, err)
	failures := 0
	for at := 0; at < len(data); at += 7 {
		corrupt := bytes.Clone(data)
		corrupt[at] ^= 0x10
		require.NoError(t, f.storage.Store.Put(f.ctx, key, corrupt))
		rows, err := f.table.Read(f.def, first, laketable.ReadOptions{To: 200, Columns: f.newest()}).Next(f.ctx)
		if err != nil {
			require.ErrorContains(t, err, key)
			failures++
		} else {
			require.Equal(t, want, arrowtest.Lines(rows.Batch), at)
		}
	}
	require.Greater(t, failures, len(data)/7/2)
}
