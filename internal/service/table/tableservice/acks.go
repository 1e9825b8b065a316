package tableservice

import "sync"

const maxPendingBatches = 4096

// acks waits for a writer's batches in the order in which they were submitted.
type acks struct {
	queued chan struct{} // one for each step; a channel of the steps themselves would take 32 KiB for each writer
	done   chan struct{}
	failed chan struct{}
	err    error // set before failed is closed

	interrupt func()
	starting  sync.Once
	last      []func() error // run by finish

	mu    sync.Mutex
	steps []func() error
}

// startAcks calls interrupt, unless it is nil, when a batch has failed.
func startAcks(interrupt func()) *acks {
	return &acks{queued: make(chan struct{}, maxPendingBatches), done: make(chan struct{}), failed: make(chan struct{}), interrupt: interrupt}
}

// run begins with the first step that is added.
func (a *acks) run() {
	defer close(a.done)
	for range a.queued {
		a.err = a.next()()
		if a.err == nil {
			continue
		}
		close(a.failed)
		if a.interrupt != nil {
			a.interrupt()
		}
		return
	}
}

// next removes the oldest step.
func (a *acks) next() func() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	step := a.steps[0]
	a.steps[0] = nil
	a.steps = a.steps[1:]
	return step
}

// add queues a step that waits for a batch. It fails once an earlier one has.
func (a *acks) add(step func() error) error {
	if err := a.failure(); err != nil {
		return err
	}
	a.starting.Do(func() { go a.run() })
	a.mu.Lock()
	a.steps = append(a.steps, step)
	a.mu.Unlock()
	select {
	case a.queued <- struct{}{}:
	case <-a.failed:
	}
	return a.failure()
}

// addLast leaves a step to finish, and drain does not wait for it. A writer of one batch thus needs no second goroutine.
func (a *acks) addLast(step func() error) { a.last = append(a.last, step) }

// failure returns the error of a step that has failed already.
func (a *acks) failure() error {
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
	_ = a.add(func() error { // a failure shows below
		close(done)
		return nil
	})
	select {
	case <-done:
		return nil
	case <-a.failed:
		return a.err
	}
}

// finish waits for the remaining steps and returns the first failure.
func (a *acks) finish() error {
	a.starting.Do(func() { close(a.done) })
	close(a.queued)
	<-a.done
	for _, step := range a.last {
		if a.err == nil {
			a.err = step()
		}
	}
	return a.err
}
