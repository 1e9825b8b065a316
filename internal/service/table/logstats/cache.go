// Package logstats remembers the minimum and maximum of each column in each range of 4,096 offsets of a bucket's log, so
// that a filtered read can skip ranges. It is a cache: bounded, filled in the background, saved on the local disk, and
// never needed for a correct answer.
//
// A page of the cache is used only if the log still has its last batch, since a restore may have changed the log.
package logstats

import (
	"context"
	"errors"
	"log/slog"
	"sync"

	"github.com/tidemark-io/tidemark/internal/base/failing"
	"github.com/tidemark-io/tidemark/internal/base/lru"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

const (
	// ZoneRows is the number of offsets of a zone, the range that has one set of statistics. Zones start at its multiples.
	ZoneRows = 4096
	// pageZones is the number of zones that are loaded, saved and evicted together.
	pageZones    = 1024
	pageOverhead = 300 // bytes of memory
	zoneOverhead = 24
)

// Logs gives access to the buckets that this node leads.
type Logs interface {
	// Read returns whole, durable batches from the one that has an offset: about maxBytes of those below to.
	Read(ctx context.Context, id meta.BucketID, from, to int64, maxBytes int) ([]arrowbatch.Batch, error)
	// Start returns the first offset of a bucket's log, or false if there is no such bucket.
	Start(id meta.BucketID) (int64, bool)
	Table(id meta.TableID) (*tablecatalog.Table, error)
}

// Options configure [New].
type Options struct {
	// Dir is created when there is something to save. If empty, nothing is saved.
	Dir                    string
	MemoryBytes, DiskBytes int64
	Log                    *slog.Logger
	// Failures, which may be nil, is told of batches that cannot be decoded.
	Failures *failing.Tracker
}

// Cache is safe for concurrent use.
type Cache struct {
	o        Options
	logs     Logs
	wake     chan struct{}
	closing  chan struct{}
	erasures chan erasure
	abort    context.CancelFunc
	running  sync.WaitGroup
	offered  offered

	malformed map[meta.BucketID]malformed // only for the cache's goroutine

	mu    sync.Mutex               // guards the pages' contents too
	pages lru.Cache[pageID, *page] // with their bytes
	queue queue
}

type pageID struct {
	bucket meta.BucketID
	number int64
}

func pageOf(bucket meta.BucketID, zone int64) pageID { return pageID{bucket, zone / pageZones} }

// page has consecutive zones of a bucket. Only the cache's goroutine changes them.
type page struct {
	id pageID
	// zones has nil, or ends early, where nothing is known.
	zones [][]byte
	// lastBatch identifies the batch that has the last row of the last zone. A restore can give the same offsets to other
	// rows, so a saved page counts only if the log still has that batch.
	lastBatch uint64
	unsaved   bool
}

func (p *page) size() int64 {
	size := pageOverhead
	for _, zone := range p.zones {
		size += zoneOverhead + len(zone)
	}
	return int64(size)
}

func (p *page) lastOffset() int64 { return (p.id.number*pageZones+int64(len(p.zones)))*ZoneRows - 1 }

// New starts a cache, which the caller must close before the logs.
func New(logs Logs, o Options) *Cache {
	c := &Cache{o: o, logs: logs, wake: make(chan struct{}, 1), closing: make(chan struct{}), erasures: make(chan erasure)}
	c.malformed = map[meta.BucketID]malformed{}
	var ctx context.Context
	ctx, c.abort = context.WithCancel(context.Background())
	c.running.Go(func() { c.run(ctx) })
	return c
}

// page returns a page from memory or disk, or an empty one. It adds what it reads of the log to bytesRead.
func (c *Cache) page(ctx context.Context, id pageID, bytesRead *int64) (*page, error) {
	if p := c.cached(id, nil); p != nil {
		return p, nil
	}
	p := c.load(id)
	if len(p.zones) > 0 {
		batches, err := c.logs.Read(ctx, id.bucket, p.lastOffset(), p.lastOffset()+1, 1)
		if err != nil && !errors.Is(err, logtablet.ErrOffsetOutOfRange) {
			return nil, err
		}
		if len(batches) > 0 {
			*bytesRead += int64(len(batches[0]))
		}
		if len(batches) == 0 || !hasIdentity(batches[0], p.lastBatch) {
			p = &page{id: id, unsaved: true}
		}
	}
	return c.cached(id, p), nil
}

// cached returns the page that is in memory. If there is none, it keeps and returns loaded, which may be nil.
func (c *Cache) cached(id pageID, loaded *page) *page {
	c.mu.Lock()
	defer c.mu.Unlock()
	if p, found := c.pages.Get(id); found {
		return p
	}
	if loaded != nil {
		c.pages.Put(id, loaded, loaded.size())
		c.evictLocked()
	}
	return loaded
}

// evictLocked drops saved pages until the memory suffices. The cache's goroutine saves pages when it does not.
func (c *Cache) evictLocked() {
	newer := c.pages.Len()
	for id, p := range c.pages.All() {
		newer--
		if newer == 0 || c.pages.Cost() <= c.o.MemoryBytes { // the newest is in use
			return
		}
		if !p.unsaved {
			c.pages.Remove(id)
		}
	}
}

// zone returns the encoded statistics of a zone, or nil.
func (c *Cache) zone(ctx context.Context, bucket meta.BucketID, zone int64, bytesRead *int64) ([]byte, error) {
	p, err := c.page(ctx, pageOf(bucket, zone), bytesRead)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if at := int(zone % pageZones); at < len(p.zones) {
		return p.zones[at], nil
	}
	return nil, nil
}

// put keeps the statistics of a zone whose last row is in a batch.
func (c *Cache) put(ctx context.Context, bucket meta.BucketID, zone int64, encoded []byte, last arrowbatch.Batch) error {
	p, err := c.page(ctx, pageOf(bucket, zone), new(int64))
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pages.Peek(p.id) != p { // evicted just now
		return nil
	}
	at := int(zone % pageZones)
	for len(p.zones) <= at {
		p.zones, p.lastBatch = append(p.zones, nil), identify(last)
	}
	p.zones[at], p.unsaved = encoded, true
	c.pages.Put(p.id, p, p.size())
	c.evictLocked()
	return nil
}
