package stream

import (
	"context"
	"fmt"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/progress"
	"github.com/tidemark-io/tidemark/internal/engine/stream/cache"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/internal/engine/stream/pace"
	"github.com/tidemark-io/tidemark/internal/engine/stream/wal"
)

// Open begins a new epoch of the node, ends the log of the previous epoch, commits what that epoch had acknowledged but
// not committed, and starts the engine (3.6). It does so whatever happened to the process that ran the older epoch: if
// that process is still alive, anything it acknowledges after Open has returned was stored before the fence, and is
// committed.
//
// Streams that the node had open are closed in the process. After a clean [Engine.Close] there is nothing to recover,
// and Open costs one listing and two calls of the catalog. While a store or the catalog cannot be reached Open waits,
// as long as ctx allows; ctx has no part in the engine after that. Any other error of theirs is returned at once, such as
// [catalog.ErrStopped], or the refusal of a metadata log whose level does not admit streams yet.
//
// In these cases it fails and changes nothing but the node's epoch: [ErrInvalidOptions]; an [*EpochTakenError]; a log
// that is incomplete or damaged: [format.ErrCorrupt], a [*format.VersionError], an [*format.UnknownKeyError], a [*wal.WALGapError], a
// [*RecoverError]. An error that matches [catalog.ErrNodeEpochMismatch] or [ErrFenced] says that a later Open of the
// same node has begun.
func Open(ctx context.Context, o Options) (*Engine, error) {
	o = o.withDefaults()
	if err := o.check(); err != nil {
		return nil, err
	}
	began := time.Now()
	e := &Engine{options: o, prefix: format.WALPrefix{Cluster: o.Cluster, Node: o.Node}, closed: make(chan struct{})}
	e.mu.streams = map[catalog.StreamID]*Stream{}
	expected := int64(-1)
	if o.Registered > 0 {
		expected = o.Registered
	}
	epoch, err := e.register(ctx, catalog.Registration{
		ID: o.Node, Expected: expected, Incarnation: o.Incarnation, Address: o.Address, Slots: o.Slots,
	})
	if err != nil {
		return nil, err
	}
	e.node = catalog.Node{ID: o.Node, Epoch: epoch}
	start, ended, err := e.takeOver(ctx, e.node, e.prefix)
	if err != nil {
		return nil, err
	}
	if o.OrderedWAL {
		start = orderedStart(start)
	}
	if recorded, _ := o.Catalog.View().Node(o.Node); catalog.MayBeginAgain(recorded.WALStart) && o.MayJournal() {
		start = wal.OrderedFrom
	}
	progress.Step(ctx, "opening the WAL")
	if err := pace.Retry(ctx, func() error { return o.Catalog.OpenWAL(ctx, e.node, start) }); err != nil {
		return nil, err
	}
	e.run(start, ended)
	if o.Events.Opened != nil {
		o.Events.Opened(OpenedEvent{Node: e.node, Start: start, Took: time.Since(began)})
	}
	return e, nil
}

// register begins a node's next epoch (step 1).
func (e *Engine) register(ctx context.Context, r catalog.Registration) (epoch int64, err error) {
	progress.Step(ctx, "registering a new epoch")
	c := e.options.Catalog
	err = pace.Retry(ctx, func() (err error) { epoch, err = c.RegisterNode(ctx, r); return err })
	return epoch, err
}

// takeOver does everything between a node's registration and its next log: steps 1 to 6, and closing its streams
// (WAL-31). It returns where the next log may begin.
func (e *Engine) takeOver(ctx context.Context, node catalog.Node, prefix format.WALPrefix) (start int64, ended endedWAL, err error) {
	start, ended, err = e.endLog(ctx, node, prefix)
	// A later takeover deletes this log, and begins one of a later epoch. Both look like damage to one that has lost the race.
	if now, _ := e.options.Catalog.View().Node(node.ID); err != nil && now.Epoch > node.Epoch {
		return 0, ended, overtaken(node, now)
	}
	return start, ended, err
}

func overtaken(node catalog.Node, now catalog.NodeState) error {
	return fmt.Errorf("%w: node %d is in epoch %d by now, this one is %d", catalog.ErrNodeEpochMismatch, node.ID, now.Epoch, node.Epoch)
}

