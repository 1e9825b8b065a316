package kvtablet

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/failing"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
)

// changelog appends the changes of writes to the log, and applies them to the rows once they are durable.
type changelog struct {
	o    *Options
	life *lifetime
	rows *rowStore

	applier sync.WaitGroup

	writing  sync.Mutex
	prewrite prewrite
}

// awaitSubmitted returns when the writes that were submitted so far have been applied, or the tablet has stopped.
func (c *changelog) awaitSubmitted(ctx context.Context) error {
	c.writing.Lock() // a write can be durable before it has entered the buffer
	drained := c.prewrite.drained()
	c.writing.Unlock()
	return c.life.await(ctx, drained)
}

// dropPending releases the updates that were not applied. The applier and all writes must have ended.
func (c *changelog) dropPending() {
	for u := c.prewrite.oldest(); u != nil; u = c.prewrite.oldest() {
		c.finish(u)
	}
}

// applyDurable applies updates as the high watermark passes them.
func (c *changelog) applyDurable() {
	for c.life.ctx.Err() == nil {
		u := c.prewrite.oldest()
		if u == nil {
			select {
			case <-c.prewrite.wake:
			case <-c.rows.loanReduced:
				_ = c.rows.flushIfFull() // which fails only if the tablet stops
			case <-c.life.ctx.Done():
			}
			continue
		}
		hw, err := c.o.Log.WaitPast(c.life.ctx, u.end-1, time.Hour)
		if err != nil {
			c.life.stop(err)
		} else if hw >= u.end && c.rows.apply(u) == nil {
			c.finish(u)
		}
	}
}

func (c *changelog) finish(u *update) {
	c.prewrite.pop()
	c.o.Env.prewrite.Release(u.held)
	close(u.done)
}

// replay applies the durable changes after the snapshot, and puts the others into the prewrite buffer.
func (c *changelog) replay(ctx context.Context) error {
	hw, end := c.o.Log.HighWatermark(), c.o.Log.LogEnd()
	for at := c.rows.position().offset; at < end; {
		read, err := c.o.Log.Read(ctx, logtablet.ReadRequest{From: at, To: end, MaxBytes: replayBytes, Isolation: logtablet.LogEnd})
		if err != nil {
			return err
		}
		for _, b := range read.Batches {
			var u *update
			err := failing.Guard(c.o.Env.log, func() (err error) {
				u, err = c.o.updateOf(b)
				return err
			})
			if err != nil {
				return fmt.Errorf("%w: changelog at offset %d: %w", logtablet.ErrDataLoss, b.Header().BaseOffset, err)
			}
			if u.end > hw {
				c.prewrite.push(u)
			} else if err := c.rows.apply(u); err != nil {
				return err
			}
		}
		c.o.Env.counters.ReplayedRows.Add(read.Next - at)
		at = read.Next
	}
	return c.life.Err()
}
