package schema

import (
	"cmp"
	"sync"
)

// MaxCacheBytes is the default size of a [Cache].
const MaxCacheBytes = 256 << 20

// Cache keeps parsed schemas by id. When it is full, arbitrary ones leave. The zero value is ready, and safe for concurrent use.
type Cache struct {
	// MaxBytes bounds the [Definition.Cost] of the schemas other than the latest. It must not change after the first use.
	MaxBytes int64

	mu      sync.RWMutex
	schemas map[int32]*Schema
	bytes   int64
}

// Get returns the schema with an id, or nil.
func (c *Cache) Get(id int32) *Schema {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.schemas[id]
}

// Bytes returns about the most memory that the cached schemas take.
func (c *Cache) Bytes() int64 {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.bytes
}

// Add keeps a schema, and returns it or an earlier one with its id.
func (c *Cache) Add(s *Schema) *Schema {
	c.mu.Lock()
	defer c.mu.Unlock()
	if earlier := c.schemas[s.ID]; earlier != nil {
		return earlier
	}
	if c.schemas == nil {
		c.schemas = map[int32]*Schema{}
	}
	c.bytes += s.weight()
	for id, other := range c.schemas {
		if c.bytes <= cmp.Or(c.MaxBytes, MaxCacheBytes) {
			break
		}
		c.bytes -= other.weight()
		delete(c.schemas, id)
	}
	c.schemas[s.ID] = s
	return s
}

func (s *Schema) weight() int64 { return s.totalCost() + int64(s.patternBytes) }
