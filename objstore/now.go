package objstore

import (
	"context"
	"crypto/rand"
	"errors"
	"time"
)

// lateDelete is how long the deletion of an unneeded object may take after its context has ended.
const lateDelete = time.Second

// Now returns the time on the clock of a store, which dates objects. It puts an empty object under [ProbePrefix], and deletes it again.
// Some stores tell only whole seconds. Errors are the store's.
func Now(ctx context.Context, store Store) (now time.Time, err error) {
	key := ProbePrefix + rand.Text() + "-clock"
	if err := store.Put(ctx, key, nil); err != nil {
		return now, err
	}
	info, err := store.Head(ctx, key)
	if left := store.Delete(ctx, key); left != nil {
		late, cancel := context.WithTimeout(context.WithoutCancel(ctx), lateDelete)
		defer cancel()
		err = errors.Join(err, left, store.Delete(late, key))
	}
	return info.Modified, err
}
