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
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/base/lifetime"
	"github.com/tidemark-io/tidemark/internal/base/ratelog"
	"github.com/tidemark-io/tidemark/internal/table/storecatalog"
	"github.com/tidemark-io/tidemark/internal/table/streamhost"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	bucket "github.com/tidemark-io/tidemark/internal/table/tablet"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/dir"
	"github.com/tidemark-io/tidemark/stream"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
	"github.com/tidemark-io/tidemark/tablet/internal/driver"
	"github.com/tidemark-io/tidemark/vfs"
)

// Options configure [Open]. The zero value is usable.
type Options struct {
	// Etcd lets several processes have the store open, each with other tablets. Use it with a store always or never.
	Etcd Etcd
	// PutInterval is the least time between two PUTs of appends, unless they are full. It bounds the cost of requests, and does not
	// delay an append to an idle store. The default is 5 ms for a directory. For a cloud it is 250 ms, or 50 ms while a caller
	// waits. Negative is none.
	PutInterval time.Duration
	// WriterTTL is how long an idle writer's sequence numbers are remembered. The default is 7 days.
	WriterTTL time.Duration
	// Logger gets the failures of background work, which is retried. The default is [slog.Default].
	Logger *slog.Logger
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
	metadata     *metadata
	streams      *streamhost.Host
	tables       *tablecatalog.Catalog
	snapshotRate *rate.Limiter

	// ownership ends when the process is fenced, and life also when the store is closed. Each has the reason as its cause.
	ownership, life context.Context
	fence, stop     context.CancelCauseFunc
	background      sync.WaitGroup
	shutdown        sync.Once

	// opening is held for reading while a tablet is being opened. It is taken before mu.
	opening sync.RWMutex
	mu      sync.Mutex
	tablets map[string]*Tablet // by full name; nil while one is being opened
}

// Open opens the store at a location, and creates it if need be. That is the path of a directory, or with the package tablet/cloud the URL
// of an existing bucket, such as s3://BUCKET/PREFIX?region=eu-central-1. ctx bounds only this call. The caller closes the store.
//
// Without [Options.Etcd], whoever had the store open gets [ErrFenced] from its next append, and within a minute from all calls.
// The store of a server is refused with [ErrInUse].
func Open(ctx context.Context, location string, o Options) (*Store, error) {
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
	o.Logger = ratelog.New(o.Logger)
	switch {
	case location == "":
		return nil, invalid("a store needs a directory or a URL")
	case o.WriterTTL < 0:
		return nil, invalid("WriterTTL is %v", o.WriterTTL)
	}
	// The former owner may be saving its catalog at this moment, but it stops after that save.
	const attempts = 4
	for attempt := 1; ; attempt++ {
		s, err := open(ctx, location, o)
		if err == nil {
			return s, nil
		}
		_, isUnusable := errors.AsType[*streamhost.StoreError](err)
		mayPass := storecatalog.IsStale(err) || errors.Is(err, storecatalog.ErrTakenOver) || errors.Is(err, storecatalog.ErrCorrupt) ||
			(errors.Is(err, objstore.ErrNotFound) && !isUnusable)
		if !mayPass || o.Etcd != (Etcd{}) || attempt == attempts || backoff.Sleep(ctx, 100*time.Millisecond) != nil {
			return nil, fmt.Errorf("opening the tablets at %s: %w", streamhost.PublicURL(location), classify(err))
		}
	}
}

func openObjects(ctx context.Context, location string) (objstore.Store, error) {
	path, isLocal, err := streamhost.LocalPath(location)
	switch {
	case err != nil:
		return nil, err
	case isLocal:
		return dir.Open(vfs.OS(), path)
	case driver.OpenCloud == nil:
		return nil, invalid(`to use a URL, import _ "github.com/tidemark-io/tidemark/tablet/cloud"`)
	}
	return driver.OpenCloud(ctx, location)
}

