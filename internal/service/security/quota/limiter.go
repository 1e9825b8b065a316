package quota

import (
	"maps"
	"sync"
	"time"
)

// Limiter counts usage in token buckets that hold one second of their limit. Usage is charged after the fact, so a bucket may
// go into debt; the client then pauses until the debt is paid. A Limiter is safe for concurrent use. A nil one limits nothing.
type Limiter struct {
	table     func() Table
	throttled func(Kind, time.Duration)

	mu       sync.Mutex
	accounts map[accountKey]account
	sweepAt  int // number of accounts at which idle ones are dropped
}

type accountKey struct {
	kind   Kind
	entity Entity
	client Client
}

type account struct {
	used  float64 // tokens missing from a full bucket
	limit float64
	at    time.Time
}

func (a account) usedAt(now time.Time) float64 { return max(a.used-now.Sub(a.at).Seconds()*a.limit, 0) }

const (
	// MaxPause bounds one pause. Debt beyond it remains and delays the next request.
	MaxPause = 5 * time.Minute

	minSweep = 256
)

// NewLimiter returns a limiter that calls table for the quotas in force and reports each pause to throttled.
func NewLimiter(table func() Table, throttled func(Kind, time.Duration)) *Limiter {
	return &Limiter{table: table, throttled: throttled, accounts: map[accountKey]account{}}
}

// Active reports whether there is any quota.
func (l *Limiter) Active() bool { return l != nil && len(l.table()) > 0 }

// Limit returns the limit that applies to a client, or 0.
func (l *Limiter) Limit(kind Kind, c Client) float64 {
	if l == nil {
		return 0
	}
	limit, _ := l.table().find(kind, c)
	return limit
}

// Charge counts usage, in bytes or in [RequestUnits], and returns how long the client must pause. An amount of 0 only asks.
func (l *Limiter) Charge(kind Kind, c Client, amount float64) time.Duration {
	if l == nil {
		return 0
	}
	limit, key := l.table().find(kind, c)
	if limit == 0 {
		return 0
	}
	debt := l.add(key, limit, amount) - limit
	if debt <= 0 {
		return 0
	}
	pause := time.Duration(min(debt/limit, MaxPause.Seconds()) * float64(time.Second))
	if amount > 0 {
		l.throttled(kind, pause)
	}
	return pause
}

func (l *Limiter) add(key accountKey, limit, amount float64) (used float64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if len(l.accounts) >= l.sweepAt { // clients choose their ids, so accounts must not pile up
		maps.DeleteFunc(l.accounts, func(_ accountKey, a account) bool { return a.usedAt(now) == 0 })
		l.sweepAt = max(minSweep, 2*len(l.accounts))
	}
	old := l.accounts[key]
	used = old.usedAt(now)
	if limit < old.limit {
		used *= limit / old.limit // usage that was within the old limit is no debt under the new one
	}
	used += amount
	l.accounts[key] = account{used, limit, now}
	return used
}

// RequestUnits converts handler time to the unit that [Request] quotas are charged in.
func RequestUnits(d time.Duration) float64 { return 100 * d.Seconds() }
