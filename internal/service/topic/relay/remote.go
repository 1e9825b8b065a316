package relay

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/base/readcache"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/kafkalog"
)

// maxReadBytes bounds the memory of one read, whatever the consumer allows.
const maxReadBytes = 4 << 20

// remote is the read-only [partition.Backend] of a partition that another node leads, for one leader epoch.
type remote struct {
	partition.ReadOnly
	term
	link *link
	log  *partition.Log

	position atomic.Pointer[position]
	answered chan struct{} // closed when there is a position, or never will be
	answer   func()        // closes answered
	closed   atomic.Bool
	usedAt   time.Time // guarded by [Relay.mu]
}

func newRemote(l *link, t *backend.Topic, id backend.PartitionID) *remote {
	p := &remote{id: id, epoch: t.Partitions[id.Index].LeaderEpoch, link: l, answered: make(chan struct{})}
	p.answer = sync.OnceFunc(func() { close(p.answered) })
	p.position.Store(&unknown)
	config := t.Config
	config.DeliveryMode = topicconfig.DeliveryScheduled // so that the log stops at the leader's due offset, whatever the topic's mode becomes
	p.log = partition.New(partition.Options{Topic: t.Name, Index: id.Index, TopicID: id.Topic, Config: config, LeaderEpoch: p.epoch}, p)
	return p
}

func (p *remote) move(to position) {
	p.position.Store(&to)
	p.answer()
	p.log.Wake()
}

func (p *remote) close() {
	p.closed.Store(true)
	p.answer()
	_ = p.log.Close() // the backend's Close does not fail
}

// await reports whether the log can be read. It waits for the leader's first answer until ctx ends.
func (p *remote) await(ctx context.Context) bool {
	select {
	case <-p.answered:
	case <-ctx.Done():
	}
	return *p.position.Load() != unknown && !p.closed.Load()
}

// Offsets implements [partition.Backend]. They are ones that the leader has shown.
func (p *remote) Offsets() partition.Offsets {
	at := p.position.Load()
	return partition.Offsets{LogStart: at.start, LastStable: at.stable, HighWatermark: at.highWatermark, LogEnd: at.highWatermark, LeaderEpoch: p.epoch}
}

// AdvanceDeliveryWatermark is called by the log. The leader's clock decides what is due.
func (p *remote) AdvanceDeliveryWatermark(time.Time) (kafkalog.DeliveryAdvance, error) {
	return kafkalog.DeliveryAdvance{Watermark: p.position.Load().due}, nil
}

// loaded is the result of one read at the leader: whole batches, and at least the aborted transactions among them.
type loaded struct {
	batches []byte
	aborted []partition.AbortedTxn
}

// Read implements [partition.Backend]. It loads in the background, and consumers at the same offset share the result.
func (p *remote) Read(ctx context.Context, from, to int64, iso partition.Isolation, maxBytes int,
) (partition.Records, []partition.AbortedTxn, error) {
	type key struct {
		remote    *remote
		from      int64
		isolation partition.Isolation
	}
	wanted := read{term: p.term, from: from, to: to, isolation: iso, maxBytes: min(max(maxBytes, 1), maxReadBytes)}
	found, err := readcache.Get(ctx, p.link.relay.reads, readcache.Request[loaded]{
		Key: key{p, from, iso}, Size: int64(wanted.maxBytes), Done: p.log.Wake,
		Load: func(ctx context.Context) (loaded, int64, error) {
			found, err := p.link.load(ctx, wanted)
			return found, int64(cap(found.batches)), err
		},
	})
	if err != nil && errors.Is(err, ctx.Err()) {
		return partition.Records{}, nil, err
	}
	if err != nil {
		return partition.Records{}, nil, fmt.Errorf("%w: %s", partition.ErrNotLeader, err.Error())
	}
	records, next, err := partition.SliceRecords(found.batches, from, to, maxBytes)
	var aborted []partition.AbortedTxn
	for _, txn := range found.aborted {
		if txn.FirstOffset < next {
			aborted = append(aborted, txn)
		}
	}
	return records, aborted, err
}

// Append implements [partition.Backend].
func (*remote) Append(context.Context, batch.Batch, partition.AppendOptions) (*partition.Append, error) {
	return nil, partition.ErrNotLeader
}

// ListOffset implements [partition.Backend].
func (*remote) ListOffset(context.Context, int64) (partition.ListedOffset, error) {
	return partition.ListedOffset{}, partition.ErrNotLeader
}

// Trim implements [partition.Backend].
func (*remote) Trim(int64) (int64, error) { return -1, partition.ErrNotLeader }

// EndOffsetForEpoch implements [partition.Backend]. Only the leader knows.
func (*remote) EndOffsetForEpoch(int32) (epoch int32, end int64) { return -1, -1 }

// Producers implements [partition.Backend].
func (*remote) Producers() []partition.Producer { return nil }

// Size implements [partition.Backend].
func (*remote) Size() int64 { return 0 }

// Failed implements [partition.Backend].
func (*remote) Failed() error { return nil }

// SetConfig implements [partition.Backend].
func (*remote) SetConfig(topicconfig.Config) {}

// Close implements [partition.Backend].
func (*remote) Close() error { return nil }
