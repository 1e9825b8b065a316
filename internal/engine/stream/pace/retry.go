package pace

import (
	"context"
	"errors"

	"github.com/tidemark-io/tidemark/internal/engine/storeretry"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/objstore"
)

// Retriable reports whether a call of a store or of the catalog may succeed later. Its outcome may be unknown.
func Retriable(err error) bool {
	if errors.Is(err, catalog.ErrStopped) {
		return false
	}
	return objstore.Retriable(err) || errors.Is(err, catalog.ErrUnavailable)
}

// Retry calls until the outcome is known: nil, an error that is not [Retriable], or the context's.
func Retry(ctx context.Context, call func() error) error {
	return storeretry.Policy{Also: Retriable}.Do(ctx, call)
}

// Await waits until a channel is closed, or fails with the context's error if that ends first.
func Await(ctx context.Context, done <-chan struct{}) error {
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
