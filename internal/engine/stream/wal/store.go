package wal

import (
	"context"
	"slices"

	"github.com/tidemark-io/tidemark/internal/engine/stream/pace"
	"github.com/tidemark-io/tidemark/objstore"
)

// ListAll returns the objects below a prefix, over all pages.
func ListAll(ctx context.Context, store objstore.Store, prefix string) ([]objstore.Info, error) {
	return objstore.ListAll(ctx, Retrying(store.List), prefix)
}

// Retrying returns a function that repeats the request for a page until its outcome is known.
func Retrying(list objstore.ListFunc) objstore.ListFunc {
	return func(ctx context.Context, request objstore.ListRequest) (page objstore.Page, err error) {
		err = pace.Retry(ctx, func() error {
			page, err = list(ctx, request)
			return err
		})
		return page, err
	}
}

// DeleteAll removes objects, in batches. It tries all of them, and returns the first error.
func DeleteAll(ctx context.Context, store objstore.Store, keys []string) error {
	var first error
	for part := range slices.Chunk(keys, objstore.MaxPage) {
		if err := store.Delete(ctx, part...); err != nil && first == nil {
			first = err
		}
	}
	return first
}
