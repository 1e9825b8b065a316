// Package tablethost runs the tablets of the buckets that this node leads. It opens them on demand, reopens them after a failure,
// snapshots and trims them, closes those that are idle or move, and destroys those that are dropped. Partitions that retention has
// emptied are removed. The buckets for which [meta.State.OpensOnDemand] is false are always open.
//
// An object topic's buckets stay open because a Kafka request cannot wait for one. A closed bucket's offsets, size and commit
// times are in the metadata, so planning a read or checking retention opens nothing. Reads of a closed bucket, and of its
// changelog topic, use a read-only copy, which changes no metadata and is dropped when the bucket's stream is next opened.
//
// A primary-key bucket waits for memory before it opens, and one with few changes closes without a snapshot. A partition is
// removed only if all its streams are closed and empty, which rules out a race with an append.
package tablethost

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/tidemark-io/tidemark/internal/base/failing"
	"github.com/tidemark-io/tidemark/internal/base/lifetime"
	"github.com/tidemark-io/tidemark/internal/base/memplan"
	"github.com/tidemark-io/tidemark/internal/table/kvtablet"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tablet"
	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/stream"
)

// Errors to match with [errors.Is].
var (
	ErrNotLeader = errors.New("this node does not lead the bucket")
	// ErrUnavailable means that the bucket has no leader, or is not open yet.
	ErrUnavailable = errors.New("bucket is unavailable")

	errNotOpenYet = errors.New("is not open yet")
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
	IsShared() bool
}

// Options configure [New].
type Options struct {
	NodeID    int32
	NodeEpoch func() int64
	Meta      *meta.Log
	Catalog   *tablecatalog.Catalog
	Streams   Streams
	// Lake may be nil.
	Lake Lake
	// Hold returns what retention by age has to keep of a changelog. It may be nil.
	Hold func(meta.BucketID) kafkalog.Hold
	// RenewCatalog makes the object store's catalog forget what the metadata no longer has. It may be nil.
	RenewCatalog func(context.Context) error
	// Standalone makes this node lead every bucket. Otherwise it leads those that the controller assigns to it.
	Standalone bool
	// Announce returns once no other node answers reads without the metadata that this one has. It may be nil.
	Announce func()
	// KVDir, KVOpenFiles and Memory are passed to [kvtablet.NewEnv] when the first primary-key bucket opens.
	KVDir       string
	KVOpenFiles int
	Memory      memplan.Plan
	WriterTTL   time.Duration
	// PurgeInterval is the time between two calls of [kvtablet.Tablet.Purge]; 0 is the interval of snapshots.
	PurgeInterval time.Duration
	Now           func() time.Time
	Log           *slog.Logger
	// Failures takes the outcomes of snapshots and retention. It may be nil.
	Failures *failing.Tracker
}

// Host is safe for concurrent use.
type Host struct {
	counters              tablet.Counters
	kvCounters            kvtablet.Counters
	o                     Options
	life                  context.Context // ends when Close gives up or the metadata log stops
	abort                 context.CancelFunc
	running               sync.WaitGroup
	opens, snapshots      chan struct{}
	snapshotRate          *rate.Limiter
	stopSweep             context.CancelFunc
	wakeSweep             chan struct{}
	admitting, discharged chan struct{} // the turn of one bucket that waits for memory, and its signal
	readersMade           atomic.Int64
	engine                atomic.Pointer[stream.Engine] // the last that a sweep has seen

	mu      sync.Mutex
	slots   map[meta.BucketID]*slot
	idle    map[meta.BucketID]idleBucket    // closed buckets that this node leads, as far as they have rows
	awaited map[meta.BucketID]chan struct{} // closed when the bucket's slot opens, fails or ends, or the bucket is no longer led
	closed  bool
	kv      *kvtablet.Env

	reconciled *meta.State                       // nil before the first call of Reconcile
	retentions map[meta.TableID]tablet.Retention // of all tables in reconciled
	unswept    map[meta.TableID]bool             // the tables whose sweeps are to start again, or to end
	crowdedAt  time.Time                         // when the log last said that open buckets lack memory

	// fallbacks has a copy of the rows of each bucket that is being repaired.
	fallbacks map[meta.BucketID]*kvtablet.Copy

	admitted       map[*slot]bool            // the primary-key buckets that open on demand and take memory
	readers        map[meta.BucketID]*reader // that later calls may use
	runningReaders map[*reader]bool          // also those that have been dropped
}

