package mirrorfetch

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/mirrorapi"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

// mirroredLog opens an empty mirrored log in memory.
func mirroredLog(t *testing.T, policy string) *partition.Log { return heldLog(t, policy, nil) }

func heldLog(t *testing.T, policy string, holds partition.Holds) *partition.Log {
	env := kafkalog.NewEnv(kafkalog.EnvOptions{FS: memfs.New()})
	flusher := partition.NewFlusher(partition.FlusherOptions{})
	maintainer := partition.NewMaintainer(partition.MaintainerOptions{})
	config, err := topicconfig.Parse(map[string]string{"cleanup.policy": policy, "retention.ms": "-1"})
	require.NoError(t, err)
	log, err := partition.Open(partition.Options{
		Env: env, Flusher: flusher, Maintainer: maintainer, Dir: "/log", Topic: "orders", Config: config,
		RecoveryPoint: -1, HighWatermark: -1, LogStart: -1, Holds: holds,
		Mirror: func() partition.Mirror { return partition.Mirror{Name: "m", State: partition.Mirroring} },
	})
	require.NoError(t, err)
	t.Cleanup(func() {
		require.NoError(t, log.Close())
		flusher.Close()
		maintainer.Close()
		require.NoError(t, env.Close())
	})
	return log
}

// testCursor drives a cursor as a fetcher does.
type testCursor struct {
	t      *testing.T
	cursor *cursor
}

func newCursor(t *testing.T, log *partition.Log) testCursor {
	s := &status{keys: keyCheck{store: func(context.Context, bool) error { return nil }}}
	return testCursor{t, &cursor{route: route{partition: Partition{Log: log}}, log: log, source: sourceWith(), status: s, keys: &s.keys}}
}

// afterCopying returns a new cursor, as after a restart, on a log that has the batches.
func afterCopying(t *testing.T, policy string, batches ...batch.Batch) testCursor {
	log := mirroredLog(t, policy)
	require.NoError(t, newCursor(t, log).answer(0, batches[len(batches)-1].NextOffset(), batches...))
	return newCursor(t, log)
}

func (c testCursor) next() int64 {
	offset, err := c.cursor.offset(c.t.Context())
	require.NoError(c.t, err)
	return offset
}

// answer applies the answer of a source that has the offsets from start up to end.
func (c testCursor) answer(start, end int64, batches ...batch.Batch) error {
	return c.answerOn(1, start, end, batches...)
}

// answerOn is answer after so many connections to the source.
func (c testCursor) answerOn(connections uint64, start, end int64, batches ...batch.Batch) error {
	c.next()
	p := &kmsg.FetchResponseTopicPartition{LogStartOffset: start, HighWatermark: end, RecordBatches: slices.Concat(batches...)}
	err := c.cursor.apply(c.t.Context(), p, exchange{sent: time.Now(), connections: connections, isComplete: len(batches) == 0})
	if c.cursor.pending != nil {
		require.NoError(c.t, c.cursor.pending.Wait(c.t.Context()))
	}
	return err
}

func (c testCursor) report() mirrorapi.Partition {
	p := mirrorapi.Partition{State: mirrorapi.Starting, End: c.cursor.log.Offsets().LogEnd}
	c.cursor.status.report(&p)
	return p
}

func requireDiverged(t *testing.T, err error, reason string) {
	t.Helper()
	require.True(t, errors.As(err, new(divergence)), "%v", err)
	require.ErrorContains(t, err, reason)
}

func TestACursorStoresBatchesAtTheirOffsetsAndReportsTheLag(t *testing.T) {
	c := newCursor(t, mirroredLog(t, "compact"))
	require.Zero(t, c.next())
	require.NoError(t, c.answer(0, 20, build(t, 0, "ab"), build(t, 7, "cd")))
	require.EqualValues(t, 9, c.next())
	require.Equal(t, mirrorapi.Mirroring, c.report().State)
	require.EqualValues(t, 11, c.report().Lag)
}

func TestACursorComparesTheLastBatchBeforeItAppends(t *testing.T) {
	c := afterCopying(t, "delete", build(t, 0, "abc"))
	require.EqualValues(t, 2, c.next())
	require.NoError(t, c.answer(0, 5))
	require.Equal(t, mirrorapi.Starting, c.report().State, "an empty answer confirms nothing")

	requireDiverged(t, c.answer(0, 5, build(t, 0, "abx"), build(t, 3, "de")), "other records at offset 2")
	require.EqualValues(t, 3, c.report().End)

	require.NoError(t, c.answer(0, 5, build(t, 0, "abc"), build(t, 3, "de")))
	require.EqualValues(t, 5, c.next())
	require.Equal(t, mirrorapi.Mirroring, c.report().State)
}

func TestACursorAcceptsThatCompactionRemovedTheLastBatch(t *testing.T) {
	c := afterCopying(t, "compact", build(t, 0, "abc"))
	require.NoError(t, c.answer(0, 2))
	require.Equal(t, mirrorapi.Starting, c.report().State, "the source ends before the copy")
	require.NoError(t, c.answer(0, 3))
	require.Equal(t, mirrorapi.Mirroring, c.report().State)
	require.EqualValues(t, 3, c.next())
}

func TestAnEmptyLogBeginsWhereTheSourceDoesAndFollowsItsStart(t *testing.T) {
	c := newCursor(t, mirroredLog(t, "delete"))
	c.next()
	require.NoError(t, c.cursor.outOfRange(12, 20))
	require.EqualValues(t, 12, c.next())
	require.NoError(t, c.answer(12, 20, build(t, 10, "abcd")))
	require.EqualValues(t, 12, c.cursor.log.Offsets().LogStart)
	require.EqualValues(t, 14, c.next())

	require.NoError(t, c.answer(13, 20))
	require.EqualValues(t, 13, c.cursor.log.Offsets().LogStart)
}

