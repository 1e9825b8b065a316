package laketable

// ForgetRevision makes the table one whose last commit was that of release 0.3.0.
func (t *Table) ForgetRevision() { delete(t.metadata.Properties, revisionProperty) }

// IsCompacting reports whether the index has background work under way.
func (x *Index) IsCompacting() bool {
	m := x.db.pebble.Metrics()
	return m.Compact.NumInProgress+m.Flush.NumInProgress > 0
}

// Metadata returns the metadata file, which must not be changed.
func (t *Table) Metadata() []byte { return t.json }

// Bytes returns what is cached.
func (c *MetricsCache) Bytes() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.manifests.Cost()
}
