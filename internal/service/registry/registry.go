package registry

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/meta"
)

const (
	// requestTime bounds a call that waits for the metadata log.
	requestTime = 8 * time.Second
	// helpTime is how long a reader tries to apply another's commit, and helpPause how long readers then leave it.
	helpTime  = 2 * time.Second
	helpPause = 10 * time.Second
	// maxParsers bounds the definitions from callers that are parsed or compared at once.
	maxParsers = 2
	// largeBytes is the cost above which it is only one.
	largeBytes = 16 << 20
)

// Log is the part of [meta.Log] that the registry uses.
type Log interface {
	View() *meta.State
	CatchUp(ctx context.Context) error
	Propose(ctx context.Context, commands ...meta.Command) ([]meta.Result, error)
}

// Registry is the schema registry of a cluster, as one node serves it. It is safe for concurrent use, and has no goroutine.
// Errors that are not a [*wire.Error] and match none of package schema leave the outcome of a change unknown.
type Registry struct {
	log Log
	// parseBytes bounds the cost of a definition from a caller, unless it is 0. Stored schemas are parsed whatever they cost.
	parseBytes   int64
	state        atomic.Pointer[State]
	nextHelp     atomic.Int64 // Unix nanoseconds
	parsingBytes atomic.Int64 // the most that the calls with a turn to parse may take

	// Taken in this order.
	changing chan struct{} // one change at a time on this node, which would otherwise compete for the commit
	parsing  *semaphore.Weighted
	decoding sync.Mutex // the next state
}

// New returns the registry in a metadata log. It reads nothing yet. parseBytes bounds the memory that parsing a new schema takes,
// and half as much is for a cache. 0 is no bound.
func New(log Log, parseBytes int64) *Registry {
	r := &Registry{log: log, parseBytes: parseBytes, changing: make(chan struct{}, 1), parsing: semaphore.NewWeighted(maxParsers)}
	r.state.Store(&State{cache: &schema.Cache{MaxBytes: min(parseBytes/2, schema.MaxCacheBytes)}})
	return r
}

// HeldBytes returns about the most memory that parsed schemas take now: the cached ones, and those being parsed or compared.
// It does not wait for a parse.
func (r *Registry) HeldBytes() int64 { return r.parsingBytes.Load() + r.state.Load().cache.Bytes() }

// Local returns the state as far as this node has applied the log. It does not wait.
func (r *Registry) Local() (*State, error) {
	if s := r.state.Load(); s.describes(r.log.View()) {
		return s, nil
	}
	r.decoding.Lock()
	defer r.decoding.Unlock()
	s, view := r.state.Load(), r.log.View()
	if s.describes(view) {
		return s, nil
	}
	s, err := s.next(view)
	if err != nil {
		return nil, err
	}
	r.state.Store(s)
	return s, nil
}

func (r *Registry) caughtUp(ctx context.Context) (*State, error) {
	if err := r.log.CatchUp(ctx); err != nil {
		return nil, err
	}
	return r.Local()
}

// State returns a state with every change that any node acknowledged before the call.
func (r *Registry) State(ctx context.Context) (*State, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTime)
	defer cancel()
	s, err := r.caughtUp(ctx)
	if err != nil || !s.pending() || r.helpFailed() {
		return s, err
	}
	// After a recovery from the store, an acknowledged commit may be pending. While the store is unavailable, one that was never
	// acknowledged is, and must not stop readers.
	help, cancel := context.WithTimeout(context.WithoutCancel(ctx), helpTime)
	defer cancel()
	if err := r.finish(help, s); err != nil {
		r.nextHelp.Store(time.Now().Add(helpPause).UnixNano())
	}
	return r.Local()
}

// helpFailed reports whether a reader has recently failed to apply a pending commit.
func (r *Registry) helpFailed() bool { return time.Now().UnixNano() < r.nextHelp.Load() }

// finish applies a pending commit whose author may have failed before the catalog had it.
func (r *Registry) finish(ctx context.Context, s *State) error {
	// This swap never succeeds, but like any on its key it returns only once the catalog is saved.
	if _, err := r.propose(ctx, meta.CasKv{Key: commitKey, Expected: math.MaxUint64}); err != nil {
		return err
	}
	return r.apply(ctx, s.commit)
}

// apply copies the writes of a commit that the catalog has. Several nodes may do so at once.
func (r *Registry) apply(ctx context.Context, commit commitRecord) error {
	view := r.log.View()
	var applied uint64
	if pair, ok := view.Get(appliedKey); ok {
		if err := decodeRecord(appliedKey, pair.Value, &applied); err != nil {
			return err
		}
	}
	if applied >= commit.Number {
		return nil
	}
	var swaps []meta.Command
	swap := func(key string, value []byte) {
		// A pair is written once for each commit. Another write would fail the swap of the next commit.
		if present, _ := view.Get(key); !bytes.Equal(present.Value, value) {
			swaps = append(swaps, meta.CasKv{Key: key, Expected: present.Version, Value: value})
		}
	}
	for _, w := range commit.Writes {
		swap(w.Key, append([]byte{recordFormat}, w.Record...))
	}
	swap(appliedKey, encodeRecord(commit.Number))
	_, err := r.propose(ctx, swaps...)
	return err
}

// propose returns the result of the last command.
func (r *Registry) propose(ctx context.Context, commands ...meta.Command) (meta.Result, error) {
	results, err := r.log.Propose(ctx, commands...)
	if err != nil {
		return meta.Result{}, err
	}
	for _, result := range results {
		err = errors.Join(err, result.Err())
	}
	return results[len(results)-1], err
}

// change commits the writes that plan derives from the newest state. plan runs again if that state is overtaken.
func (r *Registry) change(ctx context.Context, plan func(context.Context, *State) ([]write, error)) error {
	ctx, cancel := context.WithTimeout(ctx, requestTime)
	defer cancel()
	select {
	case r.changing <- struct{}{}:
		defer func() { <-r.changing }()
	case <-ctx.Done():
		return ctx.Err()
	}
	for ctx.Err() == nil {
		s, err := r.caughtUp(ctx)
		if err != nil {
			return err
		}
		if s.pending() {
			if err := r.finish(ctx, s); err != nil {
				return err
			}
			continue
		}
		writes, err := plan(ctx, s)
		if err != nil || len(writes) == 0 {
			return err
		}
		committed, err := r.commit(ctx, s, writes)
		if committed || err != nil {
			return err
		}
	}
	return ctx.Err()
}

func (r *Registry) commit(ctx context.Context, s *State, writes []write) (committed bool, err error) {
	commit := commitRecord{Number: s.commit.Number + 1, Writes: writes}
	value := encodeRecord(commit)
	if len(value) > meta.MaxValueBytes {
		return false, fmt.Errorf("%w: compressed, it takes %d bytes to store, and the limit is %d", schema.ErrTooLarge, len(value), meta.MaxValueBytes)
	}
	result, err := r.propose(ctx, meta.CasKv{Key: commitKey, Expected: s.commitVersion, Value: value})
	if err != nil || !result.Swapped {
		return false, err
	}
	return true, r.apply(ctx, commit)
}
