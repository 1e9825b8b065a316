package laketable_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketable"
	"github.com/tidemark-io/tidemark/internal/engine/lake/laketest"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
)

// historyFixture is a table of one key, whose value is the time of its last write in seconds.
type historyFixture struct {
	*fixture
	sweeper laketable.Sweeper
}

func newHistoryFixture(t *testing.T, history time.Duration) *historyFixture {
	f := &historyFixture{fixture: newFixture(t, pairs, "k")}
	f.def.History = history
	f.now = f.now.Truncate(time.Hour)
	return f
}

func (f *historyFixture) row() string { return fmt.Sprintf("[1,%d]", f.now.Unix()) }

// pass runs a round after each step of time, which writes a row or not.
func (f *historyFixture) pass(total, step time.Duration, writes bool) {
	for ; total > 0; total -= step {
		f.now = f.now.Add(step)
		if writes {
			f.append(first, f.rows(f.row()))
		} else {
			f.commit()
		}
		_, err := f.sweeper.Sweep(f.ctx, f.table, f.policy)
		require.NoError(f, err)
	}
}

// asOf returns the rows that an engine reads as of a time, or "" if no snapshot is that old.
func (f *historyFixture) asOf(at time.Time) string {
	engine := f.engine()
	for _, s := range slices.Backward(engine.Snapshots) {
		if s.TimestampMs <= at.UnixMilli() {
			return strings.Join(engine.Lines(s), " ")
		}
	}
	return ""
}

func (f *historyFixture) dataFiles() int {
	return len(slices.DeleteFunc(f.keys(), func(key string) bool { return !strings.HasSuffix(key, ".parquet") }))
}

func TestHistoryHasTheTableAsOfEachHourAndThenExpires(t *testing.T) {
	const step = 20 * time.Minute
	f := newHistoryFixture(t, 6*time.Hour)
	f.pass(10*time.Hour, step, true)
	for age := range 7 {
		hour := f.now.Add(-time.Duration(age) * time.Hour)
		require.Equal(t, fmt.Sprintf("[1,%d]", hour.Add(-step).Unix()), f.asOf(hour.Add(-time.Millisecond)), age)
	}
	require.Empty(t, f.asOf(f.now.Add(-7*time.Hour)))
	require.LessOrEqual(t, len(f.engine().Snapshots), 7+3)
	require.LessOrEqual(t, f.dataFiles(), 7+3+3, "the files of thinned snapshots are deleted")

	f.pass(7*time.Hour, step, false)
	require.Len(t, f.engine().Snapshots, 1)
	require.Equal(t, 1, f.dataFiles())
}

func TestSweepsDoNotReadTheManifestsOfHistoryAgain(t *testing.T) {
	f := newHistoryFixture(t, 48*time.Hour)
	store := faultstore.New(f.storage.Store, nil)
	f.storage.Store = store
	f.use(f.storage, "")
	f.pass(20*time.Hour, time.Hour, true)
	before := store.Count(objstore.OpGet)
	f.pass(time.Hour, time.Hour, true)
	require.LessOrEqual(t, int(store.Count(objstore.OpGet)-before), 4)
}

func TestFrequentSnapshotsAreThinnedButTheirFilesStayForTheRetention(t *testing.T) {
	f := newHistoryFixture(t, 0)
	f.policy.Grace = time.Minute
	f.pass(30*time.Second, time.Second, true)
	reading, want := f.engine(), f.row()
	f.pass(3*time.Minute, time.Second, true)
	kept := f.engine().Snapshots
	require.LessOrEqual(t, len(kept), 128+3)
	require.False(t, slices.ContainsFunc(kept, func(s laketest.Snapshot) bool { return s.ID == reading.Current().ID }))
	require.Equal(t, fmt.Sprintf("[1,%d]", f.now.Unix()-151), f.asOf(f.now.Add(-150*time.Second-time.Millisecond)), "the last of a minute")

	f.pass(55*time.Minute, 5*time.Minute, false)
	require.Equal(t, []string{want}, reading.Lines(reading.Current()))
	f.pass(15*time.Minute, 5*time.Minute, false)
	require.Equal(t, 1, f.dataFiles())
}

func TestALongRetentionIsNotCutShortByManySnapshots(t *testing.T) {
	f := newHistoryFixture(t, 0)
	f.policy.SnapshotRetention = 168 * time.Hour
	began := f.now
	f.pass(140*time.Hour, time.Hour, true)
	require.Equal(t, fmt.Sprintf("[1,%d]", began.Add(2*time.Hour).Unix()), f.asOf(began.Add(2*time.Hour)))
}

func TestTheMetadataFileFollowsWhatIsRetainedAndNotTheAge(t *testing.T) {
	const retainedDays = 10
	f := newFixture(t, pairs)
	f.def.PartitionBy = []laketable.PartitionField{{Column: "k"}}
	f.def.History = 3 * 24 * time.Hour
	day := int64(100)
	sizeAfter := func(days int) int {
		for range days {
			day++
			f.now = f.now.Add(24 * time.Hour)
			f.append(laketable.Bucket{Partition: day}, f.rows(fmt.Sprintf("[%d,1]", day)))
			drops, err := f.maintenance(laketable.Compact, func(b laketable.Bucket) (int64, bool) { return 0, b.Partition > day-retainedDays })
			require.NoError(t, err)
			f.commit(drops...)
		}
		_, text, err := laketable.ReadMetadata(f.ctx, f.storage, f.table.Pointer())
		require.NoError(t, err)
		return len(text)
	}
	early := sizeAfter(2 * retainedDays)
	require.InEpsilon(t, early, sizeAfter(10*retainedDays), 0.02)
}
