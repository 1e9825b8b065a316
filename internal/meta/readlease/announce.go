package readlease

import (
	"context"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/meta"
)

// Announcement asks a process to apply the metadata log up to an index.
type Announcement struct {
	Index uint64 `json:"index"`
	Epoch uint64 `json:"epoch"` // of the process's registration as a broker
}

// AskFunc returns the result of [Lease.Confirm] on another node, or false if there is none when ctx ends.
type AskFunc func(ctx context.Context, node int32, a Announcement) bool

// Confirm reports whether this process is the one that was meant, and has applied the index.
func (l *Lease) Confirm(ctx context.Context, a Announcement) bool {
	ctx, cancel := context.WithTimeout(ctx, expiryWait)
	defer cancel()
	_, err := l.log.WaitApplied(ctx, a.Index)
	return err == nil && a.Epoch == l.epoch.Load()
}

// Announce returns once [Lease.Check] succeeds only on nodes that have what this one had applied before the call. That takes one
// round trip, and at most a second if a node does not answer or has just failed. Concurrent calls share their requests.
func (l *Lease) Announce() {
	if l == nil {
		return
	}
	index := l.log.View().Index()
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.announced < index {
		if running := l.round; running != nil {
			l.mu.Unlock()
			<-running
			l.mu.Lock()
			continue
		}
		l.round = make(chan struct{})
		l.mu.Unlock()
		announced := l.runRound()
		l.mu.Lock()
		l.announced = announced
		close(l.round)
		l.round = nil
	}
}

// runRound announces the current state, and returns its index. A process that becomes active later has that state by then.
func (l *Lease) runRound() uint64 {
	view := l.observe()
	l.mu.Lock()
	departedUntil := l.departedUntil
	l.mu.Unlock()
	expiry, cancel := context.WithTimeout(context.Background(), expiryWait)
	defer cancel()
	var asking sync.WaitGroup
	for b := range view.Brokers() {
		if b.ID == l.node || b.State != meta.BrokerActive {
			continue
		}
		asking.Go(func() {
			if !l.ask(expiry, b.ID, Announcement{Index: view.Index(), Epoch: b.Epoch}) {
				<-expiry.Done()
			}
		})
	}
	asking.Wait()
	time.Sleep(time.Until(departedUntil))
	return view.Index()
}

// observe notes when a process stops being active, and returns the current state. Such a process may still run, and has its lease until
// the next renewal shows it what happened. Calling this early lets that time pass while its buckets are recovered.
func (l *Lease) observe() *meta.State {
	l.mu.Lock()
	defer l.mu.Unlock()
	earlier, view := l.observed, l.log.View()
	l.observed = view
	if earlier != nil && earlier.BrokersIndex() == view.BrokersIndex() {
		return view
	}
	// A node that was behind may have missed a whole process.
	if !l.isFresh() || mayHaveDeparted(earlier, view) {
		l.departedUntil = time.Now().Add(expiryWait)
	}
	return view
}

// mayHaveDeparted reports whether a process may have stopped being active between two states, other than by its own choice. One that
// is fenced in both may have been active in between.
func mayHaveDeparted(earlier, view *meta.State) bool {
	for b := range view.Brokers() {
		if b.State == meta.BrokerFenced {
			return true
		}
	}
	for before := range earlier.Brokers() {
		if before.State == meta.BrokerStopping || before.State == meta.BrokerStopped {
			continue
		}
		after, known := view.Broker(before.ID)
		if !known || after.Epoch != before.Epoch || !after.Alive() {
			return true
		}
	}
	return false
}
