// Package lru keeps values in the order of their last use, and adds up their costs.
package lru

import "iter"

// Cache evicts only when its owner calls Trim or Remove, since owners differ in what they may evict. The zero value is empty. It
// must not be copied, and is not safe for concurrent use.
//
// Keep its methods few and small: every package that can reach a Cache compiles them again.
type Cache[K comparable, V any] struct {
	entries map[K]*entry[K, V]
	root    entry[K, V] // closes the ring of entries: the oldest is newer than it
	cost    int64
}

type entry[K comparable, V any] struct {
	key          K
	value        V
	cost         int64
	older, newer *entry[K, V]
}

// Len returns the number of values.
func (c *Cache[K, V]) Len() int { return len(c.entries) }

// Cost returns the sum of the values' costs.
func (c *Cache[K, V]) Cost() int64 { return c.cost }

// Peek returns the value of a key, or the zero value. It does not count as a use.
func (c *Cache[K, V]) Peek(key K) (value V) {
	if e := c.entries[key]; e != nil {
		return e.value
	}
	return value
}

// Get returns the value of a key, and makes it the most recently used.
func (c *Cache[K, V]) Get(key K) (value V, found bool) {
	e := c.entries[key]
	if e == nil {
		return value, false
	}
	c.Put(key, e.value, e.cost)
	return e.value, true
}

// Put sets the value and cost of a key, and makes it the most recently used. It allocates only for a new key.
func (c *Cache[K, V]) Put(key K, value V, cost int64) {
	if c.entries == nil {
		c.entries = map[K]*entry[K, V]{}
		c.root.older, c.root.newer = &c.root, &c.root
	}
	e := c.entries[key]
	if e != nil {
		c.unlink(e)
	} else {
		e = new(entry[K, V])
		c.entries[key] = e
	}
	*e = entry[K, V]{key: key, value: value, cost: cost, older: c.root.older, newer: &c.root}
	e.older.newer, e.newer.older = e, e
	c.cost += cost
}

// Remove forgets a key, if it is there.
func (c *Cache[K, V]) Remove(key K) {
	if e := c.entries[key]; e != nil {
		c.unlink(e)
		delete(c.entries, key)
	}
}

func (c *Cache[K, V]) unlink(e *entry[K, V]) {
	e.older.newer, e.newer.older = e.newer, e.older
	c.cost -= e.cost
}

// Trim removes the least recently used values until the cost is at most limit, or only keep values are left. It passes each to
// evicted, unless that is nil.
func (c *Cache[K, V]) Trim(limit int64, keep int, evicted func(V)) {
	for c.cost > limit && len(c.entries) > keep {
		e := c.root.newer
		c.Remove(e.key)
		if evicted != nil {
			evicted(e.value)
		}
	}
}

// All yields the least recently used first. The loop may remove the current key, and must change nothing else.
func (c *Cache[K, V]) All() iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		for e := c.root.newer; e != nil && e != &c.root && yield(e.key, e.value); {
			e = e.newer // which a removed entry keeps
		}
	}
}
