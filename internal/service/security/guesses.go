package security

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/pending"
)

const (
	// After freeFailures, each failure delays the next attempt: of that user from that host, and of any user from that host.
	freeFailures     = 10
	userFailureDelay = 100 * time.Millisecond
	hostFailureDelay = 20 * time.Millisecond

	failureMemory = time.Minute    // without a failure, after which the count starts again
	successMemory = 24 * time.Hour // for which a login exempts its user from the delays of its host
	maxLoginWait  = 5 * time.Second
)

var errTooManyLogins = fmt.Errorf("%w: too many logins from this address have failed", auth.ErrUnavailable)

// guessLimiter bounds the rate at which a host can try passwords. Attempts take turns, and a failure delays the next turn. The
// right password waits like a wrong one, because a quick answer would give it away. Nothing is limited by user alone, which would
// let a stranger lock a user out from elsewhere.
//
// An attempt takes the turn of its user, then that of its host. mu is never held while waiting for either.
type guessLimiter struct {
	mu        sync.Mutex
	queues    map[guessKey]*guessQueue
	lastSweep time.Time
}

type guessKey struct {
	host netip.Prefix
	user [sha256.Size]byte // zero for the whole host; a hash, because strangers choose the names
}

type guessQueue struct {
	key   guessKey
	delay time.Duration
	turn  chan struct{} // full while an attempt has the turn

	// Guarded by guessLimiter.mu.
	attempts                 int // that have the turn or wait for it
	failures                 int
	lastFailure, lastSuccess time.Time
}

func (q *guessQueue) nextTurn() time.Time {
	if q.failures < freeFailures {
		return time.Time{}
	}
	return q.lastFailure.Add(q.delay)
}

func (q *guessQueue) trusted() bool { return time.Since(q.lastSuccess) < successMemory }

func (q *guessQueue) unused() bool {
	return q.attempts == 0 && !q.trusted() && time.Since(q.lastFailure) >= failureMemory
}

func userKey(host netip.Addr, user string) guessKey {
	return guessKey{pending.Network(host), sha256.Sum256([]byte(user))}
}

// idle reports whether an attempt would have its turn at once, so that one that is known to succeed need not take it.
func (l *guessLimiter) idle(host netip.Addr, user string) bool {
	key := userKey(host, user)
	l.mu.Lock()
	defer l.mu.Unlock()
	q := l.queues[key]
	return q != nil && q.trusted() && q.attempts == 0 && !time.Now().Before(q.nextTurn())
}

// attempt waits for its turn and returns the result of check. If the wait is too long, the error matches auth.ErrUnavailable.
func (l *guessLimiter) attempt(ctx context.Context, host netip.Addr, user string, check func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, maxLoginWait)
	defer cancel()
	queues := l.join(userKey(host, user))
	defer l.leave(queues)
	for _, q := range queues {
		select {
		case q.turn <- struct{}{}:
			defer func() { <-q.turn }()
		case <-ctx.Done():
			return errTooManyLogins
		}
		if !l.awaitDelay(ctx, q) {
			return errTooManyLogins
		}
	}
	err := check(ctx)
	l.record(queues, err)
	return err
}

// join returns the queues that an attempt must pass, that of its user first.
func (l *guessLimiter) join(key guessKey) []*guessQueue {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.lastSweep) >= failureMemory {
		maps.DeleteFunc(l.queues, func(_ guessKey, q *guessQueue) bool { return q.unused() })
		l.lastSweep = time.Now()
	}
	user := l.joinLocked(key, userFailureDelay)
	if user.trusted() {
		return []*guessQueue{user}
	}
	return []*guessQueue{user, l.joinLocked(guessKey{host: key.host}, hostFailureDelay)}
}

func (l *guessLimiter) joinLocked(key guessKey, delay time.Duration) *guessQueue {
	if l.queues == nil {
		l.queues = map[guessKey]*guessQueue{}
	}
	q := l.queues[key]
	if q == nil {
		q = &guessQueue{key: key, delay: delay, turn: make(chan struct{}, 1)}
		l.queues[key] = q
	}
	q.attempts++
	return q
}

func (l *guessLimiter) leave(queues []*guessQueue) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, q := range queues {
		q.attempts--
		if q.unused() {
			delete(l.queues, q.key)
		}
	}
}

func (l *guessLimiter) awaitDelay(ctx context.Context, q *guessQueue) bool {
	l.mu.Lock()
	delay := time.Until(q.nextTurn())
	l.mu.Unlock()
	return delay <= 0 || backoff.Sleep(ctx, delay) == nil
}

func (l *guessLimiter) record(queues []*guessQueue, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case err == nil:
		queues[0].lastSuccess = time.Now()
	case !errors.Is(err, auth.ErrUnavailable):
		for _, q := range queues {
			if time.Since(q.lastFailure) >= failureMemory {
				q.failures = 0
			}
			q.failures++
			q.lastFailure = time.Now()
		}
	}
}
