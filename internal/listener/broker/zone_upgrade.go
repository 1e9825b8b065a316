package broker

import (
	"crypto/sha256"
	"fmt"
	"sync"
	"time"
)

// A proxy of release 0.9.0 forwards only some requests. For the others, it asks all nodes to tell the client the real leaders for a
// while. Later releases never ask for that, but comply, since such a client would otherwise be stuck until its proxy is upgraded.

const (
	// directTag is the tagged field of DescribeCluster that has the key of such a client.
	directTag        = 0x544d61
	directTime       = 10 * time.Minute
	maxDirectClients = 10_000
)

// directKey names a client that needs the real leaders.
type directKey [sha256.Size]byte

func (c *call) directKey(zone string) directKey {
	return sha256.Sum256(fmt.Appendf(nil, "%q %q %q", c.principal(), zone, c.clientID))
}

// principal is empty without a login.
func (c *call) principal() string {
	if c.session == nil {
		return ""
	}
	return c.session.Principal
}

// directClients are those that are told the real leaders. The zero value is ready, and safe for concurrent use.
type directClients struct {
	mu    sync.Mutex
	since map[directKey]time.Time
}

func (d *directClients) has(key directKey, now time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return now.Sub(d.since[key]) < directTime
}

func (d *directClients) add(key directKey, now time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.since == nil || len(d.since) >= maxDirectClients { // those that still need it are added again
		d.since = map[directKey]time.Time{}
	}
	d.since[key] = now
}
