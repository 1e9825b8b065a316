package flightserver

import (
	"sync"

	"github.com/apache/arrow-go/v18/arrow/flight"
)

// maxUnreadBytes bounds the results that a client has not read. Beyond it no more are sent.
const maxUnreadBytes = 32 << 20

// results sends the results of a DoPut in order. Adding one never waits for the client, because many clients read
// nothing until they have written everything.
type results struct {
	ready   chan struct{}
	running sync.WaitGroup

	mu          sync.Mutex
	unread      [][]byte
	unreadBytes int
}

func startResults(stream flight.FlightService_DoPutServer) *results {
	r := &results{ready: make(chan struct{}, 1)}
	r.running.Go(func() {
		for range r.ready {
			for _, result := range r.take() {
				if stream.Send(&flight.PutResult{AppMetadata: result}) != nil {
					return // the call has ended
				}
			}
		}
	})
	return r
}

func (r *results) push(result []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.unreadBytes > maxUnreadBytes {
		return
	}
	r.unread, r.unreadBytes = append(r.unread, result), r.unreadBytes+len(result)
	select {
	case r.ready <- struct{}{}:
	default:
	}
}

func (r *results) take() (taken [][]byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.unreadBytes <= maxUnreadBytes { // after an overflow, later results would be taken for those of other batches
		r.unreadBytes = 0
	}
	taken, r.unread = r.unread, nil
	return taken
}

// finish sends the remaining results.
func (r *results) finish() {
	close(r.ready)
	r.running.Wait()
}
