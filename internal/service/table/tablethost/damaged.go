package tablethost

import (
	"context"
	"errors"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/objstore"
)

// damagedKey lies below the writer snapshot's key, like [manifestKey].
func damagedKey(id meta.BucketID) string { return id.WriterSnapshotKey() + "/damaged" }

// Damaged reports whether a bucket has failed to open because data was lost, and has not been opened since. A closed bucket would
// otherwise pass for idle after a restart or a move.
func Damaged(view *meta.State, id meta.BucketID) bool {
	_, marked := view.Get(damagedKey(id))
	return marked
}

// recordDamage stores what an attempt to open a bucket means for [Damaged].
func (rn *runner) recordDamage(ctx context.Context, id meta.BucketID, openErr error) {
	view := rn.o.Meta.View()
	marked := Damaged(view, id)
	isLoss := errors.Is(openErr, logtablet.ErrDataLoss) || errors.Is(openErr, objstore.ErrNotFound)
	var change meta.Command
	switch {
	case marked && openErr == nil:
		change = meta.DeleteKv{Key: damagedKey(id)}
	case !marked && isLoss:
		change = meta.PutKv{Key: damagedKey(id), Value: []byte("1")}
	default:
		return
	}
	_, _ = rn.o.Meta.Do(ctx, change) // fails only once the bucket is closing or dropped, and the next attempt repeats it
}
