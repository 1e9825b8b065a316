package objecttopic

import (
	"context"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
)

// retain is one round of retention for one log.
func (b *tabletBackend) retain(ctx context.Context) error {
	offset, err := b.retentionOffset(ctx)
	if err != nil {
		return err
	}
	return b.retainFrom(ctx, offset)
}

func (f *fixture) startAfter(d time.Duration) int64 {
	f.storage.Clock.Add(d.Milliseconds())
	require.NoError(f.t, f.retain(f.t.Context()))
	return f.log.Offsets().LogStart
}

// appendDated appends one batch for each distance of a timestamp from now.
func (f *fixture) appendDated(distances ...time.Duration) {
	for _, d := range distances {
		_, err := f.append(batch.BuilderOptions{}, batch.Record{Timestamp: f.storage.Clock.Add(1) + d.Milliseconds()})
		require.NoError(f.t, err)
	}
}

func TestARecordExpiresWhenBothItsCommitAndItsTimestampAreOld(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.set("retention.ms", "600000")
	f.appendDated(-24*time.Hour, 0, 30*time.Minute, 0)
	require.EqualValues(t, 0, f.startAfter(9*time.Minute))
	require.EqualValues(t, 2, f.startAfter(2*time.Minute))
	require.EqualValues(t, 2, f.startAfter(28*time.Minute))
	require.EqualValues(t, 4, f.startAfter(2*time.Minute))
}

func TestRetentionGoesOnOnceARecordFromTheFarFutureIsDeleted(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.set("retention.ms", "600000")
	f.set("message.timestamp.after.max.ms", "9223372036854775807")
	f.appendDated(0, 100_000*time.Hour, 0, 0, 2*time.Hour, 0)
	require.EqualValues(t, 1, f.startAfter(time.Hour))
	_, err := f.log.DeleteRecords(2)
	require.NoError(t, err)
	require.EqualValues(t, 4, f.startAfter(0))
	require.EqualValues(t, 6, f.startAfter(2*time.Hour))
}

func TestAMirroredBackfillIsKeptForTheRetentionAfterItsCopy(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.set("retention.ms", "600000")
	old := buildBatch(t, batch.BuilderOptions{}, batch.Record{Timestamp: 1})
	copied, err := f.AppendMirrored(t.Context(), []batch.Batch{old})
	require.NoError(t, err)
	<-copied.Done()
	require.EqualValues(t, 0, f.startAfter(9*time.Minute))
	require.EqualValues(t, 1, f.startAfter(2*time.Minute))
}

func TestRetentionBySizeKeepsBatchesOfOneCommitTimeTogether(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	for range 2 {
		f.storage.Clock.Add(1)
		for range 4 {
			_, err := f.append(batch.BuilderOptions{}, batch.Record{Timestamp: 1})
			require.NoError(t, err)
		}
	}
	f.set("retention.bytes", strconv.FormatInt(f.Size()/4, 10))
	require.EqualValues(t, 4, f.startAfter(0))
}
