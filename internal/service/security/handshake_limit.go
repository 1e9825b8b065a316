package security

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/service/security/pending"
)

const (
	// A handshake costs the server up to some milliseconds, and a client that abandons it next to nothing.
	handshakeInterval = 10 * time.Millisecond
	handshakeBurst    = 1000
	maxHandshakeWait  = 3 * time.Second // below the time that any listener allows for a handshake
)

var errTooManyHandshakes = errors.New("too many TLS handshakes from this address have led to no login")

// handshakeLimiter is a leaky bucket for each host, of the TLS handshakes that lead to no login. The zero value is ready for
// concurrent use.
type handshakeLimiter struct {
	mu        sync.Mutex
	emptyAt   map[netip.Prefix]time.Time // when the bucket of a host will have drained
	lastSweep time.Time
}

// wait returns when a host may begin a handshake, or an error at once if that would take too long.
func (l *handshakeLimiter) wait(ctx context.Context, host netip.Addr) error {
	delay, ok := l.reserve(pending.Network(host))
	if !ok {
		return errTooManyHandshakes
	}
	if delay <= 0 {
		return nil
	}
	return backoff.Sleep(ctx, delay)
}

func (l *handshakeLimiter) reserve(host netip.Prefix) (delay time.Duration, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if l.emptyAt == nil {
		l.emptyAt = map[netip.Prefix]time.Time{}
	}
	if now.Sub(l.lastSweep) >= handshakeBurst*handshakeInterval {
		maps.DeleteFunc(l.emptyAt, func(_ netip.Prefix, at time.Time) bool { return at.Before(now) })
		l.lastSweep = now
	}
	level := max(l.emptyAt[host].Sub(now), 0) + handshakeInterval
	delay = level - handshakeBurst*handshakeInterval
	if delay > maxHandshakeWait {
		return 0, false
	}
	l.emptyAt[host] = now.Add(level)
	return delay, true
}

// loggedIn takes one handshake out of a host's bucket, so that users are not limited however often they connect.
func (l *handshakeLimiter) loggedIn(host netip.Addr) {
	network := pending.Network(host)
	l.mu.Lock()
	defer l.mu.Unlock()
	if at, ok := l.emptyAt[network]; ok {
		l.emptyAt[network] = at.Add(-handshakeInterval)
	}
}
