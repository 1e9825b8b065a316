package hosting

import (
	"slices"
	"strings"
	"sync"
)

// nameLocks serializes the changes to one topic name: two topics of the same name would have the same directories. So may two
// whose names differ only in case, which therefore share a lock.
type nameLocks struct {
	mu   sync.Mutex
	held map[string]*nameLock
}

type nameLock struct {
	sync.Mutex
	users int // who holds it or waits for it
}

// lock waits for the name and returns a function that releases it.
func (n *nameLocks) lock(name string) (unlock func()) {
	name = strings.ToLower(name)
	n.mu.Lock()
	if n.held == nil {
		n.held = map[string]*nameLock{}
	}
	l := n.held[name]
	if l == nil {
		l = &nameLock{}
		n.held[name] = l
	}
	l.users++
	n.mu.Unlock()
	l.Lock()
	return func() {
		l.Unlock()
		n.mu.Lock()
		defer n.mu.Unlock()
		if l.users--; l.users == 0 {
			delete(n.held, name)
		}
	}
}

// lockAll is lock for several names. It takes each of their locks once, and in a fixed order.
func (n *nameLocks) lockAll(names []string) (unlock func()) {
	keys := make([]string, len(names))
	for i, name := range names {
		keys[i] = strings.ToLower(name)
	}
	slices.Sort(keys)
	var unlocks []func()
	for _, key := range slices.Compact(keys) {
		unlocks = append(unlocks, n.lock(key))
	}
	return func() {
		for _, unlock := range unlocks {
			unlock()
		}
	}
}
