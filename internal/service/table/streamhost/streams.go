package streamhost

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/clock"
	"github.com/tidemark-io/tidemark/internal/base/failing"
	"github.com/tidemark-io/tidemark/internal/base/lifetime"
	"github.com/tidemark-io/tidemark/internal/base/progress"
	"github.com/tidemark-io/tidemark/internal/engine/stream"
	streamcatalog "github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
	"github.com/tidemark-io/tidemark/objstore"
)

// Host is the stream engine of a node. It starts with the first stream that is asked for, and without that when there is
// something for it to do, see isNeeded. A node in a cluster without streams has no bucket, no caches, no metrics of them, and
// metadata that an older version can read.
type Host struct {
	log    *meta.Log
	member *meta.Member
	streamOptions

	// Limits of the calls to the bucket: puts of the log have a limit of their own, so that an append does not wait
	// behind a thousand reads of a compaction.
	logPuts, calls *objstore.Limit
	parts          *objstore.Limit // buffers of uploads outside the engine

	turn chan struct{} // holds one token; its holder may use the fields below

	engine *stream.Engine // nil if there is none
	store  objstore.Store // nil if it is not open
	begun  int64          // the node epoch of the newest engine
	closed bool

	newest  atomic.Pointer[stream.Engine]  // is engine, for who does not have the turn
	reached atomic.Pointer[objstore.Store] // is store, for who does not have the turn; nil: it is not open
	// reachedWAL is the WAL store; nil if there is none, or it is not open. Only the holder of the token sets it.
	reachedWAL atomic.Pointer[objstore.Store]

	telling sync.Once
	events  Events // those of observe; ask tell
	loops   loops

	// storeProblem is why the object store could not be reached so far; empty: it was, or there is none.
	storeProblem atomicText
	// accessProblem is why the probes fail, or empty.
	accessProblem atomicText
	// speedProblem says how slow the probes are, or is empty.
	speedProblem atomicText
	// dataHealth and walHealth watch the calls of store and of reachedWAL.
	dataHealth, walHealth storeHealth
	// failsAlone is set while the node leaves the lease to others, because only it cannot reach the store.
	failsAlone atomic.Bool
	withdrawal withdrawal

	owned          atomic.Pointer[objstore.Store] // is store, once it is known to be the cluster's
	shared         atomic.Pointer[sharing]        // nil unless other clusters use the store too
	catalog        *storecatalog.Keeper
	catalogNeeded  chan struct{} // wakes keepCatalog
	catalogProblem atomicText

	progress progress.Tracker // of the engine's start, and of takeovers
}

// streamOptions configure the engine.
type streamOptions struct {
	// open opens the data store, and openWAL the WAL store. openWAL is nil if there is none.
	open, openWAL func(ctx context.Context) (objstore.Store, error)
	// check may refuse the first use of the bucket. It may be nil.
	check func() error
	// url and walURL name those stores in the metadata, without secrets. They may be empty.
	url, walURL string
	// exclusive is [storecatalog.Options.Exclusive].
	exclusive bool
	// lister is [Options.Lister].
	lister *storecatalog.Lister
	// monitorAlone is [Options.MonitorAlone].
	monitorAlone bool
	// probed is [Options.Probed].
	probed bool
	// fail stops the node, and logger takes warnings. Both may be nil.
	fail   func(error)
	logger *slog.Logger
	// failures is [Options.Failures].
	failures *failing.Tracker
	// clock is [Options.Clock].
	clock *clock.Clock
	// config has the settings; the zero value is [stream.DefaultConfig].
	config stream.Config
	// storeCalls is how many calls of the bucket may be in flight, beside the puts of the log, which config bounds; 0 is
	// [objstore.DefaultCalls].
	storeCalls int
	// uploadParts is how many parts the uploads outside the engine may hold in memory; 0 is [DefaultUploadParts].
	uploadParts int
	// observe returns the events that streams report to, and begins to observe state. It is called once, before the first
	// engine starts. It may be nil.
	observe func(state func() State) Events
	// look is how often the holder of the lease looks for dead nodes; 0 is [lookForDead].
	look time.Duration
	// clean is how often it checks what is left of the logs of nodes that do not come back; 0 is [cleanLogs].
	clean time.Duration
	// sessionTimeout is [Config.SessionTimeout].
	sessionTimeout time.Duration
}

