package staging

import (
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/service/backend"
)

// A producer whose request has timed out sends the batches again, perhaps on another path, and then later ones. The first copy must
// not be appended after those, wherever it was held up:
//
//   - In the proxy's socket, while the proxy was frozen. The proxy takes its freezes off the request's timeout.
//   - Anywhere after that. The request has its deadline on the leader's monotonic clock, which each answer shows. An answer is written
//     before it is read, so a delay can only make the proxy name too early a deadline.

const (
	tickInterval = 100 * time.Millisecond
	// shortestFreeze is the shortest gap between ticks that counts. Every timeout is reduced by it, for a freeze that was not noticed.
	shortestFreeze = 2 * tickInterval
	// acceptTime is how soon after a freeze a node has accepted the connections that were made during it.
	acceptTime = time.Second
	maxFreezes = 256
)

// freeze is a time in which the process did not run.
type freeze struct {
	ended  time.Time
	lasted time.Duration
}

// freezes notices them by the gaps between its calls. It is safe for concurrent use.
type freezes struct {
	mu     sync.Mutex
	ranAt  time.Time
	latest []freeze
}

func (f *Forwarder) watchFreezes() {
	ticks := time.NewTicker(tickInterval)
	defer ticks.Stop()
	for {
		select {
		case <-ticks.C:
			f.freezes.note()
		case <-f.life.Done():
			return
		}
	}
}

func (w *freezes) note() {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	if gap := now.Sub(w.ranAt); gap >= shortestFreeze {
		w.latest = append(w.latest, freeze{ended: now, lasted: gap})
	}
	if len(w.latest) > maxFreezes {
		w.latest = slices.Delete(w.latest, 0, 1)
	}
	w.ranAt = now
}

// deadlineOf returns the earliest time at which the request's timeout can end for its producer. A freeze stops counting after one
// timeout, or those of months would add up on a connection.
func (w *freezes) deadlineOf(f backend.Forward) time.Time {
	w.note() // after a freeze, the caller may run before the ticker
	w.mu.Lock()
	defer w.mu.Unlock()
	deadline := f.Arrived.Add(f.Timeout - shortestFreeze)
	for _, past := range slices.Backward(w.latest) {
		if f.Connected.Sub(past.ended) > acceptTime || f.Arrived.Sub(past.ended) > f.Timeout {
			break
		}
		deadline = deadline.Add(-past.lasted)
	}
	return deadline
}

// Clock implements broker.Forwarder.
func (f *Forwarder) Clock() []byte { return encodeReading(time.Since(f.started)) }

// TimeAt implements broker.Forwarder.
func (f *Forwarder) TimeAt(reading []byte) (_ time.Time, isValid bool) {
	elapsed, isValid := decodeReading(reading)
	return f.started.Add(elapsed), isValid
}

func encodeReading(elapsed time.Duration) []byte {
	return binary.BigEndian.AppendUint64(nil, uint64(elapsed))
}

func decodeReading(reading []byte) (elapsed time.Duration, isValid bool) {
	if len(reading) != 8 {
		return 0, false
	}
	return time.Duration(binary.BigEndian.Uint64(reading)), true
}
