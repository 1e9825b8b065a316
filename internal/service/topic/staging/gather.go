package staging

import (
	"context"
	"sync"
	"time"
)

const (
	// payingBytes is the size from which a PUT and two GETs cost less than sending the bytes to another zone, at AWS's prices.
	payingBytes = 320 << 10
	fullBytes   = 8 << 20
	// A group gathers batches for gatherTime, or for blockedTime if a producer can send no more meanwhile. A group that does not pay by
	// then waits on, if the producers have shown that they send enough once their earlier requests are answered.
	gatherTime  = 250 * time.Millisecond
	blockedTime = 50 * time.Millisecond
	// payingRate is how many bytes a second fill a group that pays. Below it, nothing waits to be gathered.
	payingRate = payingBytes * int(time.Second/gatherTime)

	putTimeout = 3 * time.Second
	// pauseTime is how long the bytes are sent after a failure that staging may have caused.
	pauseTime = 10 * time.Second
)

// group is the batches of one staged object, or batches that are sent as bytes.
type group struct {
	// These do not change once ready is closed.
	data     []byte
	object   objectID // zero unless a PUT was tried
	isStored bool
	ready    chan struct{}

	// The gatherer's lock guards these.
	openedAt  time.Time
	timer     *time.Timer
	users     int  // the requests that are not finished, and the PUT
	isBlocked bool // a producer waits for it
}

// gatherer collects the batches of all connections. It is safe for concurrent use.
type gatherer struct {
	forwarder *Forwarder

	mu          sync.Mutex
	open        *group // may be nil
	sequence    uint64
	pausedUntil time.Time

	unanswered int // bytes
	// couldPayAt is when several requests with payingBytes in all were last unanswered at once.
	couldPayAt time.Time

	// The bytes of the current second and of the one before.
	second            time.Time
	current, previous int
}

// add copies the batches of a request into a group, back to back from the returned offset. The caller finishes the request.
func (g *gatherer) add(batches [][]byte, size int, blocked bool) (to *group, offset int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	isBusy := g.countLocked(size, now)
	if g.open == nil && isBusy && now.After(g.pausedUntil) {
		opened := &group{ready: make(chan struct{}), openedAt: now}
		opened.timer = time.AfterFunc(gatherTime, func() { g.seal(opened) })
		g.open = opened
	}
	to = g.open
	if to == nil {
		to = &group{ready: make(chan struct{}), data: make([]byte, 0, size)}
		defer close(to.ready)
	}
	to.users++
	g.unanswered += size
	to.isBlocked = to.isBlocked || blocked
	if g.unanswered >= payingBytes && g.unanswered > size {
		g.couldPayAt = now
	}
	offset = len(to.data)
	for _, b := range batches {
		to.data = append(to.data, b...)
	}
	switch {
	case to != g.open:
	case len(to.data) >= fullBytes:
		g.sealLocked()
	case len(to.data) < payingBytes && now.Sub(g.couldPayAt) < time.Second:
		to.timer.Reset(to.openedAt.Add(gatherTime).Sub(now))
	case to.isBlocked:
		to.timer.Reset(to.openedAt.Add(blockedTime).Sub(now))
	}
	return to, offset
}

// countLocked adds bytes, and reports whether they come fast enough to fill a group that pays.
func (g *gatherer) countLocked(size int, now time.Time) bool {
	if passed := now.Sub(g.second); passed >= time.Second {
		g.previous, g.current, g.second = g.current, 0, now
		if passed >= 2*time.Second {
			g.previous = 0
		}
	}
	g.current += size
	due := max(payingBytes, int(now.Sub(g.second).Seconds()*float64(payingRate)))
	return size >= payingBytes || g.current >= due || g.previous >= payingRate
}

func (g *gatherer) seal(due *group) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.open == due {
		g.sealLocked()
	}
}

func (g *gatherer) sealLocked() {
	sealed := g.open
	g.open = nil
	sealed.timer.Stop()
	g.sequence++
	id := objectID{process: g.forwarder.process, sequence: g.sequence}
	if len(sealed.data) >= payingBytes && g.forwarder.spawn(func() { g.put(sealed, id) }) {
		sealed.users++ // before the PUT can release it, which needs the lock
		return
	}
	close(sealed.ready)
}

// put tries once. After a failure the group's batches are sent as bytes, and the object is deleted in case it exists.
func (g *gatherer) put(sealed *group, id objectID) {
	f := g.forwarder
	ctx, cancel := context.WithTimeout(f.life, putTimeout)
	defer cancel()
	store, err := f.store(ctx)
	if err == nil {
		err = store.Put(ctx, f.key(id), sealed.data)
	}
	if err != nil {
		f.report("batches cannot be staged in the object store, so they cross to their leaders' zones", err)
		g.pause()
	}
	sealed.object, sealed.isStored = id, err == nil
	close(sealed.ready)
	g.release(sealed)
}

func (g *gatherer) pause() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.pausedUntil = time.Now().Add(pauseTime)
}

// finish ends a request of so many bytes.
func (g *gatherer) finish(used *group, size int) {
	g.mu.Lock()
	g.unanswered -= size
	g.mu.Unlock()
	g.release(used)
}

// release ends one use of a group. After the last, its object is deleted.
func (g *gatherer) release(used *group) {
	g.mu.Lock()
	defer g.mu.Unlock()
	used.users--
	if used.users == 0 && used.object != (objectID{}) {
		g.forwarder.deleteLater(used.object)
	}
}
