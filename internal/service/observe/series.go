package observe

import "sync"

// seriesCache remembers the series that some labels select. A Prometheus vector validates and hashes the labels at each call, which
// for a request's metrics costs more than its decoding. The keys must be few. It is safe for concurrent use.
type seriesCache[K comparable, S any] struct {
	find func(K) S

	mu    sync.RWMutex
	known map[K]S
}

func (c *seriesCache[K, S]) of(key K) S {
	c.mu.RLock()
	series, isKnown := c.known[key]
	c.mu.RUnlock()
	if isKnown {
		return series
	}
	series = c.find(key)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.known == nil {
		c.known = map[K]S{}
	}
	c.known[key] = series
	return series
}
