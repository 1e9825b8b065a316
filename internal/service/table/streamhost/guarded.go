package streamhost

import (
	"context"
	"errors"

	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
	"github.com/tidemark-io/tidemark/objstore"
)

// guardedStore keeps the catalog ahead of what is done to a store: nothing is deleted that a recovery would miss, and nothing
// written that it could not place.
type guardedStore struct {
	objstore.Store
	host *Host
	// beforeWrite may be nil, for objects that mean nothing until the metadata names them.
	beforeWrite func(context.Context) error
}

// wait runs a save, and returns its failure as one of the call that waited for it.
func (g guardedStore) wait(ctx context.Context, save func(context.Context) error, op objstore.Op, key string) *objstore.Error {
	if save == nil {
		return nil
	}
	err := save(ctx)
	if err == nil {
		return nil
	}
	// The cause is not wrapped: its class is about another object.
	failed := &objstore.Error{Op: op, Store: g.String(), Key: key, Err: errors.New(err.Error())}
	switch {
	case ctx.Err() != nil:
		failed.Err = ctx.Err()
	case errors.Is(err, objstore.ErrDenied):
		failed.Class = objstore.ErrDenied
	case !storecatalog.IsStale(err) && !errors.Is(err, storecatalog.ErrTakenOver) && !errors.Is(err, objstore.ErrClosed) && g.host.log.Err() == nil:
		failed.Class = objstore.ErrTransient
	}
	return failed
}

// Put implements [objstore.Store].
func (g guardedStore) Put(ctx context.Context, key string, data []byte) error {
	if err := g.wait(ctx, g.beforeWrite, objstore.OpPut, key); err != nil {
		return err
	}
	return g.Store.Put(ctx, key, data)
}

// PutIfAbsent implements [objstore.Store].
func (g guardedStore) PutIfAbsent(ctx context.Context, key string, data []byte) error {
	if err := g.wait(ctx, g.beforeWrite, objstore.OpPutIfAbsent, key); err != nil {
		return err
	}
	return g.Store.PutIfAbsent(ctx, key, data)
}

// Create implements [objstore.Store].
func (g guardedStore) Create(ctx context.Context, key string) (objstore.Upload, error) {
	if err := g.wait(ctx, g.beforeWrite, objstore.OpCreate, key); err != nil {
		return nil, err
	}
	return g.Store.Create(ctx, key)
}

// Delete implements [objstore.Store].
func (g guardedStore) Delete(ctx context.Context, keys ...string) error {
	keys = g.host.ownKeys(keys)
	if len(keys) == 0 {
		return nil
	}
	failed := g.wait(ctx, g.host.catalog.Save, objstore.OpDelete, "")
	if failed == nil {
		return g.Store.Delete(ctx, keys...)
	}
	all := &objstore.DeleteError{}
	for _, key := range keys {
		one := *failed
		one.Key = key
		all.Failed = append(all.Failed, &one)
	}
	return all
}
