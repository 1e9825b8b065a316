package partition

import (
	"context"
	"time"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/kafkalog"
)

// Backend stores the records of a [Log] and decides when they are durable. The Log validates batches, checks offsets
// against the isolation level, and wakes readers. [Open] uses the local disk; [New] takes any other backend.
//
// Methods are safe for concurrent use, also with Close, and return the errors that the Log's method of the same name
// documents.
type Backend interface {
	storage
	copier
}

// copier has the methods by which a mirror fills a [Backend]. The Log has checked the position. A log on disk has none, because its
// mirrored batches join a sync under the lock that guards the position.
type copier interface {
	// StartMirrorAt first appends the markers, since a trim alone would leave their transactions open.
	StartMirrorAt(offset int64, markers []batch.Batch) error
	AppendMirrored(ctx context.Context, batches []batch.Batch) (Future, error)
	LastBatch(ctx context.Context, end int64) (batch.Batch, error)
}

// storage has the methods of a [Backend] that a log on disk has too.
type storage interface {
	// Append gives a validated batch the next offsets and returns before it is durable. It keeps no reference to b.
	// It also gets the markers of transactions.
	Append(ctx context.Context, b batch.Batch, o AppendOptions) (*Append, error)

	// Read returns whole batches, from the one that holds offset from and ending at or before to: at least one, and
	// otherwise at most maxBytes.
	Read(ctx context.Context, from, to int64, iso Isolation, maxBytes int) (Records, []AbortedTxn, error)

	// ListOffset resolves a timestamp, or a named offset other than [Latest]. All fields are -1 if nothing matches.
	ListOffset(ctx context.Context, ts int64) (ListedOffset, error)

	// Trim durably raises the log start to an offset that is at most the high watermark, and returns the log start.
	Trim(offset int64) (int64, error)

	// AdvanceDeliveryWatermark returns how far the records of a scheduled topic are due.
	AdvanceDeliveryWatermark(now time.Time) (kafkalog.DeliveryAdvance, error)

	// These are called only for a compacted topic, and Compact by one goroutine at a time.
	Cleanable(now time.Time) (kafkalog.Cleanable, error)
	Compact(context.Context, kafkalog.CompactionOptions) (kafkalog.CompactionResult, error)

	// These never wait for I/O.
	StartVerification(h batch.Header, epochBump bool, expiration time.Duration) (Guard, error)
	Dense(from int64) bool
	Offsets() Offsets
	EndOffsetForEpoch(requested int32) (epoch int32, end int64)
	Producers() []Producer
	Size() int64
	Failed() error

	SetConfig(topicconfig.Config)

	// Close is called once.
	Close() error
}

// Future is the outcome of an append that may not be durable yet.
type Future interface {
	// Done is closed when the outcome is known.
	Done() <-chan struct{}

	// Err is nil until Done is closed, and afterwards if the records are durable.
	Err() error

	// Expedite says that a client is blocked until then, so the backend may stop waiting for more records. It never blocks.
	Expedite()
}

// Expedite says that the producer can send no more until these records are durable. It never blocks.
func (a *Append) Expedite() {
	if a.Pending != nil {
		a.Pending.Expedite()
	}
}

// New returns a log over a backend, which it closes when it is closed. Of the options it uses Topic, Index, TopicID,
// Config, LeaderEpoch, Now, Events, Room, Mirror, Sealed, Holds and Admit. The caller arranges that [Log.Wake] is called when the backend's offsets move.
func New(o Options, b Backend) *Log {
	if o.Now == nil {
		o.Now = time.Now
	}
	o.Dir, o.Changed = "", nil
	l := newFront(o, newSettings(o.Config))
	l.backend, l.copier = b, b
	l.epoch.Store(o.LeaderEpoch)
	return l
}

// OnDisk reports whether the log came from [Open]. Only such a log has files and replicas.
func (l *Log) OnDisk() bool { return l.disk != nil }

// Dense reports whether the backend knows, without reading, that every offset from the given one up to the log end has a record
// that belongs to no transaction. A log on disk does not.
func (l *Log) Dense(from int64) bool { return l.backend.Dense(from) }

// Wake fires the wakers that watch the log. It never blocks.
func (l *Log) Wake() { l.watchers.wakeAll() }
