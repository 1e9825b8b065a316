package flightserver

import (
	"sync"

	"github.com/apache/arrow-go/v18/arrow/flight"
)

const (
	maxPendingBatches = 4096
	// maxUnreadBytes bounds the results that a client has not read. Beyond it no more are sent.
	maxUnreadBytes = 32 << 20
)

// acks sends the results of a DoPut in order as its batches become durable. Appending never waits for the client to
// read them, because many clients read nothing until they have written everything.
type acks struct {
	steps   chan func() (result []byte, err error)
	failed  chan struct{}
	err     error // set before failed is closed
	ready   chan struct{}
	running sync.WaitGroup

	mu          sync.Mutex
	unread      [][]byte
	unreadBytes int
}

// startAcks calls interrupt when a batch has failed.
func startAcks(stream flight.FlightService_DoPutServer, interrupt func()) *acks {
	a := &acks{steps: make(chan func() ([]byte, error), maxPendingBatches), failed: make(chan struct{}), ready: make(chan struct{}, 1)}
	a.running.Go(func() {
		defer close(a.ready)
		for step := range a.steps {
			result, err := step()
			if err != nil {
				a.err = err
				close(a.failed)
				interrupt()
				return
			}
			if result != nil {
				a.push(result)
			}
		}
	})
	a.running.Go(func() {
		for range a.ready {
			for _, result := range a.take() {
				if stream.Send(&flight.PutResult{AppMetadata: result}) != nil {
					return // the call has ended
				}
			}
		}
	})
	return a
}

func (a *acks) push(result []byte) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.unreadBytes > maxUnreadBytes {
		return
	}
	a.unread, a.unreadBytes = append(a.unread, result), a.unreadBytes+len(result)
	select {
	case a.ready <- struct{}{}:
	default:
	}
}

func (a *acks) take() (results [][]byte) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.unreadBytes <= maxUnreadBytes { // after an overflow, later results would be taken for those of other batches
		a.unreadBytes = 0
	}
	results, a.unread = a.unread, nil
	return results
}

// add queues a step that waits for a batch and returns the result to send, if any. It fails once an earlier one has.
func (a *acks) add(step func() ([]byte, error)) error {
	select {
	case a.steps <- step:
	case <-a.failed:
	}
	select {
	case <-a.failed:
		return a.err
	default:
		return nil
	}
}

// drain waits for the steps added so far.
func (a *acks) drain() error {
	done := make(chan struct{})
	_ = a.add(func() ([]byte, error) { // a failure shows below
		close(done)
		return nil, nil
	})
	select {
	case <-done:
		return nil
	case <-a.failed:
		return a.err
	}
}

// finish sends the remaining results and returns the first failure.
func (a *acks) finish() error {
	close(a.steps)
	a.running.Wait()
	return a.err
}
