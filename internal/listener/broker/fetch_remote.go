package broker

import (
	"context"
	"slices"
	"time"
)

// Reads of an object store run in the background, so that the partitions of a fetch load in parallel and a slow store
// does not hold up those on disk. A partition whose read is not done is answered as empty, and the next fetch collects it.
const (
	// remoteGrace is how long a fetch that has records waits for the reads of its other partitions.
	remoteGrace = 5 * time.Millisecond
	// remoteMaxWait is how long a fetch that has none waits for them, even with a shorter max wait. It is the default of
	// Kafka's remote.fetch.max.wait.ms.
	remoteMaxWait = 500 * time.Millisecond
	// remoteLookupTimeout bounds the searches of one ListOffsets request that names no timeout.
	remoteLookupTimeout = 20 * time.Second
)

// noWait makes a read return what is at hand.
var noWait = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

// readAll is readEach that gives background reads a moment to finish, and extends the wait of a fetch that needs them.
func (f *fetchAnswer) readAll() (ready bool) {
	ready = f.readEach(noWait)
	if !f.loading() {
		return ready
	}
	ctx, cancel := context.WithTimeout(context.Background(), remoteGrace)
	defer cancel()
	f.release()
	ready = f.readEach(ctx)
	if !f.loading() {
		return ready
	}
	if slices.ContainsFunc(f.items, func(it fetchItem) bool { return it.found.size > 0 || it.found.isNews() }) {
		return ready
	}
	if deadline := time.Now().Add(remoteMaxWait); deadline.After(f.deadline) {
		f.deadline, f.minBytes = deadline, 1
	}
	f.mayWait, f.minBytes = true, max(f.minBytes, 1)
	return false
}

func (f *fetchAnswer) loading() bool {
	for i := range f.items {
		if f.items[i].found.loading {
			return true
		}
	}
	return false
}
