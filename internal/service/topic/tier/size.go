package tier

import "github.com/tidemark-io/tidemark/internal/engine/partition"

// Size returns the bytes of a partition's records in the object store, as last seen by this node. It does no I/O.
func (m *Manager) Size(l *partition.Log) (bytes int64) {
	m.mu.Lock()
	r := m.replicas[l]
	m.mu.Unlock()
	if r == nil {
		return 0
	}
	if f := r.manifest.Load(); f != nil {
		for _, s := range f.objects {
			bytes += s.bytes
		}
	}
	return bytes
}
