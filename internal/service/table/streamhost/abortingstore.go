package streamhost

import (
	"context"
	"errors"

	"github.com/tidemark-io/tidemark/objstore"
)

// abortingStore fails reads while the node has withdrawn, and ends those that are under way when it does. Their callers can then
// turn to another node, instead of waiting for all retries.
type abortingStore struct {
	objstore.Store
	withdrawal *withdrawal
}

// Get implements [objstore.Store].
func (s abortingStore) Get(ctx context.Context, key string) (data []byte, err error) {
	err = s.read(ctx, objstore.OpGet, key, func(ctx context.Context) (err error) {
		data, err = s.Store.Get(ctx, key)
		return err
	})
	return data, err
}

// ReadRange implements [objstore.Store].
func (s abortingStore) ReadRange(ctx context.Context, key string, p []byte, off int64) error {
	return s.read(ctx, objstore.OpReadRange, key, func(ctx context.Context) error { return s.Store.ReadRange(ctx, key, p, off) })
}

// read makes a withdrawal a transient failure of the store, so that nobody takes the object for damaged.
func (s abortingStore) read(ctx context.Context, op objstore.Op, key string, call func(context.Context) error) error {
	err := s.withdrawal.unlessActive(ctx, call)
	if errors.Is(err, ErrWithdrawn) {
		return &objstore.Error{Op: op, Store: s.String(), Key: key, Class: objstore.ErrTransient, Err: err}
	}
	return err
}
