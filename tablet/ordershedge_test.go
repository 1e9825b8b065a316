package tablet_test

import (
	"bytes"
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/testing/orders"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/mem"
	"github.com/tidemark-io/tidemark/tablet"
)

// Scenes in which a PUT of A's WAL is slow, and is hedged. The slow request and its hedge each count as a process of their own, so that
// both can be held until any later step.

const (
	slowProcess, hedgeProcess = "slow", "hedge"
	// slowPutTime is longer than a node waits before it hedges.
	slowPutTime = 25 * time.Millisecond
	// putsBeforeHedging is how many PUTs a node must have timed.
	putsBeforeHedging = 20
	hedgedRow         = "the hedged row"
)

// hedgedPut is what a scene knows of the requests for the object with hedgedRow.
type hedgedPut struct {
	mu        sync.Mutex
	requests  int
	hasFailed bool // a request has, and may take effect at any later time
}

// slowStore is A's connection to the store of its WAL. It delays the first request that has hedgedRow.
type slowStore struct {
	objstore.Store
	slow, hedge objstore.Store
	put         *hedgedPut
}

// String names a bucket, since nothing is hedged in memory.
func (s slowStore) String() string { return strings.Replace(s.Store.String(), "mem:", "scene:", 1) }

func (s slowStore) PutIfAbsent(ctx context.Context, key string, data []byte) error {
	if !strings.Contains(key, "/wal/") || !bytes.Contains(data, []byte(hedgedRow)) {
		return s.Store.PutIfAbsent(ctx, key, data)
	}
	s.put.mu.Lock()
	s.put.requests++
	number := s.put.requests
	s.put.mu.Unlock()
	to := s.Store
	switch number {
	case 1:
		to = s.slow
		_ = backoff.Sleep(ctx, slowPutTime)
	case 2:
		to = s.hedge
	}
	err := to.PutIfAbsent(ctx, key, data)
	s.put.mu.Lock()
	defer s.put.mu.Unlock()
	s.put.hasFailed = s.put.hasFailed || objstore.Retriable(err)
	return err
}

func (c *cast) slowDown(o *tablet.Options) {
	if o.WAL.Objects != nil {
		slow, hedge := c.DirectoryBucket(slowProcess, c.walVolume), c.DirectoryBucket(hedgeProcess, c.walVolume)
		o.WAL.Objects = slowStore{Store: o.WAL.Objects, slow: slow, hedge: hedge, put: &c.hedged}
		return
	}
	o.Objects = slowStore{Store: o.Objects, slow: c.store(slowProcess), hedge: c.store(hedgeProcess), put: &c.hedged}
}

func exploreHedged(t *testing.T, in []deployment, minFaults int, rest func(*cast)) {
	bound := orders.DefaultBound()
	bound.Faults = max(bound.Faults, minFaults)
	bound.Samples /= 5 // the scenes have few requests with faults, and a long preparation
	scene := func(c *cast) {
		c.Prepare("A times its PUTs", func(ctx context.Context) {
			for range putsBeforeHedging {
				c.a.append(ctx)
			}
		})
		c.Step("A", "appends with a slow PUT", func(ctx context.Context) {
			wait := c.a.submit(ctx, hedgedRow, tablet.AppendOptions{})
			_ = backoff.Sleep(ctx, 2*slowPutTime)
			wait()
		})
		rest(c)
		if c.hedged.requests < 2 {
			c.Failf("the slow PUT was not hedged")
		}
	}
	forEach(t, in, func(t *testing.T, d deployment) {
		d.hedges = true
		orders.Explore(t, bound, d.play(scene))
	})
}

// hedgedCopies returns the keys of the objects that have hedgedRow.
func (c *cast) hedgedCopies(ctx context.Context, buckets ...*mem.Bucket) (keys []string) {
	for _, bucket := range buckets {
		store := bucket.Open()
		for _, object := range must(objstore.ListAll(ctx, store.List, "")) {
			if data, _ := store.Get(ctx, object.Key); bytes.Contains(data, []byte(hedgedRow)) {
				keys = append(keys, object.Key)
			}
		}
	}
	return keys
}

func (c *cast) checkErased(ctx context.Context) {
	if keys := c.hedgedCopies(ctx, c.bucket, c.walBucket); len(keys) > 0 {
		c.Failf("the row was purged, and is in %v", keys)
	}
}

func (p *actor) trimAll(ctx context.Context) {
	h, end := p.cast.history, p.log.Offsets().HighWatermark
	h.change(func() { h.trimAsked = end })
	if p.note("Trim", p.log.Trim(ctx, end)) {
		h.change(func() { h.trimDone = end })
	}
}

func explorePurge(t *testing.T, remove func(*actor, context.Context)) {
	exploreHedged(t, []deployment{catalogInBucket, twoStores}, 1, func(c *cast) {
		c.StepWithoutFaults("A", "removes the row, and purges", func(ctx context.Context) {
			remove(c.a, ctx)
			c.a.maintain(ctx)
		})
		c.Settle()
		if c.a.err != nil || c.hedged.hasFailed { // a request that was given up can outlast any wait
			c.Prepare("A purges again", c.a.maintain)
		}
		c.Prepare("the row is gone", c.checkErased)
		c.Prepare("A appends", inTurn(c.a.openTablet, c.a.append))
		if c.a.err != nil {
			c.Failf("A cannot append, although nobody has taken over: %v", c.a.err)
		}
	})
}

func TestEveryOrderOfAHedgedPutAndAPurgeAfterATrim(t *testing.T) { explorePurge(t, (*actor).trimAll) }

func TestEveryOrderOfAHedgedPutAndAPurgeAfterDestroy(t *testing.T) { explorePurge(t, (*actor).destroy) }

func TestEveryOrderOfAHedgedPutAndATakeover(t *testing.T) {
	exploreHedged(t, writerDeployments, 0, func(c *cast) {
		c.StepWithoutFaults("R", "reads", func(ctx context.Context) {
			if !c.deployment.sharesLog {
				c.reader.read(ctx)
			}
		})
		c.StepWithoutFaults("B", "takes over and maintains the store", inTurn(c.b.takeOver, c.b.maintain))
		c.StepWithoutFaults("A", "appends", c.a.append)
	})
}

// The new owner cannot know of the slow request, so it must find the object that this creates again.
func TestEveryOrderOfAHedgedPutAndTheNextOwnersPurge(t *testing.T) {
	exploreHedged(t, []deployment{catalogInBucket, twoStores}, 0, func(c *cast) {
		c.StepWithoutFaults("B", "takes over, trims and purges", inTurn(c.b.takeOver, c.b.trimAll, c.b.maintain))
		c.Settle()
		c.Prepare("a minute passes", func(ctx context.Context) { _ = backoff.Sleep(ctx, time.Minute) })
		c.Prepare("the row is gone", c.checkErased)
	})
}

func TestEveryOrderOfAHedgedPutAndDetachingItsWALStore(t *testing.T) {
	exploreHedged(t, []deployment{{name: twoStores.name, hasWALStore: true, withoutWALStore: "B"}}, 0, func(c *cast) {
		c.StepWithoutFaults("E", "detaches the WAL store", c.detach)
		c.StepWithoutFaults("B", "takes over", c.b.takeOver)
		c.StepWithoutFaults("C", "takes over, and attaches it again", c.c.takeOver)
	})
}
