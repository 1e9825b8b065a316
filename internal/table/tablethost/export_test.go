package tablethost

import "github.com/tidemark-io/tidemark/meta"

// AdoptionRestartsSweep reports what happens if the reconciler first sees a bucket now.
func (h *Host) AdoptionRestartsSweep(id meta.BucketID) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.unswept, id.Table)
	h.adopt(h.o.Meta.View(), id)
	return h.unswept[id.Table]
}
