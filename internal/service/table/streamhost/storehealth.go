package streamhost

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/objstore"
)

const (
	// slowCall is the time from which a small request counts as slow. A call has as long again for each slowCallBytes that it transfers.
	slowCall      = time.Second
	slowCallBytes = 1 << 20
	// testBytes takes several packets, so that a link which loses only full ones fails the test.
	testBytes = 16 << 10
	// testKeys is how many keys a node's tests take in turn: some stores allow one write a second to a key, and tests overlap.
	testKeys = 16
)

// storeHealth watches a node's calls of one store. A call that fails or is slow raises a doubt, which only a successful test ends.
// The call itself decides nothing, since it may have failed for its key or its size, and would then do so on any node.
type storeHealth struct {
	doubts, cleared atomic.Uint64 // how many were raised, and how many of those came before a successful test
	tests           atomic.Uint64

	mu      sync.Mutex
	written []string // by tests, and not deleted yet
}

func (h *storeHealth) doubt()          { h.doubts.Add(1) }
func (h *storeHealth) isInDoubt() bool { return h.doubts.Load() > h.cleared.Load() }

// testError says that a store fails a write, a read or a listing.
type testError struct {
	work string
	err  error
}

func (e *testError) Error() string { return fmt.Sprintf("its %s fail: %v", e.work, e.err) }
func (e *testError) Unwrap() error { return e.err }

// test writes an object of a node's own, reads an existing one and lists, all at once. The error is a [*testError].
func (h *storeHealth) test(ctx context.Context, store objstore.Store, node int32, existing string) error {
	raised := h.doubts.Load()
	key := fmt.Sprintf("%snode-%d-%d", objstore.ProbePrefix, node, h.tests.Add(1)%testKeys)
	h.noteWritten(key)
	var calls errgroup.Group
	try := func(work string, call func() error) {
		calls.Go(func() error {
			if err := call(); err != nil {
				return &testError{work: work, err: err}
			}
			return nil
		})
	}
	try("writes", func() error { return store.Put(ctx, key, make([]byte, testBytes)) })
	try("reads", func() error {
		_, err := store.Get(ctx, existing)
		return err
	})
	try("listings", func() error {
		_, err := store.List(ctx, objstore.ListRequest{Prefix: path.Dir(existing) + "/", Limit: 1}) // a folder without deleted objects
		return err
	})
	if err := calls.Wait(); err != nil {
		return err
	}
	h.cleared.Store(raised) // if a later test has stored more, that costs one more test
	return nil
}

func (h *storeHealth) noteWritten(key string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !slices.Contains(h.written, key) {
		h.written = append(h.written, key)
	}
}

// deleteWritten makes one attempt. Later tests overwrite what stays, and [objstore.Probe] removes it after a day.
func (h *storeHealth) deleteWritten(ctx context.Context, store objstore.Store) {
	h.mu.Lock()
	keys := h.written
	h.written = nil
	h.mu.Unlock()
	if len(keys) > 0 {
		_ = store.Delete(ctx, keys...)
	}
}

// watch returns a store whose calls raise doubts. Failed deletes raise none: no client waits for them, and the jobs that delete
// report their own failures.
func (h *storeHealth) watch(store objstore.Store) objstore.Store {
	return objstore.Observed(timedStore{Store: store, health: h}, objstore.Events{Called: func(e objstore.CalledEvent) {
		isAnswer := e.Err == nil || errors.Is(e.Err, objstore.ErrNotFound) || errors.Is(e.Err, objstore.ErrExists)
		if !isAnswer && !errors.Is(e.Err, context.Canceled) && e.Op.Class() != objstore.ClassDelete {
			h.doubt()
		}
	}})
}

// timedStore raises a doubt while a call is still under way, since one that hangs may never end.
type timedStore struct {
	objstore.Store
	health *storeHealth
}

func (s timedStore) timer(bytes int) *time.Timer {
	return time.AfterFunc(slowCall*time.Duration(1+bytes/slowCallBytes), s.health.doubt)
}

// Put implements [objstore.Store].
func (s timedStore) Put(ctx context.Context, key string, data []byte) error {
	defer s.timer(len(data)).Stop()
	return s.Store.Put(ctx, key, data)
}

// PutIfAbsent implements [objstore.Store].
func (s timedStore) PutIfAbsent(ctx context.Context, key string, data []byte) error {
	defer s.timer(len(data)).Stop()
	return s.Store.PutIfAbsent(ctx, key, data)
}

// Get implements [objstore.Store].
func (s timedStore) Get(ctx context.Context, key string) ([]byte, error) {
	defer s.timer(0).Stop()
	return s.Store.Get(ctx, key)
}

// ReadRange implements [objstore.Store].
func (s timedStore) ReadRange(ctx context.Context, key string, p []byte, off int64) error {
	defer s.timer(len(p)).Stop()
	return s.Store.ReadRange(ctx, key, p, off)
}

// Head implements [objstore.Store].
func (s timedStore) Head(ctx context.Context, key string) (objstore.Info, error) {
	defer s.timer(0).Stop()
	return s.Store.Head(ctx, key)
}

// List implements [objstore.Store].
func (s timedStore) List(ctx context.Context, request objstore.ListRequest) (objstore.Page, error) {
	defer s.timer(0).Stop()
	return s.Store.List(ctx, request)
}