// endLog is [Engine.takeOver] without the interpretation of errors.
func (e *Engine) endLog(ctx context.Context, node catalog.Node, prefix format.WALPrefix) (start int64, ended endedWAL, err error) {
	progress.Step(ctx, "listing the node's WAL objects")
	if err := e.checkEpoch(ctx, node, prefix); err != nil {
		return 0, ended, err
	}
	// The log that ends must be an older epoch's: a single view has to show that the node is in this epoch and which log
	// it had. A process that slept and was overtaken would otherwise put a fence of an older epoch into a newer one's
	// log.
	state, _ := e.options.Catalog.View().Node(node.ID)
	if state.Epoch != node.Epoch {
		return 0, ended, overtaken(node, state)
	}
	start = state.WALStart
	uploader := newUploader(e.uploaderOptions(node))
	defer uploader.close()
	recovery := e.recovery(node, prefix, uploader)
	if state.WALEpoch >= 0 { // otherwise it was closed cleanly (step 2)
		found, err := recovery.recover(ctx, state.WALEpoch, state.WALStart)
		if err != nil {
			return 0, ended, err
		}
		start = found.To + format.Window
		if e.options.Events.Recovered != nil {
			e.options.Events.Recovered(found)
		}
	}
	return start, lastWAL(state), recovery.closeStreams(ctx)
}

// checkEpoch refuses an epoch that already has objects (step 1), and unknown keys (KEY-1).
func (e *Engine) checkEpoch(ctx context.Context, node catalog.Node, prefix format.WALPrefix) error {
	listed, err := e.listFromEpoch(ctx, node, prefix, 0)
	if err != nil {
		return err
	}
	for _, o := range listed {
		key, err := prefix.Parse(o.Key)
		if err != nil {
			return err
		}
		if key.Epoch >= node.Epoch {
			return &EpochTakenError{Key: o.Key, Epoch: node.Epoch}
		}
	}
	return nil
}

func (e *Engine) recovery(node catalog.Node, prefix format.WALPrefix, u *uploader) *walRecovery {
	store := e.options.WAL
	if e.options.SeparateWAL {
		store = reservedStore{store}
	}
	return &walRecovery{
		catalog: e.options.Catalog, node: node, store: store, prefix: prefix,
		readahead: e.options.Config.WALReadahead, block: e.options.Config.recoverBlock(), uploader: u,
	}
}

// uploaderOptions returns the options of an uploader that commits for a node. Without a cache it uploads what recovery
// hands it.
func (e *Engine) uploaderOptions(node catalog.Node) uploaderOptions {
	return uploaderOptions{
		data: e.options.Data, catalog: e.options.Catalog, node: node, namespace: e.options.Namespace,
		cfg: e.options.Config, events: e.options.Events,
	}
}

// run creates the parts of the engine and starts its loops.
func (e *Engine) run(start int64, ended endedWAL) {
	o := e.options
	e.ctx, e.cancel = context.WithCancel(context.Background())
	e.cache = cache.NewLogCache(o.Config.logCache(), func() { e.gate.recheck() })
	e.gate = newGate(o.Config.WALMaxUnflushed, o.Config.CacheWALSize, e.cache.MakeRoom, func() { e.uploader.kick() })
	e.history.deleted = make(chan struct{}, 1)
	e.trimmer = wal.NewTrimmer(wal.TrimEvents{Deleted: e.walDeleted, DeleteFailed: o.Events.WALDeleteFailed}, o.Config.WALTrimPersist, e.fail)
	hooks := wal.Hooks{Proof: o.Proof, Stored: e.stored, Retried: o.Events.PutRetried, Hedged: o.Events.PutHedged}
	e.uploadWanted = make(chan struct{}, 1)
	hooks.MayJournal = e.mayJournal
	hooks.Full = e.wakeUploadOnRequest
	if o.SeparateWAL {
		hooks.Slow = e.UploadSoon
	}
	e.wal = wal.NewWriter(o.WAL, e.prefix, e.node.Epoch, start, o.Config.walLimits(), hooks)
	e.trimmer.Writer = e.wal
	uploads := e.uploaderOptions(e.node)
	uploads.cache, uploads.committed, uploads.gone, uploads.failed = e.cache, e.committed, e.gone, e.fail
	uploads.rewriteOf = e.rewriteOf
	e.uploader = newUploader(uploads)
	e.reader = newObjectReader(readerOptions{
		data: o.Data, catalog: o.Catalog, namespace: o.Namespace, cfg: o.Config, cache: e.cache,
		retried: o.Events.ReadRetried,
	})
	e.startMaintenance()
	e.all.Go(func() { e.trimmer.Run(e.ctx) })
	e.oldEpochsTried = make(chan struct{})
	e.all.Go(func() { e.removeOldEpochs(e.ctx, e.node, e.prefix, ended) })
	e.all.Go(func() { e.keepMovingStart(e.ctx) })
	e.all.Go(e.uploadOnRequest)
	if o.SeparateWAL {
		e.all.Go(e.keepReserve)
	}
}