func TestHeldRecordsStayAfterTheSourceHasDeletedThem(t *testing.T) {
	var unread atomic.Int64
	c := newCursor(t, heldLog(t, "delete", func([16]byte, int32) kafkalog.Hold { return kafkalog.Hold{From: unread.Load(), Bytes: math.MaxInt64} }))
	require.NoError(t, c.answer(0, 4, build(t, 0, "abcd")))
	for _, from := range []int64{0, 2, 4} {
		unread.Store(from)
		require.NoError(t, c.answer(3, 4))
		require.Equal(t, min(from, 3), c.cursor.log.Offsets().LogStart)
	}
}

func TestARefusedOffsetPausesThePartitionOnlyIfRecordsAreMissingOnASide(t *testing.T) {
	c := afterCopying(t, "delete", build(t, 0, "abc"))
	c.next()
	requireDiverged(t, c.cursor.outOfRange(5, 9), "deleted offsets 3 to 4")
	requireDiverged(t, c.cursor.outOfRange(0, 2), "ends at offset 2")
	require.Equal(t, kerr.OffsetOutOfRange, c.cursor.outOfRange(0, 9))
	require.EqualValues(t, 2, c.next())

	require.NoError(t, c.cursor.outOfRange(3, 9))
	require.EqualValues(t, 3, c.next())
}

func TestACorruptBatchIsNotStored(t *testing.T) {
	c := newCursor(t, mirroredLog(t, "delete"))
	damaged := build(t, 2, "cd")
	damaged[len(damaged)-1]++
	require.ErrorContains(t, c.answer(0, 4, build(t, 0, "ab"), damaged), "corrupt batch")
	require.Zero(t, c.report().End)
}

func TestAFirstCopyGoesOnWhereTheSourceNowBegins(t *testing.T) {
	c := afterCopying(t, "delete", transactional(t, 0, 1, "a=1"))
	c.cursor.route.partition.FirstEnd = 7
	c.next()
	require.NoError(t, c.cursor.outOfRange(5, 9))
	require.EqualValues(t, 5, c.next())
	require.NoError(t, c.answer(5, 9, build(t, 5, "fg")))
	at := c.cursor.log.Offsets()
	require.Equal(t, []int64{5, 7, 7}, []int64{at.LogStart, at.LastStable, at.LogEnd})

	requireDiverged(t, c.cursor.outOfRange(8, 9), "deleted offsets 7 to 7")
}

func holdFrom(offset int64) *kafkalog.Hold { return &kafkalog.Hold{From: offset, Bytes: math.MaxInt64} }

// firstCopy returns a cursor that has copied some batches of a source that ends at 9, and the hold on its log.
func firstCopy(t *testing.T, batches ...batch.Batch) (testCursor, *atomic.Pointer[kafkalog.Hold]) {
	var hold atomic.Pointer[kafkalog.Hold]
	hold.Store(&kafkalog.Hold{})
	c := newCursor(t, heldLog(t, "delete", func([16]byte, int32) kafkalog.Hold { return *hold.Load() }))
	c.cursor.route.partition.FirstEnd = 9
	require.NoError(t, c.answer(0, 9, batches...))
	return c, &hold
}

func TestAnOvertakenFirstCopyWaitsUntilItsRecordsAreNoLongerHeld(t *testing.T) {
	c, hold := firstCopy(t, build(t, 0, "abc"))
	hold.Store(holdFrom(2))
	err := c.cursor.outOfRange(5, 9)
	require.ErrorContains(t, err, "an ingestion")
	require.NotErrorAs(t, err, new(divergence))

	hold.Store(holdFrom(3))
	require.NoError(t, c.cursor.outOfRange(5, 9))
	require.NoError(t, c.answer(5, 9, build(t, 5, "fg")))
	require.EqualValues(t, 5, c.cursor.log.Offsets().LogStart)
}

func TestAnOvertakenFirstCopyNamesTheTransactionThatStopsAnIngestion(t *testing.T) {
	c, hold := firstCopy(t, build(t, 0, "a"), transactional(t, 1, 1, "b=1"), build(t, 2, "c"))
	hold.Store(holdFrom(1))
	require.ErrorContains(t, c.cursor.outOfRange(5, 9), "open transaction at offset 1")
}

func TestAHoldDoesNotStopAFirstCopyThatHasNoRecords(t *testing.T) {
	c, hold := firstCopy(t)
	hold.Store(holdFrom(0))
	for _, start := range []int64{2, 5} {
		require.NoError(t, c.cursor.outOfRange(start, 9))
		require.NoError(t, c.answer(start, 9))
		require.Equal(t, start, c.cursor.log.Offsets().LogStart)
	}
}

func TestACursorComparesTheLogsAgainAfterANewConnection(t *testing.T) {
	c := newCursor(t, mirroredLog(t, "delete"))
	require.NoError(t, c.answerOn(1, 0, 3, build(t, 0, "abc")))
	require.NoError(t, c.answerOn(2, 0, 5, build(t, 3, "yz")), "the source was restored between two fetches")
	require.EqualValues(t, 3, c.report().End)
	require.EqualValues(t, 2, c.next())
	requireDiverged(t, c.answerOn(2, 0, 5, build(t, 0, "awx"), build(t, 3, "yz")), "other records at offset 2")
}
