package tablet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/base/clock"
	"github.com/tidemark-io/tidemark/internal/base/lifetime"
	"github.com/tidemark-io/tidemark/internal/base/ratelog"
	bucket "github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Options configure [Open]. The zero value is usable.
type Options struct {
	// Etcd lets several processes have the store open, each with other tablets. Use it with a store always or never.
	Etcd Etcd
	// PutInterval is the least time between two PUTs of appends, unless they are full. It bounds the cost of requests, and does not
	// delay an append to an idle store. By default, small appends and those that a caller waits for have none in a directory on
	// a local disk, and others have 5 ms. For a cloud it is 250 ms, or 50 ms while a caller waits. Negative is none.
	PutInterval time.Duration
	// WriterTTL is how long an idle writer's sequence numbers are remembered. The default is 7 days.
	WriterTTL time.Duration
	// Logger gets the failures of background work, which is retried. The default is [slog.Default].
	Logger *slog.Logger
	// MemoryBytes is about the most that the store keeps on the heap, for any number of callers, if each append is much smaller. That
	// includes caches, appends in flight, reads in progress, uploads and compaction, but not the batches that a read has yielded. It is
	// at least 64 MiB. With 0 the caches grow to about 300 MiB, uploads and compaction can take as much again, and each read 8 MiB.
	MemoryBytes int64
	// Objects replaces the location, which must then be empty. The caller closes it after the store. It gets the defaults of a
	// directory if its String is an absolute path or begins with mem:, and otherwise those of a cloud.
	Objects objstore.Store
	// WAL gives the write-ahead log a store of its own. The default of PutInterval is then that of this store.
	WAL WALStore
}

// Etcd locates shared metadata. It needs the package tablet/etcd.
type Etcd struct {
	// URL is etcd://HOST:PORT,HOST:PORT/NAME, or etcds:// for TLS. Each store needs a NAME of its own.
	URL string
	// CACert, Cert and Key name files, and User is NAME:PASSWORD, as for etcdctl. Each may be empty.
	CACert, Cert, Key, User string
}

// Store is an open directory or bucket of tablets. Its tablets share their PUTs and caches.
type Store struct {
	options      Options
	objects      objstore.Store
	clock        *clock.Clock
	metadata     *metadata
	streams      *streamhost.Host
	tables       *tablecatalog.Catalog
	snapshotRate *rate.Limiter
	memory       *callMemory
	counters     *counters
	failures     *slog.Logger // counts its warnings

	// ownership ends when the process is fenced, and life also when Close is called. Each has the reason as its cause.
	ownership, life context.Context
	fence, stop     context.CancelCauseFunc
	calls           sync.WaitGroup // and loops, which end with life

	// working ends with ownership, or when Close no longer waits for releases and for catchUp.
	working              context.Context
	stopWorking          context.CancelFunc
	workers              sync.WaitGroup
	catchUpNow, caughtUp chan struct{}

	isClosing atomic.Bool
	closed    chan struct{}
	closeErr  error // set before closed is closed

	// mu is taken before the locks of tablets. Close ends life and working under it, so that nothing joins their groups afterwards.
	mu       sync.Mutex
	tablets  map[string]*Tablet         // by full name; nil while one is being opened
	releases map[string]*release        // unfinished ones, by full name
	retained map[meta.TableID]time.Time // when the retention was applied, if that was recently
}

// Open opens the store at a location, and creates it if need be. That is the path of a directory, or with the package tablet/s3 or tablet/cloud
// the URL of an existing bucket, such as s3://BUCKET/PREFIX?region=eu-central-1. ctx bounds only this call. The caller closes the store.
//
// Without [Options.Etcd], whoever had the store open gets [ErrFenced] from its next append, and within a minute from all calls. That
// can also happen if Open fails, but not if it refuses a store that is damaged or that a later version has written. The first Open by a
// later version upgrades the store, which cannot be undone. Of several calls at once, one gets the store, and the others get ErrFenced from
// Open or afterwards. The store of a server is refused with [ErrInUse].
func Open(ctx context.Context, location string, o Options) (*Store, error) {
	o.Logger = ratelog.New(cmp.Or(o.Logger, slog.Default()))
	config, err := engineConfig(location, o.Objects, o.MemoryBytes)
	switch {
	case err != nil:
		return nil, err
	case o.WriterTTL < 0:
		return nil, invalid("WriterTTL is %v", o.WriterTTL)
	}
	if err := config.CheckStores(); err != nil {
		return nil, invalid("%v", err)
	}
	config.Streams.WALBatchInterval = o.PutInterval
	objects, err := openObjects(ctx, config.Store, o.Objects, false, o.MemoryBytes)
	if err != nil {
		return nil, openError(config, err)
	}
	opening := opener{options: o, config: config, counters: &counters{}}
	opening.objects = opening.counters.observe(objects)
	if err := opening.openWAL(ctx); err != nil {
		return nil, openError(config, errors.Join(err, opening.objects.Close()))
	}
	opening.clock = newClock(config.Store, opening.objects)
	stopChecking := checkInBackground(ctx, opening.clock)
	open := opening.withEtcd
	if o.Etcd == (Etcd{}) {
		open = opening.takeOver
	}
	s, err := open(ctx)
	stopChecking()
	if err != nil {
		return nil, openError(config, errors.Join(err, opening.objects.Close()))
	}
	return s, nil
}

func openError(config streamhost.Config, err error) error {
	return fmt.Errorf("opening the tablets at %s: %w", streamhost.PublicURL(config.Store), classify(err))
}

