package lakehost

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketable"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/lakestate"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
)

// lateUploads is how long after a drop a node that has not seen it may still finish a file. The lake is deleted again then.
const lateUploads = 10 * time.Minute

// cleans reports whether this node deletes dropped lakes. In a cluster the holder of the metadata lease does.
func (h *Host) cleans() bool { return h.o.Standalone || h.o.Meta.Leads() }

// hasCleaning needs h.mu.
func (h *Host) hasCleaning(view *meta.State) bool {
	for range lakestate.DroppedLakes(view) { //nolint:errcheck // the cleaning reports a record that it cannot read
		return true
	}
	return len(h.orphans) > 0
}

// cleaner is the worker that deletes the files of dropped lakes. Each lake is a part of its job.
type cleaner struct {
	host    *Host
	job     *supervisor.Job
	wake    chan struct{}
	emptied map[string]bool // by prefix
}

// reconcileCleaner runs a cleaner on every node, since the lease can move without a change of the metadata.
func (h *Host) reconcileCleaner(view *meta.State) error {
	wanted := map[struct{}]uint64{}
	if h.hasCleaning(view) {
		wanted[struct{}{}] = 0
	}
	err := h.cleaners.Reconcile(wanted, func(_ struct{}, job *supervisor.Job) (*cleaner, error) {
		job.Label("work", "deleting dropped lakes")
		return &cleaner{host: h, job: job, wake: make(chan struct{}, 1), emptied: map[string]bool{}}, nil
	})
	for _, c := range h.cleaners.Workers() {
		supervisor.Wake(c.wake)
	}
	return err
}

// Run implements [supervisor.Worker].
func (c *cleaner) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		if c.host.cleans() {
			c.pass(ctx)
		}
		c.job.Wait(ctx, maxBackoff, c.wake)
	}
	return nil
}

func (c *cleaner) pass(ctx context.Context) {
	c.host.mu.Lock()
	orphans := slices.Sorted(maps.Keys(c.host.orphans))
	c.host.mu.Unlock()
	for _, id := range orphans {
		c.try(ctx, fmt.Sprint("table ", id), func(ctx context.Context) error { return c.host.retire(ctx, id) })
	}
	for d, unreadable := range lakestate.DroppedLakes(c.host.o.Meta.View()) {
		if unreadable != nil {
			c.job.Report(d.Prefix, unreadable)
			continue
		}
		c.try(ctx, d.Prefix, func(ctx context.Context) error { return c.delete(ctx, d) })
	}
}

// try does a step of a part, unless that is backing off.
func (c *cleaner) try(ctx context.Context, part string, step func(context.Context) error) {
	if c.job.Backoff(part) > 0 {
		return
	}
	_ = c.job.Try(ctx, part, func(ctx context.Context) error { // Try has reported it
		ctx, cancel := context.WithTimeout(ctx, stepTimeout)
		defer cancel()
		return step(ctx)
	})
}

// retire moves the lake of a dropped table to those whose files are to be deleted. A purge and the cleaner may both be at it, and
// each returns nil only once the move is complete.
func (h *Host) retire(ctx context.Context, id meta.TableID) error {
	for {
		err := h.tryRetire(ctx, id)
		if !errors.Is(err, lakestate.ErrConflict) {
			return err
		}
		if err := jobrecord.CatchUp(ctx, h.o.Meta); err != nil {
			return err
		}
	}
}

func (h *Host) tryRetire(ctx context.Context, id meta.TableID) error {
	log := h.o.Meta
	s, err := lakestate.Get(log.View(), id)
	if err != nil || s.Version == 0 {
		return err
	}
	if !s.Dropped {
		s.Dropped = true
		s, err = lakestate.Swap(ctx, log, id, s)
		if err != nil {
			return err
		}
	}
	return lakestate.Retire(ctx, log, id, s, h.o.Now().UnixMilli())
}

// delete empties a retired lake at once, and for the last time after lateUploads.
func (c *cleaner) delete(ctx context.Context, d lakestate.Dropped) error {
	last := c.host.o.Now().Sub(time.UnixMilli(d.DroppedMs)).Abs() >= lateUploads // the clock may have been ahead
	if c.emptied[d.Prefix] && !last {
		return nil
	}
	if err := c.host.deleteFiles(ctx, d.Prefix); err != nil {
		return err
	}
	if !last {
		c.emptied[d.Prefix] = true
		return nil
	}
	delete(c.emptied, d.Prefix)
	return lakestate.Forget(ctx, c.host.o.Meta, d)
}

func (h *Host) deleteFiles(ctx context.Context, prefix string) error {
	view := h.o.Meta.View()
	for id := range lakestate.Tables(view) {
		if s, err := lakestate.Get(view, id); err != nil || s.Prefix == prefix { // a second owner has kept it
			return err
		}
	}
	storage, err := h.storage(ctx, prefix)
	if err != nil {
		return err
	}
	return laketable.Destroy(ctx, storage)
}