// New returns a host without tablets. Call [Host.Reconcile] after every change of the metadata, and [Host.Close] at the end.
func New(o Options) *Host {
	h := &Host{
		o: o, slots: map[meta.BucketID]*slot{}, retentions: map[meta.TableID]tablet.Retention{}, unswept: map[meta.TableID]bool{},
		opens: make(chan struct{}, concurrentOpens), snapshots: make(chan struct{}, concurrentSnapshots),
		snapshotRate: tablet.NewSnapshotRate(),
		idle:         map[meta.BucketID]idleBucket{}, awaited: map[meta.BucketID]chan struct{}{}, wakeSweep: make(chan struct{}, 1),
		admitting: make(chan struct{}, 1), discharged: make(chan struct{}, 1), admitted: map[*slot]bool{},
		readers: map[meta.BucketID]*reader{}, runningReaders: map[*reader]bool{}, fallbacks: map[meta.BucketID]*kvtablet.Copy{},
	}
	h.life, h.abort = lifetime.Until(context.Background(), o.Meta.Done())
	var sweeping context.Context
	sweeping, h.stopSweep = context.WithCancel(h.life)
	h.running.Go(func() { h.sweep(sweeping) })
	h.running.Go(func() { h.removeUnusedFiles(sweeping) })
	return h
}

// Leader returns the node that leads a bucket, or -1.
func (h *Host) Leader(b meta.Bucket) int32 {
	if h.o.Standalone {
		return h.o.NodeID
	}
	return b.Node
}

func (h *Host) leads(view *meta.State, id meta.BucketID) bool {
	b, ok := view.Bucket(id)
	return ok && h.Leader(b) == h.o.NodeID
}

// superseded reports whether the leader epoch was raised since a bucket, which may be nil, was opened.
func superseded(view *meta.State, id meta.BucketID, open *Bucket) bool {
	b, _ := view.Bucket(id)
	return open != nil && b.LeaderEpoch > int64(open.Log.LeaderEpoch())
}

// Bucket is an open bucket. Its tablets fail their calls once it has been closed.
type Bucket struct {
	Log *tablet.Tablet
	// KV is nil for a log table.
	KV *kvtablet.Tablet

	host *Host
	// Either slot or reader is set.
	slot   *slot
	reader *reader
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
	return b.host.trimLog(ctx, b.slot.id, b.Log, offset)
}

// Bucket returns a bucket that this node leads, and opens it if it is idle. It waits up to 30 s for one that has no leader
// or is being opened; an open one is returned even if ctx has ended. A bucket that does not exist is a
// [tablecatalog.ErrNotFound]. The bucket stays open, unless it fails or moves, until the caller calls [Bucket.Release].
func (h *Host) Bucket(ctx context.Context, id meta.BucketID) (*Bucket, error) {
	var timeout <-chan time.Time
	for {
		h.mu.Lock()
		changed, view := h.o.Meta.Changes(), h.o.Meta.View()
		b, exists := view.Bucket(id)
		var state slotState
		if s := h.use(view, id); s != nil {
			state = s.slotState
			changed = h.await(id) // thousands may wait, so not for every change of the metadata
		}
		closed := h.closed
		h.mu.Unlock()
		switch leader := h.Leader(b); {
		case !exists:
			return nil, fmt.Errorf("bucket %s %w", id, tablecatalog.ErrNotFound)
		case leader >= 0 && leader != h.o.NodeID:
			return nil, ErrNotLeader
		case closed:
			return nil, tablet.ErrClosed
		case state.open != nil && state.open.Err() == nil && !superseded(view, id, state.open) && state.open.Hold():
			return state.open, nil
		case state.err != nil:
			return nil, fmt.Errorf("%w: opening %s: %w", ErrUnavailable, id, state.err)
		case timeout == nil:
			timeout = time.After(openWait)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-timeout:
			return nil, fmt.Errorf("%w: %s %w", ErrUnavailable, id, errNotOpenYet)
		}
	}
}

// use starts a bucket that this node leads, and counts as its use. It returns nil for any other. The caller holds h.mu.
func (h *Host) use(view *meta.State, id meta.BucketID) *slot {
	if !h.leads(view, id) {
		return nil
	}
	h.ensure(id)
	s := h.slots[id]
	if s != nil {
		s.used = time.Now()
	}
	return s
}

// Tablet is [Host.Bucket] for callers that need only the log, and do not hold it: one that opens on demand is closed
// unless they keep asking for it.
func (h *Host) Tablet(ctx context.Context, id meta.BucketID) (*tablet.Tablet, error) {
	b, err := h.Bucket(ctx, id)
	if err != nil {
		return nil, err
	}
	b.Release()
	return b.Log, nil
}

// Close closes all tablets. If ctx ends first it abandons their snapshots, and the next open replays more.
func (h *Host) Close(ctx context.Context) error {
	defer h.abort()
	defer context.AfterFunc(ctx, h.abort)()
	h.stopSweep()
	h.mu.Lock()
	h.closed = true
	for _, s := range h.slots {
		s.stop()
	}
	for id := range h.awaited {
		h.wakeAwaiting(id)
	}
	for r := range h.runningReaders {
		r.stop()
	}
	h.mu.Unlock()
	h.running.Wait()
	if h.kv != nil {
		return h.kv.Close()
	}
	return nil
}
