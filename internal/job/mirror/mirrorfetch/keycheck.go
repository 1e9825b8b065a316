package mirrorfetch

import (
	"context"
	"sync"
	"time"
)

// recheckAfter is how long a comparison of keys that has failed waits for the next attempt.
const recheckAfter = 10 * time.Second

// keyCheck remembers whether the keys of a partition have to be compared with the source's. It outlives changes of the route, and is
// safe for concurrent use.
type keyCheck struct {
	// store durably records whether a comparison is owed, so that the next leader makes it too.
	store func(ctx context.Context, isOwed bool) error

	storing  sync.Mutex // taken before mu
	isStored bool       // by this leader

	mu        sync.Mutex
	below     int64 // the offset after the gaps that no comparison has covered, or 0
	isRunning bool
	failure   error
	failedAt  time.Time
}

// require durably notes that the log may lack a tombstone below an offset. It precedes the append.
func (k *keyCheck) require(ctx context.Context, below int64) error {
	k.storing.Lock()
	defer k.storing.Unlock()
	if !k.isStored {
		if err := k.store(ctx, true); err != nil {
			return err
		}
		k.isStored = true
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.below = max(k.below, below)
	return nil
}

// begin reports whether the caller is to compare the keys now, and then to call end with the result and below.
func (k *keyCheck) begin(lastStable int64) (below int64, isDue bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.below == 0 || k.below > lastStable || k.isRunning || time.Since(k.failedAt) < recheckAfter {
		return 0, false
	}
	k.isRunning = true
	return k.below, true
}

// end leaves the comparison owed if it has failed, or if further gaps were copied meanwhile.
func (k *keyCheck) end(ctx context.Context, below int64, err error) {
	k.storing.Lock()
	defer k.storing.Unlock()
	k.mu.Lock()
	isSettled := err == nil && k.below == below
	k.mu.Unlock()
	if isSettled {
		k.isStored = false
		err = k.store(ctx, false)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.isRunning = false
	k.failure = err
	if err != nil {
		k.failedAt = time.Now()
	} else if isSettled {
		k.below = 0
	}
}

// state returns whether a comparison is owed, and why the last attempt has failed.
func (k *keyCheck) state() (isOwed bool, failure error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.below > 0, k.failure
}
