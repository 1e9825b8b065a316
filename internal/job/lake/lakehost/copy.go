package lakehost

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketable"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/lakestate"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
)

const (
	// bucketsPerCommit bounds the work that a failed commit loses during a backfill.
	bucketsPerCommit = 1024
	concurrentCalls  = 16
	// probeTimeout is how long a round waits for the leaders of the buckets that have failed before.
	probeTimeout = time.Second
)

// target is a bucket whose rows below an offset are to be in the lake.
type target struct {
	id  meta.BucketID
	end int64
}

// copyRows commits the rows that were acknowledged before the round began. Buckets that fail do not hold up the others.
func (r *round) copyRows(ctx context.Context, began time.Time) error {
	ends := r.chooseEnds(ctx)
	pending, failed := ends.targets, ends.failed
	for first := true; first || len(pending) > 0; first = false {
		step := pending[:min(len(pending), bucketsPerCommit)]
		stepCtx, cancel := context.WithTimeout(ctx, stepTimeout)
		own, shared := r.splitShared(step, failed)
		changes, failedNow := r.write(stepCtx, own, task{})
		maps.Copy(failed, failedNow)
		r.measure(changes)
		changes = append(changes, r.writeShared(stepCtx, shared, failed)...)
		pending = unfinished(pending, len(step), changes)
		ends.noteChanges(changes)
		var complete time.Time
		if len(pending) == 0 && len(failed) == 0 {
			complete = began
			r.isWhole = ends.areWhole(stepCtx)
		}
		err := r.commit(stepCtx, changes, complete)
		cancel()
		if err != nil {
			return err
		}
	}
	if err := ctx.Err(); err != nil { // which says nothing about a bucket
		return err
	}
	r.owner.copying.report(r.table.Table, failed, nil)
	r.incomplete = failed.join(r.table.Table)
	if r.incomplete == nil {
		r.owner.mu.Lock()
		defer r.owner.mu.Unlock()
		r.owner.complete = began
	}
	return nil
}

// unfinished returns the targets that are left after some changes, of which the first were tried. One that got no change has
// failed, or was trimmed.
func unfinished(targets []target, tried int, changes []laketable.Change) (left []target) {
	reached := map[laketable.Bucket]int64{}
	for _, change := range changes {
		reached[change.Bucket] = change.To
	}
	for i, t := range slices.Concat(targets[tried:], targets[:tried]) {
		offset, changed := reached[bucketOf(t.id)]
		if (changed && offset < t.end) || (!changed && i < len(targets)-tried) {
			left = append(left, t)
		}
	}
	return left
}

// missingFrom returns the first offset of a bucket that the lake should have and has not.
func (h *Host) missingFrom(t *meta.Table, lake *laketable.Table, id meta.BucketID) (offset int64, err error) {
	if lake != nil {
		offset = lake.Offset(bucketOf(id))
	}
	if t.Kind != meta.LogTable {
		return offset, nil
	}
	extent, err := tablethost.ExtentOf(h.o.Meta.View(), id)
	return max(offset, extent.Start), err
}

func allBuckets(t *meta.Table) (all []target) {
	for p := range t.Partitions() {
		all = append(all, bucketsOf(t, p.ID)...)
	}
	return all
}

// targets returns the buckets that are ahead of a lake, and the errors of those that do not answer. It waits only briefly for
// those that have failed before, if it is told which.
func (h *Host) targets(ctx context.Context, t *meta.Table, lake *laketable.Table, isFailing func(meta.BucketID) bool) ([]target, bucketErrors) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	all := allBuckets(t)
	probes := sync.OnceValue(func() time.Time { return time.Now().Add(probeTimeout) }) // one deadline, however many have failed
	failed := h.eachBucket(all, func(i int) error {
		var deadline time.Time
		if isFailing != nil && isFailing(all[i].id) {
			deadline = probes()
		}
		end, err := h.highWatermark(ctx, all[i].id, deadline)
		if err != nil {
			return err
		}
		from, err := h.missingFrom(t, lake, all[i].id)
		if err == nil && end > from {
			all[i].end = end
		}
		return err
	})
	return slices.DeleteFunc(all, func(t target) bool { return t.end == 0 }), failed
}

// highWatermark asks a bucket's leader, until a deadline unless that is zero.
func (h *Host) highWatermark(ctx context.Context, id meta.BucketID, deadline time.Time) (int64, error) {
	if deadline.IsZero() {
		return h.leaders.HighWatermark(ctx, id)
	}
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	end, err := h.leaders.HighWatermark(ctx, id)
	if err != nil && ctx.Err() != nil {
		return 0, tableservice.Errorf(tableservice.Unavailable, "its leader has not answered within %v", probeTimeout)
	}
	return end, err
}

// eachBucket calls f for all targets, several at a time, and returns the errors of the buckets that still exist.
func (h *Host) eachBucket(targets []target, f func(i int) error) bucketErrors {
	errs := make([]error, len(targets))
	var calls errgroup.Group
	calls.SetLimit(concurrentCalls)
	for i := range targets {
		calls.Go(func() error {
			errs[i] = supervisor.Guard(h.o.Log, func() error { return f(i) })
			return nil
		})
	}
	_ = calls.Wait() // errs has the errors
	failed := bucketErrors{}
	view := h.o.Meta.View()
	for i, t := range targets {
		if _, exists := view.Bucket(t.id); exists {
			failed.add(t.id, errs[i])
		}
	}
	return failed
}

// write asks the leaders of buckets to write their next rows.
func (r *round) write(ctx context.Context, targets []target, t task) (changes []laketable.Change, failed bucketErrors) {
	written := make([]*laketable.Change, len(targets))
	failed = r.host.eachBucket(targets, func(i int) (err error) {
		t := t
		t.End = targets[i].end
		written[i], err = askLeader[laketable.Change](ctx, r.host, r.state, targets[i].id, t)
		return err
	})
	for _, change := range written {
		if change != nil {
			changes = append(changes, *change)
		}
	}
	return changes, failed
}

// askLeader sends a task for a version of the lake to a bucket's leader. The reply may be nil.
func askLeader[Reply any](ctx context.Context, h *Host, state lakestate.State, id meta.BucketID, t task) (*Reply, error) {
	t.Prefix = state.Prefix
	t.MetadataKey = state.MetadataKey
	request, _ := json.Marshal(t) // which cannot fail
	text, err := h.leaders.WriteLakeAtLeader(ctx, id, request)
	if err != nil {
		return nil, err
	}
	var reply *Reply
	if err := json.Unmarshal(text, &reply); err != nil {
		return nil, err
	}
	return reply, nil
}
