package memwatch

import (
	"runtime"
	"sync"
)

// AfterCollections calls use with a sample after each garbage collection, which is when a sample changes. Unlike a timer, that
// keeps pace with allocations and costs an idle process nothing. use runs on a goroutine of the runtime, so it must be brief.
// Once stop has returned, no call is running and none follows.
func AfterCollections(use func(Usage)) (stop func()) {
	s := &subscription{use: use}
	s.awaitCollection()
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.use = nil
	}
}

type subscription struct {
	mu  sync.Mutex
	use func(Usage) // nil once stopped
}

func (s *subscription) awaitCollection() {
	runtime.AddCleanup(new(*byte), (*subscription).collected, s) // the runtime may batch tiny objects that have no pointer
}

func (s *subscription) collected() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.use != nil {
		s.awaitCollection()
		s.use(Sample())
	}
}
