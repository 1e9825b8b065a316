// Package hooks lets a part of a node call the parts that are built on top of it. The lower part has a list from its construction,
// and each higher part adds itself in its own constructor. An empty list is as valid as any other, so no field waits to be set.
package hooks

import (
	"slices"
	"sync"
	"sync/atomic"
)

// List is safe for concurrent use. Its zero value is empty, and it must not be copied.
type List[T any] struct {
	mu    sync.Mutex // orders the calls of Add
	items atomic.Pointer[[]T]
}

// Add appends an item, which stays for the life of the list.
func (l *List[T]) Add(item T) {
	l.mu.Lock()
	defer l.mu.Unlock()
	items := append(slices.Clip(l.All()), item)
	l.items.Store(&items)
}

// All returns the items in the order of their addition. It takes no lock. The caller must not change the slice.
func (l *List[T]) All() []T {
	if items := l.items.Load(); items != nil {
		return *items
	}
	return nil
}
