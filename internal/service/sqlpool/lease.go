package sqlpool

import "context"

// Lease keeps a slot of the pool, with a worker that is ready, for the statements of one caller. A caller that is about to lock a table
// acquires it first, so that it never queues for a worker while others wait for that lock. It is not safe for concurrent use.
type Lease struct {
	pool *Pool
	// isAcquired is also set if workers cannot start here. Forwarded statements may then take the other node's extra slot.
	isAcquired bool
	// slot is the pool's channel in which the lease has its place. The statements of the lease take turns in ownSlot.
	slot, ownSlot chan struct{}
	// ready is the worker for the first of those statements.
	ready *worker
}

// NewLease returns a lease that holds nothing. Until it is acquired, its statements queue like any others.
func (p *Pool) NewLease() *Lease { return &Lease{pool: p} }

// Acquire waits for a slot, and for a worker of the session in ctx. If it fails, the lease holds nothing.
func (l *Lease) Acquire(ctx context.Context) error {
	p := l.pool
	if !p.IsAvailable() {
		l.isAcquired = true
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, p.o.Timeout, timeoutError(p.o.Timeout))
	defer cancel()
	slot, err := p.takeSlot(ctx, false)
	if err != nil {
		return err
	}
	ready, err := p.acquire(ctx, slot)
	if err != nil {
		return err
	}
	ready.reusable.Store(true)
	*l = Lease{pool: p, isAcquired: true, slot: slot, ownSlot: make(chan struct{}, 1), ready: ready}
	return nil
}

// Release frees whatever the lease holds. No statement of it may be running.
func (l *Lease) Release() {
	switch {
	case l.ready != nil:
		l.pool.release(l.ready, l.slot)
	case l.slot != nil:
		l.pool.freeSlot(l.slot)
	}
	*l = Lease{pool: l.pool}
}

// takeWorker returns a worker for a statement, and the channel that has its slot.
func (p *Pool) takeWorker(ctx context.Context, s Statement) (*worker, chan struct{}, error) {
	l := s.Lease
	if l == nil || l.slot == nil {
		slot, err := p.takeSlot(ctx, s.ReadsNoTable)
		if err != nil {
			return nil, nil, err
		}
		w, err := p.acquire(ctx, slot)
		return w, slot, err
	}
	select {
	case l.ownSlot <- struct{}{}:
	case <-ctx.Done():
		return nil, nil, context.Cause(ctx)
	}
	p.running.Add(1) // the lease keeps the count above 0, so Close cannot have returned
	if w := l.ready; w != nil {
		l.ready = nil
		return w, l.ownSlot, nil
	}
	w, err := p.acquire(ctx, l.ownSlot)
	return w, l.ownSlot, err
}

// mayTakeExtraSlot reports whether a forwarded statement may have the worker beyond [Options.Workers].
func (s Statement) mayTakeExtraSlot() bool {
	return s.ReadsNoTable || (s.Lease != nil && s.Lease.isAcquired)
}
