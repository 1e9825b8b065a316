package tablet_test

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
	"github.com/tidemark-io/tidemark/internal/testing/orders"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/tablet"
)

// Scenes in which a write of A that fails begins an outage, which outlasts its retries and timeouts.

// outage has the kinds of key whose writes fail for A.
type outage struct {
	mu     sync.Mutex
	failed map[string]error // nil while no outage can begin
}

func kindOfKey(key string) string {
	switch {
	case strings.HasPrefix(key, storecatalog.Prefix):
		return "catalog"
	case strings.Contains(key, "/wal/"):
		return "WAL"
	}
	return "data"
}

func (o *outage) setPossible(isPossible bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.failed = nil
	if isPossible {
		o.failed = map[string]error{}
	}
}

// write makes no request during an outage, so that its retries add no schedules.
func (o *outage) write(key string, request func() error) error {
	o.mu.Lock()
	err := o.failed[kindOfKey(key)]
	o.mu.Unlock()
	if err != nil {
		return err
	}
	err = request()
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.failed != nil && objstore.Retriable(err) {
		o.failed[kindOfKey(key)] = err
	}
	return err
}

func (o *outage) affect(options *tablet.Options) {
	options.Objects = outageStore{Store: options.Objects, outage: o}
	if options.WAL.Objects != nil {
		options.WAL.Objects = outageStore{Store: options.WAL.Objects, outage: o}
	}
}

type outageStore struct {
	objstore.Store
	outage *outage
}

func (s outageStore) Put(ctx context.Context, key string, data []byte) error {
	return s.outage.write(key, func() error { return s.Store.Put(ctx, key, data) })
}

func (s outageStore) PutIfAbsent(ctx context.Context, key string, data []byte) error {
	return s.outage.write(key, func() error { return s.Store.PutIfAbsent(ctx, key, data) })
}

func (c *cast) wait(d time.Duration) {
	for ; d > 0; d -= time.Minute { // within the time of a step
		c.Prepare("time passes", func(ctx context.Context) { _ = backoff.Sleep(ctx, min(d, time.Minute)) })
	}
}

// singleFaults is for scenes whose runs are long.
func singleFaults() orders.Bound {
	bound := orders.DefaultBound()
	bound.Faults = min(bound.Faults, 1)
	bound.Samples /= 5
	return bound
}

// exploreOutages lets the outage last so long, and then has B take over, before it ends or after.
func exploreOutages(t *testing.T, length time.Duration) {
	forEach(t, writerDeployments, func(t *testing.T, d deployment) {
		for _, endsFirst := range []bool{false, true} {
			orders.Explore(t, singleFaults(), d.play(func(c *cast) {
				c.outage.setPossible(true)
				c.Step("A", "appends and uploads", inTurn(c.a.append, c.a.maintain, c.a.reopenTablet, c.a.append))
				c.wait(length)
				if endsFirst {
					c.outage.setPossible(false)
					c.StepWithoutFaults("A", "opens the tablet and appends", inTurn(c.a.openTablet, c.a.retry, c.a.append))
				}
				c.StepWithoutFaults("B", "takes over", c.b.takeOver)
				c.outage.setPossible(false)
			}))
		}
	})
}

func TestEveryOrderOfAnOutageThatOutlastsTheRetries(t *testing.T) {
	exploreOutages(t, 45*time.Second)
}

// A writer acknowledges nothing that has waited for ten minutes.
func TestEveryOrderOfAnOutageThatEndsTheEngine(t *testing.T) {
	sweep.OnlyWhole(t)
	exploreOutages(t, 11*time.Minute)
}

// fillWALStore leaves A's WAL with some objects, and no space for another.
func (c *cast) fillWALStore() {
	c.Prepare("A appends", inTurn(c.a.append, c.a.append, c.a.append))
	c.walVolume.fill(0)
}

func TestEveryOrderOfAFullWALStoreAndATakeover(t *testing.T) {
	explore(t, walStoreDeployments(), func(c *cast) {
		c.fillWALStore()
		c.Step("A", "frees the WAL store, and appends", inTurn(c.a.append, c.a.append))
		c.Step("B", "takes over", c.b.takeOver)
		c.StepWithoutFaults("A", "appends", c.a.append)
		c.Settle()
		c.walVolume.fill(100) // for the fences of the last checks, which stay for a week
	})
}

func TestEveryOrderOfAFullWALStoreThatRemembersDeletedObjects(t *testing.T) {
	explore(t, []deployment{{name: "two stores with a history", hasWALStore: true, hasHistory: true}}, func(c *cast) {
		c.fillWALStore()
		c.Step("A", "frees the WAL store, and appends", c.a.append)
		c.Step("B", "takes over", c.b.takeOver)
		c.Settle()
		c.walVolume.fill(100)
	})
}

func TestEveryOrderOfAFullWALStoreAndAReader(t *testing.T) {
	explore(t, []deployment{twoStores}, func(c *cast) {
		c.Prepare("R reads", c.reader.read)
		c.fillWALStore()
		c.Step("R", "reads", c.reader.read)
		c.StepWithoutFaults("A", "frees the WAL store, and appends", c.a.append) // no object has the new trim offset yet
		c.Step("R", "reads", c.reader.read)
		c.Settle()
		c.Prepare("R catches up", func(ctx context.Context) { c.reader.catchUp(ctx, c.a.log.Offsets().HighWatermark) })
		c.walVolume.fill(100)
	})
}