// opener has what the attempts of an [Open] share.
type opener struct {
	options  Options
	config   streamhost.Config
	objects  objstore.Store
	wal      objstore.Store // nil if the WAL is in objects
	clock    *clock.Clock
	counters *counters
}

func (o opener) withEtcd(ctx context.Context) (*Store, error) {
	if err := streamhost.Probe(ctx, o.objects); err != nil {
		return nil, err
	}
	if err := streamhost.AdmitWALStore(ctx, o.objects, o.wal); err != nil {
		return nil, err
	}
	m, err := joinEtcd(ctx, o.options.Etcd, stream.Retrying(o.objects), o.clock)
	if err != nil {
		return nil, err
	}
	return o.run(ctx, m)
}

// takeOver begins again if a process with an earlier claim has got in the way, which it can do only once: in its last save, or by
// marking a new store. It yields to a later claim, so that processes do not fence each other in turn.
func (o opener) takeOver(ctx context.Context) (*Store, error) {
	const attempts = 4
	retrying := stream.Retrying(o.objects)
	for attempt := 1; ; attempt++ {
		c, err := claimStore(ctx, o.objects, o.admitWAL)
		if err != nil {
			return nil, err
		}
		var s *Store
		m, err := takeOverCatalog(ctx, retrying, c, o.clock)
		if err == nil {
			s, err = o.run(ctx, m)
		}
		if err == nil || ctx.Err() != nil {
			return s, err
		}
		if overtaken := storecatalog.CheckClaim(ctx, o.objects, c.generation); errors.Is(overtaken, storecatalog.ErrTakenOver) {
			return nil, overtaken
		}
		_, isMarked := errors.AsType[*streamhost.ForeignStoreError](err)
		mayPass := isMarked || mayBeRaceWithSave(err)
		if !mayPass || attempt == attempts || backoff.Sleep(ctx, 100*time.Millisecond) != nil {
			return nil, err
		}
	}
}

// run starts a store. After an error the metadata is closed, and the objects are not.
func (o opener) run(ctx context.Context, m *metadata) (_ *Store, err error) {
	s := &Store{
		options: o.options, objects: o.objects, clock: o.clock, counters: o.counters, metadata: m, snapshotRate: bucket.NewSnapshotRate(),
		memory:     newCallMemory(o.options.MemoryBytes),
		catchUpNow: make(chan struct{}), caughtUp: make(chan struct{}), closed: make(chan struct{}),
		tablets: map[string]*Tablet{}, releases: map[string]*release{}, retained: map[meta.TableID]time.Time{},
	}
	s.ownership, s.fence = context.WithCancelCause(context.Background())
	s.life, s.stop = context.WithCancelCause(s.ownership)
	s.working, s.stopWorking = context.WithCancel(s.ownership)
	s.failures = slog.New(failureHandler{Handler: o.options.Logger.Handler(), store: s})
	s.tables = tablecatalog.New(m.log, tablecatalog.Options{})
	s.streams, err = streamhost.Open(ctx, m.log, m.member, o.config, streamhost.Options{
		OpenStore: func(context.Context) (objstore.Store, error) { return borrowed{o.objects}, nil },
		Fail:      s.stopFenced, Observe: s.observe, Exclusive: m.generation != 0, Probed: true, Log: s.failures,
		OpenWALStore: o.lendWAL(), Clock: s.clock, Lister: m.lister,
	})
	if err != nil {
		return nil, errors.Join(err, m.close())
	}
	s.calls.Go(s.watchOwnership)
	if err := s.start(ctx); err != nil {
		s.fence(err)
		_ = s.close(s.ownership) // it says that it could not close cleanly
		return nil, err
	}
	s.calls.Go(s.maintain)
	s.calls.Go(func() { s.watchClock(streamhost.IsLocalStore(o.config.Store)) })
	s.workers.Go(s.catchUp)
	context.AfterFunc(s.ownership, s.abandon) // which ends the calls that wait
	return s, nil
}

// start fences the former process of this node and recovers its appends.
func (s *Store) start(ctx context.Context) error {
	ctx, cancel := lifetime.Until(ctx, s.life.Done())
	defer cancel()
	err := s.metadata.upgrade(ctx)
	if err == nil {
		_, err = s.streams.Engine(ctx)
	}
	if err == nil {
		err = s.rewindClock(ctx)
	}
	if err == nil {
		err = s.streams.SaveCatalog(ctx)
	}
	return s.explain(ctx, err)
}

// Names returns the names of the store's tablets in order, whether they are open or not.
func (s *Store) Names() []string { return namesOf(s.metadata.log.View()) }

func namesOf(state *meta.State) (names []string) {
	for table := range state.Tables() {
		names = append(names, strings.TrimPrefix(table.Name, protocol.DefaultDatabase+"."))
	}
	slices.Sort(names)
	return names
}

// WriterID identifies an idempotent writer in all tablets of a store. The zero value is no writer.
type WriterID int64

// NewWriterID returns an id that the store has never given out. It stays valid when the store is opened again.
func (s *Store) NewWriterID(ctx context.Context) (WriterID, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	member := s.metadata.member
	block, err := s.metadata.log.Do(ctx, meta.AllocateProducerIDs{Node: member.Node(), NodeEpoch: member.Epoch(), Count: 2})
	if err == nil {
		err = s.streams.SaveCatalog(ctx)
	}
	if err != nil {
		return 0, s.explain(ctx, err)
	}
	return WriterID(block.ID + 1), nil // the first of a block may be 0
}

func (s *Store) openTablets() []*Tablet {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Collect(maps.Values(s.tablets)), func(t *Tablet) bool { return t == nil })
}
