package tablet

import (
	"sync/atomic"

	"github.com/tidemark-io/tidemark/objstore"
)

// Stats counts what a [Store] or a [Reader] has done, its opening included.
type Stats struct {
	// Requests counts the calls of the object store that have ended, also failed ones. It leaves out the retries inside a provider's SDK,
	// and the parts of a large upload.
	Requests int64
	// BytesRead and BytesWritten count the bytes of objects.
	BytesRead, BytesWritten int64
	// BackgroundFailures counts the failed attempts of work that is retried without a call, such as compactions and polls.
	// The logger gets their causes.
	BackgroundFailures int64
}

type counters struct {
	requests, bytesRead, bytesWritten, failures atomic.Int64
}

// observe returns a store whose calls are counted.
func (c *counters) observe(objects objstore.Store) objstore.Store {
	return objstore.Observed(objects, objstore.Events{Called: func(e objstore.CalledEvent) {
		c.requests.Add(1)
		c.bytesRead.Add(e.Received)
		c.bytesWritten.Add(e.Sent)
	}})
}

func (c *counters) stats() Stats {
	return Stats{Requests: c.requests.Load(), BytesRead: c.bytesRead.Load(), BytesWritten: c.bytesWritten.Load(), BackgroundFailures: c.failures.Load()}
}

// Stats returns the store's counters. It does no I/O, and may be called after [Store.Close].
func (s *Store) Stats() Stats { return s.counters.stats() }

// Stats returns the reader's counters. It does no I/O, and may be called after [Reader.Close].
func (r *Reader) Stats() Stats { return r.counters.stats() }
