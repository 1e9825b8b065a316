package tablethost

import (
	"context"
	"fmt"
	"os"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/table/kvtablet"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/stream/catalog"
)

// discardUnwanted frees the local files of a closed bucket that was dropped or is idle. Those of one that has moved or
// failed, or whose node is stopping, may soon save a download.
func (h *Host) discardUnwanted(id meta.BucketID, closed *kvtablet.Tablet) error {
	_, exists := h.o.Meta.View().Bucket(id)
	h.mu.Lock()
	_, idle := h.idle[id]
	h.mu.Unlock()
	if exists && !idle {
		return nil
	}
	return closed.Discard()
}

// hasLargeLocalCopy reports whether opening a bucket now saves a long download later, when its local files are gone.
func (h *Host) hasLargeLocalCopy(id meta.BucketID, stream catalog.StreamID) bool {
	return h.o.KVDir != "" && h.snapshotSize(id) >= largeBytes && kvtablet.HasLocalCopy(h.o.KVDir, fmt.Sprint(stream))
}

// removeUnusedFiles frees the local files of an earlier process if no primary-key bucket opens in this one.
func (h *Host) removeUnusedFiles(ctx context.Context) {
	if h.o.KVDir == "" || backoff.Sleep(ctx, kvtablet.KeepTime) != nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.kv != nil {
		return
	}
	if err := os.RemoveAll(h.o.KVDir); err != nil {
		h.o.Log.Warn("unused files of primary-key tables were not removed", "error", err)
	}
}
