package console

import (
	"context"
	"net/http"
	"net/netip"
	"sync"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// A request that reads records or rows holds them in memory for as long as its caller takes to receive them.
const (
	maxReaders          = 6
	maxReadersPerCaller = 3
)

// readers bounds the requests of one kind that read data. One caller cannot take every place. The zero value is ready for use.
type readers struct {
	mu      sync.Mutex
	total   int
	running map[string]int // by caller
	freed   chan struct{}  // closed when a request ends; nil if nobody waits
}

// acquire waits for a place, and reports false if ctx ends first.
func (rs *readers) acquire(ctx context.Context, caller string) bool {
	for {
		freed := rs.tryAcquire(caller)
		if freed == nil {
			return true
		}
		select {
		case <-freed:
		case <-ctx.Done():
			return false
		}
	}
}

// tryAcquire takes a place and returns nil, or returns a channel that is closed when it is worth trying again.
func (rs *readers) tryAcquire(caller string) <-chan struct{} {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.total >= maxReaders || rs.running[caller] >= maxReadersPerCaller {
		if rs.freed == nil {
			rs.freed = make(chan struct{})
		}
		return rs.freed
	}
	if rs.running == nil {
		rs.running = map[string]int{}
	}
	rs.total++
	rs.running[caller]++
	return nil
}

func (rs *readers) release(caller string) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.total--
	rs.running[caller]--
	if rs.running[caller] == 0 {
		delete(rs.running, caller)
	}
	if rs.freed != nil {
		close(rs.freed)
		rs.freed = nil
	}
}

// admitReader waits until the request may read data. Downloads and statements can last for hours, so they have places of their own.
func (r *request) admitReader(route route) (release func(), err error) {
	pool := &r.console.views
	if route.traits&unbounded != 0 || r.query.Get("download") != "" {
		pool = &r.console.downloads
	}
	caller := r.caller()
	wait, cancel := context.WithTimeout(r.ctx, requestTimeout)
	defer cancel()
	if !pool.acquire(wait, caller) {
		return nil, refusal(http.StatusServiceUnavailable, "too many searches, statements or downloads are running: the limit is %d for each user, and %d in all",
			maxReadersPerCaller, maxReaders)
	}
	return func() { pool.release(caller) }, nil
}

// caller is the user, or without a login the address.
func (r *request) caller() string {
	if r.session != nil && r.session.Principal != auth.Anonymous {
		return r.session.Principal
	}
	peer, _ := netip.ParseAddrPort(r.http.RemoteAddr)
	return peer.Addr().String()
}
