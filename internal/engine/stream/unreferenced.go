package stream

import (
	"context"
	"errors"

	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/objstore"
)

// Unreferenced lists the data store, and returns the keys of the data objects that the catalog has forgotten. Nothing deletes those, and
// they may hold records that [Engine.Erase] has otherwise removed. It changes nothing, and reads the index of each composite object.
func (e *Engine) Unreferenced(ctx context.Context) (keys []string, err error) {
	o := e.options
	c := checker{
		Catalog: o.Catalog, Data: Retrying(o.Data), Namespace: o.Namespace,
		yield: func(Finding, error) bool { return true },
	}
	// The view is older than the listing. An id that it has assigned, and does not use or reserve, is never used again.
	v, known, err := c.knownObjects(ctx)
	if err != nil {
		return nil, err
	}
	if known == nil {
		return nil, errors.New("a composite object is damaged or missing, so the objects in use cannot be told from others; tidemark check names it")
	}
	for info, err := range objstore.Objects(ctx, c.Data.List, "") {
		if err != nil {
			return nil, err
		}
		id, err := format.ParseDataKey(o.Namespace, info.Key)
		if err == nil && id < v.NextObject() && !known[id] && !v.IsPrepared(id) {
			keys = append(keys, info.Key)
		}
	}
	return keys, nil
}

// deleteAgain is for a listed object of this epoch's log. A PUT that was given up and repeated may arrive after the trimmer has deleted
// its object. deleteAgain removes such an object, which is as safe as the first time, and reports whether the store still has it.
func (e *Engine) deleteAgain(ctx context.Context, store objstore.Store, key string, window int64) (isLeft bool, err error) {
	if !e.trimmer.HasDeleted(window) {
		return false, nil
	}
	if err := store.Delete(ctx, key); err != nil {
		return false, err
	}
	_, err = store.Head(ctx, key)
	if errors.Is(err, objstore.ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}
