package stream

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/engine/stream/wal"
	"github.com/tidemark-io/tidemark/objstore"
)

// A takeover must store a fence before it may delete anything of a log. So that it can do that in a full store, a separate WAL store has
// a reserve of objects without meaning. They are several, because a fence may need new directories, and because a running writer may
// take the space that one has left.
const (
	reservePrefix  = "tidemark-wal-reserve/"
	reserveObjects = 12
	reserveBytes   = 16 << 10 // of each
)

// keepReserve stores what the reserve lacks, and retries until the engine stops.
func (e *Engine) keepReserve() {
	for e.options.SeparateWAL && fillReserve(e.ctx, e.options.WAL) != nil {
		if backoff.Sleep(e.ctx, wal.DeleteRetry) != nil {
			return
		}
	}
}

func fillReserve(ctx context.Context, store objstore.Store) error {
	found, err := objstore.ListAll(ctx, store.List, reservePrefix)
	if err != nil {
		return err
	}
	var puts errgroup.Group
	for number := range reserveObjects {
		key := fmt.Sprintf("%s%d", reservePrefix, number)
		if slices.ContainsFunc(found, func(o objstore.Info) bool { return o.Key == key }) {
			continue
		}
		puts.Go(func() error {
			content := make([]byte, reserveBytes)
			_, _ = rand.Read(content) // so that a file system cannot compress it; it never fails
			return store.Put(ctx, key, content)
		})
	}
	return puts.Wait()
}

// reservedStore is the store of a takeover, which writes only fences. It deletes an object of the reserve for each one that is refused.
// Stores differ in how they say that they are full, so any failure counts.
type reservedStore struct{ objstore.Store }

// PutIfAbsent implements [objstore.Store].
func (s reservedStore) PutIfAbsent(ctx context.Context, key string, data []byte) error {
	err := s.Store.PutIfAbsent(ctx, key, data)
	if err == nil || errors.Is(err, objstore.ErrExists) {
		return err
	}
	page, listErr := s.List(ctx, objstore.ListRequest{Prefix: reservePrefix})
	if listErr == nil && len(page.Objects) > 0 {
		_ = s.Delete(ctx, page.Objects[0].Key) // the fence's next failure tries again
	}
	return err
}