func open(ctx context.Context, location string, o Options) (*Store, error) {
	objects, err := openObjects(ctx, location)
	if err != nil {
		return nil, err
	}
	s := &Store{options: o, snapshotRate: bucket.NewSnapshotRate(), tablets: map[string]*Tablet{}}
	if err := s.openMetadata(ctx, objects); err != nil {
		return nil, errors.Join(err, objects.Close())
	}
	s.ownership, s.fence = context.WithCancelCause(context.Background())
	s.life, s.stop = context.WithCancelCause(s.ownership)
	s.tables = tablecatalog.New(s.metadata.log, func(context.Context) error { return nil })
	config := streamhost.Config{Store: location, Streams: streamhost.StreamConfig{WALBatchInterval: o.PutInterval}}
	s.streams, err = streamhost.Open(ctx, s.metadata.log, s.metadata.member, config, streamhost.Options{
		OpenStore: func(ctx context.Context) (objstore.Store, error) { return openObjects(ctx, location) },
		Fail:      s.stopFenced, Observe: s.observe, Exclusive: s.metadata.generation != 0,
		Log: slog.New(whileOwned{o.Logger.Handler(), s.ownership}),
	})
	if err != nil {
		return nil, errors.Join(err, s.metadata.close(), objects.Close())
	}
	s.background.Go(func() {
		defer func() { _ = objects.Close() }() // from here on it is only read
		s.watchOwnership(objects)
	})
	if err := s.start(ctx); err != nil {
		s.fence(err)
		s.abandon()
		return nil, err
	}
	s.background.Go(s.maintain)
	context.AfterFunc(s.ownership, s.abandon) // which ends the calls that wait
	return s, nil
}

func (s *Store) openMetadata(ctx context.Context, objects objstore.Store) (err error) {
	if err := streamhost.Probe(ctx, objects); err != nil {
		return err
	}
	if s.options.Etcd == (Etcd{}) {
		s.metadata, err = takeOverCatalog(ctx, stream.Retrying(objects))
	} else {
		s.metadata, err = joinEtcd(ctx, s.options.Etcd, stream.Retrying(objects))
	}
	return err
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
		err = s.streams.SaveCatalog(ctx)
	}
	return s.explain(err)
}

func (s *Store) stopFenced(cause error) {
	if s.metadata.generation != 0 { // the causes have advice for a server
		s.fence(fmt.Errorf("%w: %w", ErrFenced, storecatalog.ErrTakenOver))
		return
	}
	s.fence(fmt.Errorf("%w: this process has lost its tablets, as after a long pause, and must open the store again: %w", ErrFenced, cause))
}

// watchOwnership stops the store when another process has taken its place.
func (s *Store) watchOwnership(objects objstore.Store) {
	if s.metadata.generation != 0 {
		if err := s.metadata.watchClaim(s.life, objects); err != nil {
			s.stopFenced(err)
		}
		return
	}
	select {
	case <-s.life.Done():
	case <-s.metadata.member.Lost():
		s.stopFenced(s.metadata.member.Err())
	}
}

// Names returns the names of the store's tablets in order, whether they are open or not.
func (s *Store) Names() []string {
	names := s.tables.Names("")
	for i, name := range names {
		names[i] = strings.TrimPrefix(name, protocol.DefaultDatabase+".")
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
		return 0, s.explain(err)
	}
	return WriterID(block.ID + 1), nil // the first of a block may be 0
}

// Close waits for the appends in flight, closes the open tablets, and releases the store. If it fails, as when ctx ends first, nothing
// that was acknowledged is lost: the next [Open] recovers it. It may be repeated.
func (s *Store) Close(ctx context.Context) (err error) {
	s.stop(fmt.Errorf("the store is %w", ErrClosed))
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.ownership, cancel)()
	s.shutdown.Do(func() { err = s.close(ctx) })
	return cmp.Or(context.Cause(s.ownership), classify(err))
}

// abandon ends a store that is fenced, as a crash would.
func (s *Store) abandon() {
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	s.shutdown.Do(func() { _ = s.close(ended) }) // it says that it could not close cleanly
}

func (s *Store) close(ctx context.Context) error {
	s.background.Wait()
	s.opening.Lock()
	defer s.opening.Unlock()
	var closing errgroup.Group
	for _, t := range s.openTablets() {
		closing.Go(func() error { return t.log.Close(ctx) })
	}
	return errors.Join(closing.Wait(), s.streams.Close(ctx), s.metadata.close())
}

func (s *Store) openTablets() []*Tablet {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Collect(maps.Values(s.tablets)), func(t *Tablet) bool { return t == nil })
}
