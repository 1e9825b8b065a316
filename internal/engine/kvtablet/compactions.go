package kvtablet

import (
	"context"
	"sync"

	"github.com/cockroachdb/pebble/v2"
)

// compactions schedules one database's compactions, one at a time, in slots that all tablets share. Pebble's own scheduler
// has no limit across databases, polls ten times a second, and makes Open wait for a compaction that is due.
type compactions struct {
	slots        chan struct{}
	wanted, done chan struct{}
	db           pebble.DBForCompaction
	stop         context.CancelFunc
	running      sync.WaitGroup
}

func newCompactions(slots chan struct{}) *compactions {
	return &compactions{slots: slots, wanted: make(chan struct{}, 1), done: make(chan struct{}, 1), stop: func() {}}
}

// start permits compactions until the database is closed.
func (c *compactions) start() {
	var ctx context.Context
	ctx, c.stop = context.WithCancel(context.Background())
	c.running.Go(func() {
		for ctx.Err() == nil {
			select {
			case <-c.wanted:
				c.runOne(ctx)
			case <-ctx.Done():
			}
		}
	})
}

func (c *compactions) runOne(ctx context.Context) {
	select {
	case c.slots <- struct{}{}:
		if c.db.Schedule(c) {
			<-c.done
			c.TrySchedule() // more may be waiting
		}
		<-c.slots
	case <-ctx.Done():
	}
}

// The methods below implement [pebble.CompactionScheduler] and [pebble.CompactionGrantHandle].

func (c *compactions) Register(_ int, db pebble.DBForCompaction) { c.db = db }

func (c *compactions) Unregister() {
	c.stop()
	c.running.Wait()
}

func (c *compactions) TrySchedule() (bool, pebble.CompactionGrantHandle) {
	select {
	case c.wanted <- struct{}{}:
	default:
	}
	return false, nil
}

func (c *compactions) Done() { c.done <- struct{}{} }

func (*compactions) UpdateGetAllowedWithoutPermission()                {}
func (*compactions) Started()                                          {}
func (*compactions) MeasureCPU(pebble.CompactionGoroutineKind)         {}
func (*compactions) CumulativeStats(pebble.CompactionGrantHandleStats) {}
