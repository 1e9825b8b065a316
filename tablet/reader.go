package tablet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/tidemark-io/tidemark/internal/base/lifetime"
	"github.com/tidemark-io/tidemark/internal/base/ratelog"
	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
	"github.com/tidemark-io/tidemark/objstore"
)

// The defaults of [ReaderOptions.PollInterval].
const directoryPollInterval, bucketPollInterval = 250 * time.Millisecond, time.Second

// ReaderOptions configure [OpenReader]. The zero value is usable.
type ReaderOptions struct {
	// PollInterval is how often the reader looks for new rows of all tablets. A poll that finds none usually makes two requests. The
	// default is 250 ms for a directory, and 1 s for a cloud.
	PollInterval time.Duration
	// MemoryBytes, Objects, Logger and WAL are as in [Options].
	MemoryBytes int64
	Objects     objstore.Store
	Logger      *slog.Logger
	WAL         WALStore
}

// Reader is a store that is open only for reading, while any other process may write to it.
type Reader struct {
	objects  objstore.Store
	wal      readerWAL
	streams  *stream.Follower
	state    atomic.Pointer[meta.State] // at least as new as what streams shows
	cluster  string
	memory   *callMemory
	counters counters

	life   context.Context
	stop   context.CancelCauseFunc
	poller sync.WaitGroup

	mu       sync.Mutex
	failure  error // of the last poll in the background
	watchers map[*func()]bool
}

// OpenReader opens the store at a location for reading; see [Open]. It only lists and gets objects, and fences nobody, so any number
// of readers can run beside the writer and its successors. ctx bounds only this call. The caller closes the reader.
//
// A reader shows a row once it is durable, which may be before its append has returned. Every later writer has that row at the same
// offset. A reader that finds the store damaged or rolled back stops, and its calls fail with [ErrCorrupt].
//
// A location without a store is an [ErrNotFound]. A store with [Options.Etcd] and that of a server are refused with [ErrInUse].
func OpenReader(ctx context.Context, location string, o ReaderOptions) (*Reader, error) {
	config, err := engineConfig(location, o.Objects, o.MemoryBytes)
	switch {
	case err != nil:
		return nil, err
	case o.PollInterval < 0:
		return nil, invalid("PollInterval is %v", o.PollInterval)
	case o.PollInterval == 0 && streamhost.IsLocalStore(config.Store):
		o.PollInterval = directoryPollInterval
	case o.PollInterval == 0:
		o.PollInterval = bucketPollInterval
	}
	objects, err := openObjects(ctx, config.Store, o.Objects, true, o.MemoryBytes)
	if err != nil {
		return nil, openError(config, err)
	}
	r := &Reader{memory: newCallMemory(o.MemoryBytes), watchers: map[*func()]bool{}}
	r.objects = r.counters.observe(objects)
	err = r.openWAL(ctx, o.WAL, &config)
	if err == nil {
		err = r.start(ctx, config)
	}
	if err != nil {
		return nil, openError(config, errors.Join(err, r.objects.Close()))
	}
	r.life, r.stop = context.WithCancelCause(context.Background())
	logger := ratelog.New(cmp.Or(o.Logger, slog.Default()))
	r.poller.Go(func() { r.keepPolling(o.PollInterval, logger) })
	return r, nil
}

// errNotFollowable refuses a store with several WALs, which a reader would all have to poll.
var errNotFollowable = kindError{ErrInUse, errors.New("the store belongs to a server or to processes that use etcd, which a reader " +
	"cannot follow; read from the server with package tableclient, or open the store with Options.Etcd")}

// start finds the store's catalog, and polls for the first time.
func (r *Reader) start(ctx context.Context, config streamhost.Config) error {
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()
	settings, err := config.EngineConfig()
	if err != nil {
		return err
	}
	retrying := stream.Retrying(r.objects)
	lister := &storecatalog.Lister{}
	survey, err := lister.Look(ctx, retrying)
	clusters := survey.Clusters()
	switch {
	case err != nil:
		return err
	case len(clusters) == 0:
		return fmt.Errorf("the store was %w; Open creates it", ErrNotFound)
	case len(clusters) > 1 || survey.Generation == 0:
		return errNotFollowable
	}
	r.cluster = clusters[0]
	saved := &storecatalog.Follower{Store: retrying, Cluster: clusters[0], Lister: lister}
	load := func(ctx context.Context) (catalog.View, error) {
		state, err := saved.Load(ctx)
		if err != nil {
			return nil, err
		}
		if !mayUse(state, streamhost.Library) {
			return nil, errNotFollowable
		}
		if err := r.wal.check(ctx, state); err != nil {
			return nil, err
		}
		r.state.Store(state)
		return state.View(), nil
	}
	r.streams = stream.NewFollower(r.objects, format.WALPrefix{Cluster: clusters[0], Node: onlyNode}, settings, load)
	if err := r.streams.Poll(ctx); err != nil {
		r.streams.Close()
		return err
	}
	return nil
}

func (r *Reader) keepPolling(interval time.Duration, logger *slog.Logger) {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	warnings := rate.Sometimes{Interval: time.Minute}
	for {
		select {
		case <-tick.C:
		case <-r.life.Done():
			return
		}
		err := r.poll(r.life)
		if err != nil && r.life.Err() == nil {
			r.counters.failures.Add(1)
			warnings.Do(func() { logger.Warn("looking for new rows failed; retrying", "error", err) })
		}
		r.mu.Lock()
		r.failure = err
		r.mu.Unlock()
	}
}

func (r *Reader) poll(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	ctx, end := lifetime.Until(ctx, r.life.Done())
	defer end()
	defer r.wakeWatchers()
	err := classify(r.streams.Poll(ctx))
	if errors.Is(err, ErrCorrupt) { // a later poll could succeed, and show other rows at the same offsets
		r.stop(fmt.Errorf("the reader has stopped, because the store is damaged or was restored from a copy: %w", err))
	}
	return err
}

// pollFailure returns why the reader may be behind, or nil.
func (r *Reader) pollFailure() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.failure != nil {
		return fmt.Errorf("the reader cannot look for new rows: %w", r.failure)
	}
	return nil
}

// watch calls wake after each poll and when the reader closes, until unwatch is called.
func (r *Reader) watch(wake func()) (unwatch func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.watchers[&wake] = true
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.watchers, &wake)
	}
}

func (r *Reader) wakeWatchers() {
	r.mu.Lock()
	watchers := slices.Collect(maps.Keys(r.watchers))
	r.mu.Unlock()
	for _, wake := range watchers {
		(*wake)()
	}
}

// Names returns the names of the store's tablets in order, as of the last poll.
func (r *Reader) Names() []string { return namesOf(r.state.Load()) }

// Close stops polling and frees the reader's connections. Calls on its followers fail with [ErrClosed]. It may be repeated.
func (r *Reader) Close() error {
	r.stop(fmt.Errorf("the reader is %w", ErrClosed))
	r.poller.Wait()
	r.wakeWatchers()
	r.streams.Close()
	return r.objects.Close()
}
