package stream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
)

// splitShared moves a stream's records below end out of stream-set objects, into objects of its own. The same goes for the
// records of other streams in those objects, below the offsets in others.
func (c *compactor) splitShared(ctx context.Context, s catalog.StreamID, end int64, others map[catalog.StreamID]int64) error {
	if _, shared := firstShared(c.catalog.View(), s, end); !shared {
		return nil // without waiting for a round of compaction
	}
	if err := c.setTurn.take(ctx); err != nil {
		return err
	}
	defer c.setTurn.give()
	leaves := func(id catalog.StreamID, start int64) bool { return id == s || start < others[id] }
	for limit := max(c.config.plans.maxObjects, 1); ctx.Err() == nil; {
		v := c.catalog.View()
		first, shared := firstShared(v, s, end)
		if !shared {
			return nil
		}
		if c.damaged.has(first) {
			return fmt.Errorf("%w: object %d, which holds records of stream %d, is damaged or missing", format.ErrCorrupt, first, s)
		}
		sets := c.setsFrom(v, first, leaves)
		sets = sets[:min(len(sets), limit)]
		err := c.split(ctx, v, sets, leaves)
		switch {
		case errors.Is(err, catalog.ErrTooLarge) && len(sets) > 1:
			limit = len(sets) / 2
		case err != nil && !errors.Is(err, errLeftOut):
			return err
		}
	}
	return ctx.Err()
}

// firstShared returns the first stream-set object with live records of a stream below end.
func firstShared(v catalog.View, s catalog.StreamID, end int64) (id catalog.ObjectID, found bool) {
	row, _ := v.Stream(s)
	if end <= row.Start {
		return 0, false
	}
	for _, o := range v.Objects(s, row.Start, end, math.MaxInt32) {
		if o.StreamSet {
			return o.Object, true
		}
	}
	return 0, false
}

// setsFrom returns a stream-set object and the later ones of its node, oldest first, up to the last that has records which
// leave. It skips none in between: each gap would give every stream that stays another object of its own.
func (c *compactor) setsFrom(
	v catalog.View, first catalog.ObjectID, leaves func(catalog.StreamID, int64) bool,
) []catalog.StreamSetState {
	sets := slices.SortedFunc(v.StreamSets(), func(a, b catalog.StreamSetState) int {
		return cmp.Or(cmp.Compare(a.DataMs, b.DataMs), cmp.Compare(a.Object, b.Object))
	})
	sets = sets[slices.IndexFunc(sets, func(s catalog.StreamSetState) bool { return s.Object == first }):]
	node := sets[0].Node
	sets = slices.DeleteFunc(sets, func(s catalog.StreamSetState) bool { return s.Node != node || c.damaged.has(s.Object) })
	needed := 0
	for i, s := range sets {
		if slices.ContainsFunc(s.Ranges, func(r catalog.Range) bool { return leaves(r.Stream, r.Start) }) {
			needed = i + 1
		}
	}
	return sets[:needed]
}

// split replaces stream-set objects by objects of single streams for the records that leave, and by one for the others.
func (c *compactor) split(ctx context.Context, v catalog.View, sets []catalog.StreamSetState, leaves func(catalog.StreamID, int64) bool) error {
	objects, _, err := c.loadSets(ctx, v, sets)
	if err != nil || len(objects) == 0 {
		return err
	}
	var plan compactionPlan
	var blocks []planBlock
	for _, o := range objects {
		plan.sources = append(plan.sources, o.id)
		blocks = append(blocks, liveBlocks(o, liveIn(v))...)
	}
	slices.Sort(plan.sources)
	slices.SortFunc(blocks, func(a, b planBlock) int {
		return cmp.Or(cmp.Compare(a.Stream, b.Stream), cmp.Compare(a.Start, b.Start))
	})
	var outputs []planOutput
	var staying []planBlock
	for _, run := range splitRuns(blocks) {
		if leaves(run.blocks[0].Stream, run.blocks[0].Start) {
			outputs = append(outputs, run)
		} else {
			staying = append(staying, run.blocks...)
		}
	}
	rest, err := walkBlocks(staying, c.config.plans.splitBytes)
	if err != nil {
		return err
	}
	plan.stages = cutStages(append(outputs, rest...), c.config.plans.cacheBytes)
	if plan.commitBytes() > c.config.maxCommitBytes {
		return fmt.Errorf("%w: splitting %d objects", catalog.ErrTooLarge, len(objects))
	}
	return c.carryOut(ctx, v, "split", plan)
}
