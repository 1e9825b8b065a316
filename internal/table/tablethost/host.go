// Package tablethost runs the tablets of the buckets that this node leads. It follows the metadata log: it opens them,
// reopens them after a failure, snapshots and trims them, closes those that move and destroys those that are dropped.
package tablethost

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/tidemark-io/tidemark/internal/base/service"
	"github.com/tidemark-io/tidemark/internal/table/kvtablet"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tablet"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/stream"
)

// Errors to match with [errors.Is].
var (
	ErrNotLeader = errors.New("this node does not lead the bucket")
	// ErrUnavailable means that the bucket has no leader, or is not open yet.
	ErrUnavailable = errors.New("bucket is unavailable")
)

const (
	openWait = 30 * time.Second
	// Recoveries and snapshots read and write whole files, so few run at once.
	concurrentOpens, concurrentSnapshots = 8, 2
)

// Streams starts the node's stream engine and opens its object store on demand.
type Streams interface {
	Engine(ctx context.Context) (*stream.Engine, error)
	Bucket(ctx context.Context) (objstore.Store, error)
}

// Options configure [New].
type Options struct {
	NodeID    int32
	NodeEpoch func() int64
	Meta      *meta.Log
	Catalog   *tablecatalog.Catalog
	Streams   Streams
	// Standalone makes this node lead every bucket. Otherwise it leads those that the controller assigns to it.
	Standalone bool
	// KVDir and KVMemory are passed to [kvtablet.NewEnv] when the first primary-key bucket opens.
	KVDir     string
	KVMemory  int64
	WriterTTL time.Duration
	// PurgeInterval is the time between two calls of [kvtablet.Tablet.Purge]; 0 is the interval of snapshots.
	PurgeInterval time.Duration
	Now           func() time.Time
	Log           *slog.Logger
}

// Host is safe for concurrent use.
type Host struct {
	counters         tablet.Counters
	kvCounters       kvtablet.Counters
	o                Options
	life             context.Context // ends when Close gives up or the metadata log stops
	abort            context.CancelFunc
	running          sync.WaitGroup
	opens, snapshots chan struct{}
	snapshotRate     *rate.Limiter

	mu      sync.Mutex
	slots   map[meta.BucketID]*slot
	changed chan struct{} // closed and replaced when a slot opens, fails or ends
	closed  bool
	kv      *kvtablet.Env
}

// New returns a host without tablets. Call [Host.Reconcile] after every change of the metadata.
func New(o Options) *Host {
	h := &Host{
		o: o, slots: map[meta.BucketID]*slot{}, changed: make(chan struct{}),
		opens: make(chan struct{}, concurrentOpens), snapshots: make(chan struct{}, concurrentSnapshots),
		snapshotRate: tablet.NewSnapshotRate(),
	}
	h.life, h.abort = service.Until(context.Background(), o.Meta.Done())
	return h
}

// Leader returns the node that leads a bucket, or -1.
func (h *Host) Leader(b meta.Bucket) int32 {
	if h.o.Standalone {
		return h.o.NodeID
	}
	return b.Node
}

// Reconcile starts opening and closing tablets so that they match view. It does not wait for them.
func (h *Host) Reconcile(_ context.Context, view *meta.State) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	for id, s := range h.slots {
		if !h.leads(h.o.Meta.View(), id) {
			s.stop()
		}
	}
	for t := range view.Tables() {
		retention := h.retention(t.ID)
		for p := range t.Partitions() {
			for n, b := range p.Buckets() {
				if h.Leader(b) == h.o.NodeID {
					h.ensure(meta.BucketID{Table: t.ID, Partition: p.ID, Bucket: n}, retention)
				}
			}
		}
	}
	return nil
}

func (h *Host) leads(view *meta.State, id meta.BucketID) bool {
	b, ok := view.Bucket(id)
	return ok && h.Leader(b) == h.o.NodeID
}

func (h *Host) notifyLocked() {
	close(h.changed)
	h.changed = make(chan struct{})
}

// Bucket is an open bucket. Its tablets fail their calls once it has been closed.
type Bucket struct {
	Log *tablet.Tablet
	// KV is nil for a log table.
	KV *kvtablet.Tablet
}

// Err returns nil while the bucket is open.
func (b *Bucket) Err() error {
	if b.KV != nil {
		return b.KV.Err()
	}
	return b.Log.Err()
}

// Trim trims the log, but never past what the current rows need.
func (b *Bucket) Trim(ctx context.Context, offset int64) error {
	if b.KV != nil {
		return b.KV.Trim(ctx, offset)
	}
	return b.Log.Trim(ctx, offset)
}

// Bucket returns a bucket that this node leads. It waits up to 30 s for one that has no leader or is being opened; an
// open one is returned even if ctx has ended. A bucket that does not exist is a [tablecatalog.ErrNotFound].
func (h *Host) Bucket(ctx context.Context, id meta.BucketID) (*Bucket, error) {
	var timeout <-chan time.Time
	for {
		metaChanged := h.o.Meta.Changes()
		b, exists := h.o.Meta.View().Bucket(id)
		h.mu.Lock()
		var state slotState
		if s := h.slots[id]; s != nil {
			state = s.slotState
		}
		changed, closed := h.changed, h.closed
		h.mu.Unlock()
		switch leader := h.Leader(b); {
		case !exists:
			return nil, fmt.Errorf("bucket %s %w", id, tablecatalog.ErrNotFound)
		case leader >= 0 && leader != h.o.NodeID:
			return nil, ErrNotLeader
		case closed:
			return nil, tablet.ErrClosed
		case state.open != nil && state.open.Err() == nil:
			return state.open, nil
		case state.err != nil:
			return nil, fmt.Errorf("%w: opening %s: %w", ErrUnavailable, id, state.err)
		case timeout == nil:
			timeout = time.After(openWait)
		}
		select {
		case <-changed:
		case <-metaChanged:
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-timeout:
			return nil, fmt.Errorf("%w: %s is not open yet", ErrUnavailable, id)
		}
	}
}

// Tablet is [Host.Bucket] for callers that need only the log.
func (h *Host) Tablet(ctx context.Context, id meta.BucketID) (*tablet.Tablet, error) {
	b, err := h.Bucket(ctx, id)
	if err != nil {
		return nil, err
	}
	return b.Log, nil
}

// Close closes all tablets. If ctx ends first it abandons their snapshots, and the next open replays more.
func (h *Host) Close(ctx context.Context) error {
	defer h.abort()
	defer context.AfterFunc(ctx, h.abort)()
	h.mu.Lock()
	h.closed = true
	for _, s := range h.slots {
		s.stop()
	}
	h.notifyLocked()
	h.mu.Unlock()
	h.running.Wait()
	if h.kv != nil {
		return h.kv.Close()
	}
	return nil
}
