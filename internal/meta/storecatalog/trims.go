package storecatalog

import (
	"context"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
)

// trimLinger is how long the save of a trim waits for those of other partitions.
const trimLinger = 20 * time.Millisecond

type saveLaterKey struct{}

// SaveTrimsLater returns a context whose trims do not wait for a save of their own. It is for trims that no client is told of and
// that are repeated after a recovery, such as those of retention. They share the next periodic save, and nothing is deleted before it.
func SaveTrimsLater(ctx context.Context) context.Context {
	return context.WithValue(ctx, saveLaterKey{}, true)
}

// SaveTrim is [Keeper.Save] after a trim. It does nothing if ctx comes from [SaveTrimsLater].
func (k *Keeper) SaveTrim(ctx context.Context) error {
	if ctx.Value(saveLaterKey{}) != nil {
		return nil
	}
	want := k.o.Log.View()
	if err := backoff.Sleep(ctx, trimLinger); err != nil {
		return err
	}
	return k.saveUpTo(ctx, want)
}
