package broker

import (
	"sync"
	"time"
)

// alarm is a timer for waits that nearly always end before their deadline. Its runtime timer stays armed between them, because starting
// one can wake another thread. The zero value is ready. One goroutine at a time uses it, and closes it in the end.
type alarm struct {
	rung chan struct{}

	mu            sync.Mutex
	timer         *time.Timer
	wanted, armed time.Time // zero is none
}

// start returns a channel that gets a value at the deadline, at once if that has passed. It replaces the last deadline.
func (a *alarm) start(deadline time.Time) <-chan struct{} {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.rung == nil {
		a.rung = make(chan struct{}, 1)
	}
	select {
	case <-a.rung:
	default:
	}
	a.wanted = deadline
	if a.armed.IsZero() || deadline.Before(a.armed) {
		a.armLocked()
	}
	return a.rung
}

func (a *alarm) armLocked() {
	a.armed = a.wanted
	if a.timer == nil {
		a.timer = time.AfterFunc(time.Until(a.wanted), a.fire)
	} else {
		a.timer.Reset(time.Until(a.wanted))
	}
}

func (a *alarm) fire() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.armed = time.Time{}
	switch {
	case a.wanted.IsZero():
	case time.Now().Before(a.wanted):
		a.armLocked()
	default:
		a.wanted = time.Time{}
		a.rung <- struct{}{} // start has emptied it
	}
}

// stop ends a wait.
func (a *alarm) stop() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.wanted = time.Time{}
}

func (a *alarm) close() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.wanted = time.Time{}
	if a.timer != nil {
		a.timer.Stop()
	}
}
