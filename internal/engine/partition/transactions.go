package partition

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/kafkalog"
)

// ErrCoordinatorFenced says that a newer transaction coordinator has written a marker for the producer.
var ErrCoordinatorFenced = kafkalog.ErrCoordinatorFenced

// Guard ties the first append of a transaction to a check with its coordinator. Zero is none.
type Guard = kafkalog.VerificationGuard

// guardExpiration outlasts the retries of a batch under the default delivery.timeout.ms of clients.
const guardExpiration = 15 * time.Minute

// StartVerification returns the guard for [AppendOptions.Guard], or zero if the coordinator need not be asked about the
// batch. epochBump says that the producer uses transaction version 2. It never waits. Errors: [ErrInvalidProducerEpoch].
func (l *Log) StartVerification(h batch.Header, epochBump bool) (Guard, error) {
	if err := l.mirror().refusal(); err != nil {
		return 0, err
	}
	return l.backend.StartVerification(h, epochBump, guardExpiration)
}

func (l *diskLog) StartVerification(h batch.Header, epochBump bool, expiration time.Duration) (Guard, error) {
	if l.files() == nil {
		return 0, nil
	}
	return l.files().MaybeStartTransactionVerification(h, epochBump, l.front.now(), expiration)
}

// Marker is the decision on a transaction.
type Marker struct {
	ProducerID       int64
	ProducerEpoch    int16
	CoordinatorEpoch int32
	Commit           bool
	EpochBumped      bool // ProducerEpoch is above that of the transaction's records (transaction version 2)

	// OpenedBelow, if positive, refuses the marker with [ErrInvalidTxnState] if the producer has an open transaction that began at or
	// above this offset.
	OpenedBelow int64
}

// AppendMarker ends a transaction while this node leads it in leaderEpoch. It is accepted when the disk
// is low, because consumers wait for it. Otherwise it is like [Log.Append], and may also fail with [ErrCoordinatorFenced].
func (l *Log) AppendMarker(ctx context.Context, m Marker, leaderEpoch int32) (*Append, error) {
	if l.mirror().readOnly() { // the transaction has no records here, and a marker would take an offset of the source
		return &Append{BaseOffset: -1, LastOffset: -1, AppendTime: -1}, nil
	}
	if l.OnDisk() {
		l.disk.store.LastStable(l.disk.hw.Load()) // releases completed transactions even if nobody reads
	} else if err := l.ended(); err != nil {
		return nil, err
	}
	b := batch.EndMarker(batch.EndMarkerOptions{
		ProducerID: m.ProducerID, ProducerEpoch: m.ProducerEpoch, Commit: m.Commit, CoordinatorEpoch: m.CoordinatorEpoch,
		Timestamp: l.now().UnixMilli(),
	})
	return l.backend.Append(ctx, b, AppendOptions{Acks: -1, Coordinator: true, LeaderEpoch: leaderEpoch, marker: m})
}

// LeadsIn reports whether the log is open and this node leads it in the given epoch. It never waits.
func (l *Log) LeadsIn(epoch int32) bool { return l.Leads() && l.epoch.Load() == epoch }

// storeOptions translates the options of an append. The appending lock is held.
func (l *diskLog) storeOptions(o AppendOptions) (kafkalog.AppendOptions, error) {
	options := kafkalog.AppendOptions{LeaderEpoch: l.front.epoch.Load(), Verify: o.Verify, Guard: o.Guard, EpochBumped: o.EpochBumped()}
	options.Queue = l.front.settings.Load().queues()
	if o.Coordinator {
		options.Origin = kafkalog.Coordinator
		if o.LeaderEpoch != options.LeaderEpoch {
			return options, ErrNotLeader
		}
	}
	if m := o.marker; m.OpenedBelow > 0 && l.files() != nil {
		if first, _ := l.files().PendingTransactionStart(m.ProducerID); first >= m.OpenedBelow {
			return options, fmt.Errorf("%w: the marker may be older than the transaction at offset %d", ErrInvalidTxnState, first)
		}
	}
	return options, cmp.Or(l.front.refusal(), l.front.mirror().refusal(), l.front.moveRefusal(), l.replica.admit(o.Acks))
}
