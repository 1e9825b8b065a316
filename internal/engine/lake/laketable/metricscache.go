package laketable

import (
	"context"
	"fmt"
	"sync"

	"github.com/apache/iceberg-go"

	"github.com/tidemark-io/tidemark/internal/base/lru"
	"github.com/tidemark-io/tidemark/internal/engine/lake/lakefile"
)

// Estimates of memory, in bytes.
const (
	entryBytes   = 450  // a file of an open table, without its metrics
	tableBytes   = 5000 // what even the smallest table has in maps and manifests
	bucketBytes  = 150  // with its offset
	offsetBytes  = 50
	metricsBytes = 130 // one column of a file, without its bounds
)

// columnMetrics has the metrics of one file by field id.
type columnMetrics = map[int]lakefile.Metrics

// MetricsCache keeps the column metrics of the manifests that were used last. They are nine tenths of a manifest in memory, and
// only filters and rewrites of manifests need them. One cache serves all tables of a process, concurrently.
type MetricsCache struct {
	capacity int64

	mu        sync.Mutex
	manifests lru.Cache[string, []columnMetrics] // each in the order of its entries
}

// NewMetricsCache returns a cache of so many bytes. It keeps one manifest even if that is larger.
func NewMetricsCache(bytes int64) *MetricsCache {
	return &MetricsCache{capacity: bytes}
}

func (c *MetricsCache) get(key string) ([]columnMetrics, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.manifests.Get(key)
}

func (c *MetricsCache) put(key string, entries []*entry) []columnMetrics {
	files := make([]columnMetrics, len(entries))
	var bytes int64
	for i, e := range entries {
		files[i] = e.columns
		for _, m := range e.columns {
			bytes += metricsBytes + int64(cap(m.Lower)+cap(m.Upper))
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.manifests.Peek(key) == nil {
		c.manifests.Put(key, files, bytes)
		c.manifests.Trim(c.capacity, 1, nil)
	}
	return files
}

// metricsRef finds the metrics of an entry that does not hold them.
type metricsRef struct {
	manifest *manifest // without entries, so that it keeps none alive
	index    int
}

// cacheMetrics moves the metrics of a manifest that nothing uses yet to the storage's cache, if it has one.
func (s Storage) cacheMetrics(m *manifest) {
	if s.Metrics == nil || m.file.ManifestContent() != iceberg.ManifestContentData { // a delete file has only its data file's URL
		return
	}
	s.Metrics.put(s.key(m.name), m.entries)
	source := &manifest{name: m.name, file: m.file}
	for i, e := range m.entries {
		bare := *e
		bare.columns = nil
		bare.metrics = metricsRef{manifest: source, index: i}
		m.entries[i] = &bare
	}
}

// metricsReader returns the metrics of entries, and reads none of their manifests twice.
type metricsReader struct {
	storage Storage
	read    map[*manifest][]columnMetrics
}

func (s Storage) newMetricsReader() metricsReader {
	return metricsReader{storage: s, read: map[*manifest][]columnMetrics{}}
}

func (r metricsReader) of(ctx context.Context, e *entry) (columnMetrics, error) {
	source := e.metrics.manifest
	if source == nil {
		return e.columns, nil
	}
	key := r.storage.key(source.name)
	files, found := r.read[source]
	if !found {
		files, found = r.storage.Metrics.get(key)
	}
	if !found {
		m, err := readManifest(ctx, r.storage, source.file)
		if err != nil {
			return nil, err
		}
		files = r.storage.Metrics.put(key, m.entries)
	}
	if e.metrics.index >= len(files) {
		return nil, fmt.Errorf("%s has changed since it was read", key)
	}
	r.read[source] = files
	return files[e.metrics.index], nil
}

// MemoryBytes is an estimate.
func (e Ends) MemoryBytes() int64 { return offsetBytes * int64(len(e.Offsets)) }

// MemoryBytes estimates what the table holds beside the metrics of its files.
func (t *Table) MemoryBytes() int64 {
	bytes := tableBytes + 3*int64(len(t.json)) + bucketBytes*int64(len(t.metadata.offsets))
	for _, m := range t.manifests {
		bytes += entryBytes * int64(len(m.entries))
	}
	return bytes
}
