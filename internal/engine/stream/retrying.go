package stream

import (
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/storeretry"
	"github.com/tidemark-io/tidemark/objstore"
)

// Retrying returns a store that bears temporary failures as the engine's reads do: it repeats each call for about 15 s, and holds
// new ones back while the store throttles. An upload that fails after its start is for the caller to repeat, and
// [objstore.ErrExists] may be about an earlier try of the same call. Closing it closes store.
func Retrying(store objstore.Store) objstore.Store {
	return storeretry.Wrap(store, storeretry.Foreground, nil)
}

// Stalled returns the store's last error if a write to the write-ahead log has been failing for at least d and is still being repeated.
// Later appends wait for that write. It does no I/O.
func (e *Engine) Stalled(d time.Duration) error { return e.wal.Stalled(d) }
