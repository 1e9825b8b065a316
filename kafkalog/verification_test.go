package kafkalog_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

// verifiedLog is a log that producer 7 writes transactions to.
type verifiedLog struct {
	*kafkalog.Log
	t   *testing.T
	now time.Time
}

func newVerifiedLog(t *testing.T) *verifiedLog {
	env := kafkalog.NewEnv(kafkalog.EnvOptions{FS: memfs.New()})
	l, err := kafkalog.Open(env, "t-0", kafkalog.Options{})
	require.NoError(t, err)
	t.Cleanup(func() {
		require.NoError(t, l.Close())
		require.NoError(t, env.Close())
	})
	return &verifiedLog{l, t, time.Unix(1e9, 0)}
}

func (l *verifiedLog) batch(epoch int16, sequence int32) batch.Batch {
	b := batch.NewBuilder(batch.BuilderOptions{HasProducer: true, ProducerID: 7, ProducerEpoch: epoch, BaseSequence: sequence, Transactional: true})
	b.Add(1, nil, []byte("v"))
	built, err := b.Build()
	require.NoError(l.t, err)
	return built
}

func (l *verifiedLog) start(epoch int16, sequence int32, bump bool) kafkalog.VerificationGuard {
	guard, err := l.MaybeStartTransactionVerification(l.batch(epoch, sequence).Header(), bump, l.now, time.Minute)
	require.NoError(l.t, err)
	return guard
}

func (l *verifiedLog) write(epoch int16, sequence int32, guard kafkalog.VerificationGuard) error {
	_, err := l.Append(l.batch(epoch, sequence), kafkalog.AppendOptions{Verify: true, Guard: guard})
	return err
}

func (l *verifiedLog) mark(epoch int16, bumped bool) error {
	marker := batch.EndMarker(batch.EndMarkerOptions{ProducerID: 7, ProducerEpoch: epoch, CoordinatorEpoch: 3})
	_, err := l.Append(marker, kafkalog.AppendOptions{Origin: kafkalog.Coordinator, EpochBumped: bumped})
	return err
}

func TestOnlyTheFirstBatchOfATransactionNeedsAGuard(t *testing.T) {
	l := newVerifiedLog(t)
	require.ErrorIs(t, l.write(0, 0, kafkalog.NoGuard), kafkalog.ErrInvalidTransactionState)
	require.NoError(t, l.write(0, 0, l.start(0, 0, false)))
	require.Equal(t, kafkalog.NoGuard, l.start(0, 1, false))
	require.NoError(t, l.write(0, 1, kafkalog.NoGuard))
	require.True(t, l.HasOngoingTransaction(7, 0))
	require.False(t, l.HasOngoingTransaction(7, 1))
	first, open := l.PendingTransactionStart(7)
	require.Equal(t, []any{int64(0), true}, []any{first, open})

	require.NoError(t, l.mark(0, false))
	epoch, coordinatorEpoch, open := l.TransactionMarkerState(7)
	require.Equal(t, []any{int16(0), int32(3), false}, []any{epoch, coordinatorEpoch, open})
	l.ReleaseReplicatedTransactions(2)
	require.EqualValues(t, 0, l.FirstUnstable(), "the marker is not below the high watermark")
	l.ReleaseReplicatedTransactions(3)
	require.EqualValues(t, 3, l.FirstUnstable())
}

func TestAMarkerVoidsTheGuardOfALateBatch(t *testing.T) {
	l := newVerifiedLog(t)
	late := l.start(0, 0, false)
	require.NoError(t, l.mark(0, false))
	require.NotEqual(t, late, l.start(0, 0, false))
	require.ErrorIs(t, l.write(0, 0, late), kafkalog.ErrInvalidTransactionState)
}

func TestTheMarkerOfThePreviousTransactionKeepsTheNextGuard(t *testing.T) {
	l := newVerifiedLog(t)
	require.NoError(t, l.write(0, 0, l.start(0, 0, true)))
	next := l.start(1, 0, true)
	require.ErrorIs(t, l.mark(0, true), kafkalog.ErrInvalidProducerEpoch, "the epoch was not bumped")
	require.NoError(t, l.mark(1, true))
	require.NoError(t, l.mark(1, true), "a retry")
	require.NoError(t, l.write(1, 0, next))
	require.ErrorIs(t, l.mark(1, true), kafkalog.ErrInvalidProducerEpoch, "a late retry must not end the next transaction")
	_, err := l.MaybeStartTransactionVerification(l.batch(0, 1).Header(), true, l.now, time.Minute)
	require.ErrorIs(t, err, kafkalog.ErrInvalidProducerEpoch)
}

func TestABatchCannotOvertakeOneWhoseVerificationFailed(t *testing.T) {
	l := newVerifiedLog(t)
	first := l.start(0, 0, false)
	require.ErrorIs(t, l.write(0, 1, l.start(0, 1, false)), kafkalog.ErrOutOfOrderSequence)
	l.now = l.now.Add(time.Minute)
	require.NotEqual(t, first, l.start(0, 1, false), "expired")
	require.ErrorIs(t, l.write(1, 1, l.start(1, 1, true)), kafkalog.ErrOutOfOrderSequence, "version 2 starts at sequence 0")
}
