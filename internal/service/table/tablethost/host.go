package tablethost

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/failing"
	"github.com/tidemark-io/tidemark/internal/base/lifetime"
	"github.com/tidemark-io/tidemark/internal/base/memplan"
	"github.com/tidemark-io/tidemark/internal/engine/kvtablet"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/objstore"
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
	// Hold returns what retention by age has to keep of a bucket's log. It may be nil.
	Hold func(meta.BucketID) kafkalog.Hold
	// MayExpire reports whether rows of primary-key tables may be deleted for their age. Nil is always.
	MayExpire func() bool
	// ViewHold returns what views need of the rows that leave a log. It may be nil.
	ViewHold func(meta.BucketID) ViewHold
	// SaveTrim returns once a recovery from the object store would keep the extents so far. It may be nil.
	SaveTrim func(context.Context) error
	// ViewRetention returns the retention of a view's changelog, for a primary-key table that has none of its own. It may be nil.
	ViewRetention func(meta.TableID) logtablet.Retention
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
//
// It is made of parts, each of which uses only those that are listed before it. The one exception is that slots starts a runner's
// goroutine for each bucket. The locks are taken in this order: that of reconciler, of readers, and of slots. That of local is held alone.
type Host struct {
	o *Options

	stored     *storedState
	retainer   *retainer
	local      *localFiles
	slots      *slotTable
	opener     *opener
	runner     *runner
	readers    *readerTable
	reconciler *reconciler
	sweeper    *sweeper

	abort     context.CancelFunc // ends the life of all parts, when Close gives up
	stopSweep context.CancelFunc
	sweeping  sync.WaitGroup
}

// New returns a host without tablets. Call [Host.Reconcile] after every change of the metadata, and [Host.Close] at the end.
func New(options Options) *Host {
	o := &options
	life, abort := lifetime.Until(context.Background(), o.Meta.Done())
	h := &Host{o: o, abort: abort, stored: &storedState{o: o}, retainer: &retainer{o: o}, local: &localFiles{o: o}}
	h.slots = newSlotTable(life, o, h.stored, func(ctx context.Context, s *slot) { h.runner.run(ctx, s) })
	h.opener = &opener{
		o: o, life: life, local: h.local, slots: h.slots,
		opens: make(chan struct{}, concurrentOpens), snapshotRate: logtablet.NewSnapshotRate(),
	}
	h.runner = &runner{
		o: o, life: life, stored: h.stored, retainer: h.retainer, slots: h.slots, opener: h.opener,
		snapshots: make(chan struct{}, concurrentSnapshots), expiries: make(chan struct{}, concurrentExpiries),
	}
	h.readers = &readerTable{
		o: o, life: life, stored: h.stored, slots: h.slots, opener: h.opener,
		byID: map[meta.BucketID]*reader{}, runningReaders: map[*reader]bool{},
	}
	h.reconciler = &reconciler{
		o: o, retainer: h.retainer, slots: h.slots, readers: h.readers,
		wakeSweep: make(chan struct{}, 1), policies: map[meta.TableID]policy{}, unswept: map[meta.TableID]bool{},
	}
	h.sweeper = &sweeper{
		o: o, stored: h.stored, retainer: h.retainer, slots: h.slots, reconciler: h.reconciler,
		tables: map[meta.TableID]*tableSweep{}, began: time.Now(),
	}
	var sweeping context.Context
	sweeping, h.stopSweep = context.WithCancel(life)
	h.sweeping.Go(func() { h.sweeper.sweep(sweeping) })
	h.sweeping.Go(func() { h.local.removeUnusedFiles(sweeping) })
	return h
}

// Leader returns the node that leads a bucket, or -1.
func (h *Host) Leader(b meta.Bucket) int32 { return h.o.leader(b) }

// leader is [Host.Leader].
func (o *Options) leader(b meta.Bucket) int32 {
	if o.Standalone {
		return o.NodeID
	}
	return b.Node
}

func (o *Options) leads(view *meta.State, id meta.BucketID) bool {
	b, ok := view.Bucket(id)
	return ok && o.leader(b) == o.NodeID
}

// superseded reports whether the leader epoch was raised since a bucket, which may be nil, was opened.
func superseded(view *meta.State, id meta.BucketID, open *Bucket) bool {
	b, _ := view.Bucket(id)
	return open != nil && b.LeaderEpoch > int64(open.Log.LeaderEpoch())
}

// Bucket is an open bucket. Its tablets fail their calls once it has been closed.
type Bucket struct {
	Log *logtablet.Tablet
	// KV is nil for a log table.
	KV *kvtablet.Tablet

	// These are set unless the bucket is a read-only copy.
	slot     *slot
	slots    *slotTable
	retainer *retainer

	releaseCopy func() // nil unless it is one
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
	return b.retainer.trimLog(ctx, b.slot.id, b.Log, offset)
}

// Bucket returns a bucket that this node leads, and opens it if it is idle. It waits up to 30 s for one that has no leader
// or is being opened; an open one is returned even if ctx has ended. A bucket that does not exist is a
// [tablecatalog.ErrNotFound]. The bucket stays open, unless it fails or moves, until the caller calls [Bucket.Release].
func (h *Host) Bucket(ctx context.Context, id meta.BucketID) (*Bucket, error) {
	return h.slots.bucket(ctx, id)
}

// Tablet is [Host.Bucket] for callers that need only the log, and do not hold it: one that opens on demand is closed
// unless they keep asking for it.
func (h *Host) Tablet(ctx context.Context, id meta.BucketID) (*logtablet.Tablet, error) {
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
	h.slots.stopAll()
	h.readers.stopAll()
	h.sweeping.Wait()
	h.slots.running.Wait()
	h.readers.running.Wait()
	return h.local.close()
}
