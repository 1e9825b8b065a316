package objstore_test

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/mem"
)

// driver remembers the context of the last upload.
type driver struct {
	objstore.Store
	ctx context.Context
}

func (d *driver) Create(ctx context.Context, key string) (objstore.Upload, error) {
	d.ctx = ctx
	return d.Store.Create(ctx, key)
}

func TestUploadsShareTheirBuffersAndCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, calls, parts := &driver{Store: mem.New()}, objstore.NewLimit(2), objstore.NewLimit(2)
		store := objstore.LimitedUploads(d, calls, parts)
		first, err := store.Create(t.Context(), "a")
		require.NoError(t, err)
		release, ok := objstore.SparePart(d.ctx)
		require.True(t, ok)
		require.Equal(t, 1, calls.UnderWay())
		_, ok = objstore.SparePart(d.ctx)
		require.False(t, ok, "both buffers are in use")

		created := make(chan objstore.Upload, 1)
		go func() {
			second, _ := store.Create(t.Context(), "b")
			created <- second
		}()
		synctest.Wait()
		require.Empty(t, created)
		release()
		require.NoError(t, (<-created).Abort())
		require.NoError(t, first.Finish())
		require.NoError(t, first.Abort())
		require.Zero(t, parts.UnderWay()+calls.UnderWay())
	})
}
