package tableservice

const maxPendingBatches = 4096

// acks waits for a writer's batches in the order in which they were submitted.
type acks struct {
	steps  chan func() error
	done   chan struct{}
	failed chan struct{}
	err    error // set before failed is closed
}

// startAcks calls interrupt, unless it is nil, when a batch has failed.
func startAcks(interrupt func()) *acks {
	a := &acks{steps: make(chan func() error, maxPendingBatches), done: make(chan struct{}), failed: make(chan struct{})}
	go func() {
		defer close(a.done)
		for step := range a.steps {
			a.err = step()
			if a.err == nil {
				continue
			}
			close(a.failed)
			if interrupt != nil {
				interrupt()
			}
			return
		}
	}()
	return a
}

// add queues a step that waits for a batch. It fails once an earlier one has.
func (a *acks) add(step func() error) error {
	select {
	case a.steps <- step:
	case <-a.failed:
	}
	return a.failure()
}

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
	close(a.steps)
	<-a.done
	return a.err
}
