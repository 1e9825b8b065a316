package tablethost

import "github.com/tidemark-io/tidemark/internal/meta"

// AdoptionRestartsSweep reports what happens if the reconciler first sees a bucket now.
func (h *Host) AdoptionRestartsSweep(id meta.BucketID) bool {
	h.slots.mu.Lock()
	defer h.slots.mu.Unlock()
	unswept := map[meta.TableID]bool{}
	h.slots.adopt(h.o.Meta.View(), id, unswept)
	return unswept[id.Table]
}