func newStreams(log *meta.Log, member *meta.Member, o streamOptions) *Host {
	s := &Host{
		log: log, member: member, streamOptions: o, turn: make(chan struct{}, 1), begun: -1,
		logPuts: objstore.NewLimit(cmp.Or(o.config.WALInflight, stream.DefaultConfig().WALInflight)),
		calls:   objstore.NewLimit(cmp.Or(o.storeCalls, objstore.DefaultCalls())),
		parts:   objstore.NewLimit(cmp.Or(o.uploadParts, DefaultUploadParts)),
	}
	if s.logger == nil {
		s.logger = slog.New(slog.DiscardHandler)
	}
	if s.clock == nil {
		s.clock = clock.Unchecked(time.Now)
	}
	if s.fail == nil {
		s.fail = func(error) {}
	}
	s.catalog = storecatalog.NewKeeper(storecatalog.Options{
		Log: log, Store: s.ownStore, URL: o.url, Stale: s.fail, Exclusive: o.exclusive, Lister: o.lister,
	})
	s.catalogNeeded = make(chan struct{}, 1)
	s.turn <- struct{}{}
	return s
}

// Engine returns the engine, and starts one if there is none or the last one has failed. That may take as long as recovery
// takes, and waits for the bucket and for metadata as long as ctx allows.
func (s *Host) Engine(ctx context.Context) (*stream.Engine, error) {
	done, err := s.take(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	if s.engine != nil && s.engine.Err() == nil {
		return s.engine, nil
	}
	if s.engine != nil { // its memory may have the last copy of acknowledged rows
		if err := s.engine.UploadAcknowledged(ctx); err != nil && ctx.Err() != nil {
			return nil, fmt.Errorf("uploading the rows of the failed stream engine: %w", err)
		}
	}
	s.engine, err = s.withdrawal.start(ctx, s.start)
	s.newest.Store(s.engine)
	// An upload that the store refuses ends the engine, and each start tries it again.
	if _, isUpload := errors.AsType[*stream.UploadError](err); isUpload || err == nil {
		s.failures.Report(failing.Task{Kind: failing.Upload, Part: "recovered rows of the WAL"}, time.Minute, err)
	}
	if err != nil {
		return nil, fmt.Errorf("starting the stream engine: %w", err)
	}
	s.watch()
	return s.engine, nil
}

// warmTime bounds by how much a slow store delays the start of a node, which also serves disk topics.
const warmTime = 5 * time.Second

// Warm starts the engine if the cluster has streams. A node does that before it is given buckets, whose writers would otherwise wait
// for the start. After a failure, the first bucket starts the engine.
func (s *Host) Warm(ctx context.Context) {
	if s.log.View().StreamCount() == 0 || s.storeProblem.get() != "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, warmTime)
	defer cancel()
	if _, err := s.Engine(ctx); err != nil {
		s.logger.Debug("the stream engine is not started ahead of its buckets", "error", err)
	}
}

// take waits for the token. The caller calls done to return it.
func (s *Host) take(ctx context.Context) (done func(), err error) {
	select {
	case <-s.turn: // even if ctx has ended: a close then still says what it could not do
	default:
		select {
		case <-s.turn:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
	if s.closed {
		s.turn <- struct{}{}
		return nil, lifetime.ErrClosed
	}
	return sync.OnceFunc(func() { s.turn <- struct{}{} }), nil
}

// reach opens the bucket, if it is not open, and makes sure that it has every required feature and is the cluster's.
// While it cannot be reached, or asks clients to slow down, reach retries for storeTime. The error is a [*StoreError], a
// [*WrongStoreError], a [*ForeignStoreError] or a [*storecatalog.StaleError].
func (s *Host) reach(ctx context.Context) error {
	done, err := s.take(ctx)
	if err != nil {
		return err
	}
	defer done()
	if err := s.openStore(ctx); err != nil {
		return err
	}
	return s.checkBucket(ctx)
}

// OwedBytes is [stream.Engine.OwedBytes], or 0 without an engine. It never waits.
func (s *Host) OwedBytes() int64 {
	if engine := s.newest.Load(); engine != nil {
		return engine.OwedBytes()
	}
	return 0
}

// openStore opens the bucket and probes it for every required feature. The caller holds the token.
func (s *Host) openStore(ctx context.Context) error {
	if s.store != nil {
		return nil
	}
	store, err := s.open(ctx)
	if err != nil {
		return &StoreError{Err: err}
	}
	if !s.probed {
		if err := Probe(ctx, store); err != nil {
			return errors.Join(err, store.Close())
		}
	}
	store = s.dataHealth.watch(store)
	s.store = store
	s.reached.Store(&store)
	return nil
}

// start replaces an engine that has failed. Each begins an epoch of the node that no engine has had.
func (s *Host) start(ctx context.Context) (*stream.Engine, error) {
	ctx, end := s.progress.Begin(ctx, s.logger, "the start of tables and object topics", "waiting for the metadata")
	defer end()
	if s.engine != nil {
		_ = s.engine.Close(ctx) // it repeats why it failed
		s.engine = nil
	}
	if err := s.member.RaiseLevel(ctx, meta.LevelStreams); err != nil {
		return nil, err
	}
	progress.Step(ctx, "checking the object store and its catalog")
	if err := s.openStore(ctx); err != nil {
		return nil, err
	}
	if err := s.markBucket(ctx); err != nil {
		return nil, err
	}
	s.clock.Check(ctx)
	if err := s.avoidSharedIDs(ctx); err != nil {
		return nil, err
	}
	progress.Step(ctx, "checking the WAL's store")
	place, err := s.placeWAL(ctx)
	if err != nil {
		return nil, err
	}
	engine, err := s.openEngine(ctx, place)
	if err == nil && place.record.IsSeparate() {
		s.markEpoch(ctx, place, engine.Node())
	}
	return engine, err
}

func (s *Host) openEngine(ctx context.Context, place walPlace) (*stream.Engine, error) {
	if s.begun == s.member.Epoch() {
		if _, err := s.member.Renew(ctx); err != nil {
			return nil, err
		}
	}
	s.tell()
	s.begun = s.member.Epoch()
	return stream.Open(ctx, s.options(place))
}

// watch begins to look for what there is to do although nobody asks for a stream, unless that has begun. It waits for nothing.
func (s *Host) watch() {
	s.loops.begin("dead logs", s.watchDead)
	s.loops.begin("what dead nodes have left", s.keepCleaning)
	s.loops.begin("replaced objects of the catalog", s.keepSweeping)
	s.loops.begin("access to the store", s.monitorAccess)
	s.loops.begin("the catalog", s.keepCatalog)
}

// tell returns the events for metrics and the log.
func (s *Host) tell() Events {
	s.telling.Do(func() {
		if s.observe != nil {
			s.events = s.observe(s.state)
		}
	})
	return s.events
}

// CompactInterval returns how often trimmed records are removed from objects.
func (s *Host) CompactInterval() time.Duration { return s.config.CompactInterval }

// Bucket opens the bucket, if it is not open, and returns it, within store.inflight and the memory for uploads. It stays
// open until close. A deletion waits until the catalog has the metadata that this node has applied.
func (s *Host) Bucket(ctx context.Context) (objstore.Store, error) {
	if err := s.reach(ctx); err != nil {
		return nil, err
	}
	done, err := s.take(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	return guardedStore{Store: objstore.LimitedUploads(s.store, s.calls, s.parts), host: s}, nil
}

// RetryingBucket is [Host.Bucket] for a user that does not repeat failed calls itself; see [stream.Retrying]. While the node has
// withdrawn, it and the reads of its store fail with [ErrWithdrawn].
func (s *Host) RetryingBucket(ctx context.Context) (objstore.Store, error) {
	var store objstore.Store
	err := s.withdrawal.unlessActive(ctx, func(ctx context.Context) (err error) {
		store, err = s.Bucket(ctx)
		return err
	})
	if err != nil {
		return nil, err
	}
	return abortingStore{Store: stream.Retrying(store), withdrawal: &s.withdrawal}, nil
}

// isNeeded reports whether an engine should run here that does not: because the log of an earlier process or engine of this node
// was not closed; because this node holds the metadata lease, and there is something for its cleaner and compactions; or because
// there are stream-set objects of its own, which nobody else compacts while it lives.
func (s *Host) isNeeded(ctx context.Context) bool {
	done, err := s.take(ctx)
	if err != nil {
		return false
	}
	running := s.engine != nil && s.engine.Err() == nil
	done()
	if running || s.withdrawal.active() {
		return false
	}
	view := s.log.View()
	if own, known := view.Node(s.member.Node()); known && own.WALEpoch >= 0 || s.log.Leads() && hasDuties(view) {
		return true
	}
	for set := range view.StreamSets() {
		if int32(set.Node) == s.member.Node() {
			return true
		}
	}
	return false
}

// hasDuties reports whether there is anything in the bucket that somebody must look after.
func hasDuties(view *meta.State) bool {
	return view.StreamCount()+view.StreamObjectCount()+view.StreamSetCount()+view.DestroyedCount()+view.PreparedCount() > 0
}

// state is what metrics show of streams and of their calls to the bucket.
func (s *Host) state() State {
	view := s.log.View()
	return State{
		Streams: view.StreamCount(), Objects: view.StreamObjectCount(), SetObjects: view.StreamSetCount(),
		Destroyed: view.DestroyedCount(), DeadLogs: len(s.deadLogs()),
		StoreCalls: s.calls.UnderWay() + s.logPuts.UnderWay(), StoreWaiting: s.calls.Waiting() + s.logPuts.Waiting(),
	}
}

// options connect an engine to metadata: the catalog; the node's registration, which the engine repeats and which keeps
// its epoch; the proof of that epoch; and the lease.
func (s *Host) options(place walPlace) stream.Options {
	return stream.Options{
		Catalog: engineCatalog{meta.NewCatalog(s.log), s, place}, Node: streamcatalog.NodeID(s.member.Node()), Cluster: s.log.ClusterID(),
		Incarnation: s.member.Incarnation(), Registered: s.begun, Slots: 1, Proof: s.member.Proved,
		WAL:   guardedStore{objstore.Limited(place.store, s.logPuts, s.calls), s, s.catalog.SaveForAppend},
		Data:  guardedStore{objstore.Limited(s.store, s.calls, s.calls), s, s.catalog.Save},
		Leads: s.log.Leads, Adopts: func(id streamcatalog.NodeID) bool { return s.member.Buried(int32(id)) },
		Events: s.tell().Engine, Config: s.config, SeparateWAL: place.record.IsSeparate(), OrderedWAL: true,
		MayJournal: func() bool { return s.log.View().Level() >= meta.LevelRelease0120 },
	}
}

// Close closes the engine, so that nothing is left to recover, and the bucket.
func (s *Host) Close(ctx context.Context) error {
	s.loops.end()
	done, err := s.take(ctx)
	if errors.Is(err, lifetime.ErrClosed) {
		return nil
	}
	if err != nil {
		return err
	}
	defer done()
	s.closed = true
	var errs []error
	if s.engine != nil {
		committing, cancel := lifetime.Until(ctx, s.log.Done()) // the last upload needs the metadata log
		defer cancel()
		err := s.engine.Close(committing)
		if err != nil && ctx.Err() != nil && s.openWAL == nil { // with a WAL store, the engine names the one at fault
			err = fmt.Errorf("the object store %s or the metadata did not answer in time; what was acknowledged is in the store, and the next start recovers it: %w",
				s.store, err)
		}
		errs = append(errs, err)
	}
	s.saveLast(ctx)
	if s.store != nil {
		errs = append(errs, s.store.Close())
	}
	if wal := s.reachedWAL.Swap(nil); wal != nil {
		errs = append(errs, (*wal).Close())
	}
	s.engine, s.store = nil, nil
	s.newest.Store(nil)
	s.reached.Store(nil)
	s.owned.Store(nil)
	return errors.Join(errs...)
}
