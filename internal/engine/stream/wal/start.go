package wal

import (
	"context"
	"strconv"

	"github.com/tidemark-io/tidemark/internal/engine/storeretry"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/objstore"
)

// OrderedFrom is an offset from which all offsets have 19 digits. Keys have no padding, so only the keys of such windows are certain
// to be in the order of the log.
const OrderedFrom = catalog.OrderedFrom

// ListFrom returns the objects of an epoch from a window on, and may return earlier ones too.
func ListFrom(ctx context.Context, store objstore.Store, prefix format.WALPrefix, epoch, window int64) ([]objstore.Info, error) {
	keys := prefix.Epoch(epoch)
	list := Retrying(store.List)
	if window >= OrderedFrom {
		list = storeretry.StartingAfter(list, keys+strconv.FormatInt(window, 10)) // the window's own key is longer
	}
	return objstore.ListAll(ctx, list, keys)
}

// DeletedBelow returns a window below which every object but the epoch's first has been deleted, and whose own object is acknowledged.
// It is false if no object has been deleted.
func (t *Trimmer) DeletedBelow() (window int64, found bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	objects := t.mu.ledger.objects // the first and the newest are never deleted
	if len(objects) < 2 || objects[1].window == objects[0].window+format.Window {
		return 0, false
	}
	return objects[1].window, true
}
