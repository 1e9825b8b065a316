package storeretry

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/objstore"
)

// StoreRetriedEvent describes a call of a store that failed temporarily and will be retried.
type StoreRetriedEvent struct {
	Op    objstore.Op
	Key   string
	Try   int // from 1
	Delay time.Duration
	Err   error
}

// Store repeats each call of a store by [Policy.Do]. An upload that fails after its start is for the caller to repeat.
//
// When the store throttles a call, new calls of its class wait for that one's pause too: a crowd of readers that went on would keep
// the store overloaded. It is safe for concurrent use.
type Store struct {
	objstore.Store
	tries int
	// Retried may be nil. It must not change once calls have begun.
	Retried func(StoreRetriedEvent)

	mu          sync.Mutex
	pausedUntil map[objstore.Class]time.Time
}

// Wrap returns a store that makes up to so many tries of each call. retried may be nil. Closing it closes s.
func Wrap(s objstore.Store, tries int, retried func(StoreRetriedEvent)) *Store {
	return &Store{Store: s, tries: tries, Retried: retried, pausedUntil: map[objstore.Class]time.Time{}}
}

// Get implements [objstore.Store].
func (s *Store) Get(ctx context.Context, key string) (data []byte, err error) {
	err = s.do(ctx, objstore.OpGet, key, func() (err error) {
		data, err = s.Store.Get(ctx, key)
		return err
	})
	return data, err
}

// ReadRange implements [objstore.Store].
func (s *Store) ReadRange(ctx context.Context, key string, p []byte, off int64) error {
	return s.do(ctx, objstore.OpReadRange, key, func() error { return s.Store.ReadRange(ctx, key, p, off) })
}

// Head implements [objstore.Store].
func (s *Store) Head(ctx context.Context, key string) (info objstore.Info, err error) {
	err = s.do(ctx, objstore.OpHead, key, func() (err error) {
		info, err = s.Store.Head(ctx, key)
		return err
	})
	return info, err
}

// List implements [objstore.Store].
func (s *Store) List(ctx context.Context, request objstore.ListRequest) (page objstore.Page, err error) {
	err = s.do(ctx, objstore.OpList, request.Prefix, func() (err error) {
		page, err = s.Store.List(ctx, request)
		return err
	})
	return page, err
}

// Put implements [objstore.Store].
func (s *Store) Put(ctx context.Context, key string, data []byte) error {
	return s.do(ctx, objstore.OpPut, key, func() error { return s.Store.Put(ctx, key, data) })
}

// PutIfAbsent implements [objstore.Store]. Its [objstore.ErrExists] may be about an earlier try of this call. Equal bytes would not
// prove that, since two processes may claim a key with the same ones, so the caller decides.
func (s *Store) PutIfAbsent(ctx context.Context, key string, data []byte) error {
	return s.do(ctx, objstore.OpPutIfAbsent, key, func() error { return s.Store.PutIfAbsent(ctx, key, data) })
}

// Create implements [objstore.Store].
func (s *Store) Create(ctx context.Context, key string) (upload objstore.Upload, err error) {
	err = s.do(ctx, objstore.OpCreate, key, func() (err error) {
		upload, err = s.Store.Create(ctx, key)
		return err
	})
	return upload, err
}

// Delete implements [objstore.Store]. It repeats only the keys that have failed.
func (s *Store) Delete(ctx context.Context, keys ...string) error {
	return s.do(ctx, objstore.OpDelete, "", func() error {
		err := s.Store.Delete(ctx, keys...)
		if some, isPartial := errors.AsType[*objstore.DeleteError](err); isPartial {
			keys = nil
			for _, failed := range some.Failed {
				keys = append(keys, failed.Key)
			}
		}
		return err
	})
}

func (s *Store) do(ctx context.Context, op objstore.Op, key string, call func() error) error {
	if left := s.pauseLeft(op.Class()); left > 0 {
		_ = backoff.Sleep(ctx, left) // the call reports the end of its context
	}
	retried := func(try int, delay time.Duration, err error) {
		if errors.Is(err, objstore.ErrThrottled) {
			s.pause(op.Class(), delay)
		}
		if s.Retried != nil {
			s.Retried(StoreRetriedEvent{Op: op, Key: key, Try: try, Delay: delay, Err: err})
		}
	}
	return Policy{Tries: s.tries, Retried: retried}.Do(ctx, call)
}

func (s *Store) pause(class objstore.Class, delay time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if until := time.Now().Add(delay); until.After(s.pausedUntil[class]) {
		s.pausedUntil[class] = until
	}
}

func (s *Store) pauseLeft(class objstore.Class) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Until(s.pausedUntil[class])
}
