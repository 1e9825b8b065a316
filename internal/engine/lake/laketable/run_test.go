package laketable_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketable"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
)

// newRun is [newScattered] with a run of four files, whose keys it returns. The store has no other data file.
func newRun(t *testing.T, rows int64) (f *fixture, keys []string) {
	f, replaced := newScattered(t, rows)
	f.policy.TargetFileBytes = 1 << 20
	f.policy.SortedFileBytes = 16*rows/4 + 50 // which is reached within a key
	f.def.BloomFilter = []string{"k"}
	f.maintain(0)
	require.NoError(t, f.storage.Store.Delete(f.ctx, f.storage.Prefix+"/"+replaced.Name))
	files, complete := f.table.LogFiles(first, 0)
	require.True(t, complete)
	require.Len(t, files, 4)
	for _, file := range files {
		keys = append(keys, f.storage.Prefix+"/"+file.Name)
	}
	return f, keys
}

func (f *fixture) matching(condition string) laketable.ReadOptions {
	predicate, err := filter.Compile(condition, pairs, f.now)
	require.NoError(f, err)
	return laketable.ReadOptions{To: f.table.Offset(first), Columns: f.newest(), Times: true, Filter: predicate}
}

func TestALookupOpensOneFileOfARun(t *testing.T) {
	f, _ := newRun(t, 8000)
	require.Equal(t, 4, f.engine().RequireSorted())
	for _, key := range []int{0, 249, 250, 251, 252, 501, 502, 999} {
		all, counters := f.read(first, f.matching(fmt.Sprint("k = ", key)))
		require.EqualValues(t, 1, counters.Files-counters.FilesSkipped)
		require.Len(t, requireScattered(t, all[0]), 8)
	}
}

func TestAKeyThatFillsSeveralFilesIsSplit(t *testing.T) {
	f := newFixture(t, pairs)
	f.append(first, pairRows(20_000, func(int) int64 { return 7 }))
	want := f.lines(first)
	f.def.SortBy = []string{"k"}
	f.policy.SortedFileBytes = 32 << 10
	f.maintain(0)
	require.Greater(t, f.engine().RequireSorted(), 1)
	require.Equal(t, want, f.lines(first))
}

func TestAFewOffsetsOfARunAreReadWithoutItsOtherRowGroups(t *testing.T) {
	const rows = 100_000
	f := newFixture(t, pairs)
	f.def.SortBy = []string{"k"}
	written := pairRows(rows, func(row int) int64 { return scatteredKey(int64(row)) })
	f.append(first, written)
	_, whole := f.read(first, laketable.ReadOptions{To: rows, Columns: f.newest(), Times: true})
	for _, offsets := range []laketable.Range{{To: 1}, {From: 50_321, To: 50_322}, {From: 995, To: 1005}, {From: rows - 300, To: rows}} {
		all, counters := f.read(first, laketable.ReadOptions{From: offsets.From, To: offsets.To, Columns: f.newest(), Times: true})
		require.Equal(t, arrowtest.Lines(written.NewSlice(offsets.From, offsets.To)), arrowtest.Lines(all[0].Batch))
		if offsets.Rows() == 1 {
			require.Less(t, counters.BytesRead, whole.BytesRead*2/3)
		}
	}
}

func TestACountSortsNothing(t *testing.T) {
	f, _ := newRun(t, 8000)
	space := f.sortIn(1)
	options := f.matching("k >= 100")
	options.From = 1000
	options.Count = true
	r := f.table.Read(f.def, first, options)
	defer r.Close()
	rows, err := r.Next(f.ctx)
	require.NoError(t, err)
	require.Equal(t, laketable.Rows{Offset: 1000, Next: 8000, Counted: 6300}, rows)
	require.NoDirExists(t, space.Dir)
}

func TestATrimThatFailsMarksNoFileOfARun(t *testing.T) {
	f, _ := newRun(t, 2000)
	want := f.lines(first)[100:]
	storage := f.storage
	faults := faultstore.New(storage.Store, nil)
	storage.Store = faults
	f.use(storage, f.table.Pointer())
	for call := 1; f.table.Start(first) == 0; call++ {
		faults.SetInjector(faultstore.FailNth(call, objstore.ErrTransient))
		change, err := f.table.NewMaintenance(f.def, f.policy).Bucket(f.ctx, first, 100, laketable.TrimOnly)
		faults.SetInjector(nil)
		require.Equal(t, err != nil, change.Empty())
		f.commit(change)
	}
	require.Equal(t, want, f.lines(first))
	require.Equal(t, slices.Sorted(slices.Values(want)), slices.Sorted(slices.Values(f.engineLines())))
}

func TestASalvageListsARunOnlyWithAllItsFilesAndElseKeepsTheOthers(t *testing.T) {
	const rows = 2000
	f, keys := newRun(t, rows)
	want := f.lines(first)
	examine := func() (*laketable.Survey, *laketable.Salvage) {
		survey, err := laketable.Examine(f.ctx, f.storage, f.table.Pointer(), f.def, laketable.ExamineOptions{})
		require.NoError(t, err)
		salvage, err := survey.Salvage(f.ctx, first, laketable.Range{To: rows})
		require.NoError(t, err)
		return survey, salvage
	}
	for _, key := range keys {
		data, err := f.storage.Store.Get(f.ctx, key)
		require.NoError(t, err)
		require.NoError(t, f.storage.Store.Delete(f.ctx, key))
		_, salvage := examine()
		require.Equal(t, []laketable.Range{{To: rows}}, salvage.Gaps)
		quarantined, err := salvage.Quarantine(f.ctx)
		require.NoError(t, err)
		require.Len(t, quarantined, 3)
		require.NoError(t, f.storage.Store.Put(f.ctx, key, data))
	}

	require.NoError(t, f.storage.Store.Delete(f.ctx, f.storage.Prefix+"/"+f.table.Pointer()))
	survey, salvage := examine()
	change, err := salvage.Write(f.ctx, rows)
	require.NoError(t, err)
	require.Len(t, change.Added, 4)
	f.table, err = survey.Emptied(f.ctx)
	require.NoError(t, err)
	f.commit(change)
	require.Equal(t, want, f.lines(first))
}
