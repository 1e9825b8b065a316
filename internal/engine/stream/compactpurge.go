package stream

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
)

// A purge rewrites an object only because it holds dead records: those below their stream's start, and those of deleted
// streams. It does so however few they are, because users rely on a trim for erasure. A record that the start falls into
// is live as a whole.

// purgeSets rewrites each of the stream-set objects that holds dead records and was not replaced in this round.
func (c *compactor) purgeSets(ctx context.Context, v catalog.View, sets []catalog.StreamSetState) error {
	current := map[catalog.ObjectID]bool{}
	for s := range c.catalog.View().StreamSets() {
		current[s.Object] = true
	}
	maps.DeleteFunc(c.withoutDead, func(id catalog.ObjectID, _ int64) bool { return !current[id] })
	for _, s := range sets {
		if !current[s.Object] || c.damaged.has(s.Object) {
			continue
		}
		offsets := liveOffsets(s, liveIn(v))
		if before, isKnown := c.withoutDead[s.Object]; isKnown && before == offsets {
			continue
		}
		// The index decides: metadata does not list what died while the object was being written.
		objects, _, err := c.loadSets(ctx, v, []catalog.StreamSetState{s})
		if err != nil {
			return err
		}
		for _, o := range objects {
			if err := c.purgeSet(ctx, v, o, offsets); err != nil {
				return err
			}
		}
	}
	return nil
}

// liveOffsets counts the offsets of an object that have been neither trimmed nor deleted.
func liveOffsets(s catalog.StreamSetState, live liveFrom) (count int64) {
	for _, r := range filterRanges(s.Ranges, live) {
		start, _ := live(r.Stream)
		count += r.End - max(r.Start, start)
	}
	return count
}

func (c *compactor) purgeSet(ctx context.Context, v catalog.View, o planObject, offsets int64) error {
	dead, err := c.holdsDead(ctx, o.id, o.entries, liveIn(v))
	if err != nil {
		if c.isReplaced([]catalog.ObjectID{o.id}) {
			return nil
		}
		return c.skipDamaged(o.id, err)
	}
	if !dead {
		c.withoutDead[o.id] = offsets
		return nil
	}
	plan, err := c.fit(func(l planLimits) (compactionPlan, error) { return purgePlan(o, liveIn(v), l), nil })
	if err == nil {
		err = c.carryOut(ctx, v, "purge", plan)
	}
	if errors.Is(err, errLeftOut) {
		return nil
	}
	return err
}

// purgePlan copies the live blocks of a stream-set object. A run that has lost its beginning will probably lose more by the next round.
// Such runs become stream objects if that saves copying much of the others again.
func purgePlan(o planObject, live liveFrom, limits planLimits) compactionPlan {
	const bytesWorthAPut = 256 << 10
	isTrimmed := map[catalog.StreamID]bool{}
	for _, e := range o.entries {
		if start, _ := live(e.Stream); e.Start < start {
			isTrimmed[e.Stream] = true
		}
	}
	blocks := liveBlocks(o, live)
	var trimmed []planOutput
	var others planOutput
	for _, run := range splitRuns(blocks) {
		if isTrimmed[run.blocks[0].Stream] {
			trimmed = append(trimmed, run)
		} else {
			others.blocks = append(others.blocks, run.blocks...)
		}
	}
	outputs := []planOutput{{blocks: blocks}}
	if len(trimmed) <= limits.maxStreamObjects && others.bytes() >= int64(len(trimmed))*bytesWorthAPut {
		outputs = append(trimmed, others)
	}
	return compactionPlan{sources: []catalog.ObjectID{o.id}, stages: cutStages(outputs, limits.cacheBytes)}
}

// holdsDead reports whether the given blocks of a plain object hold a dead record.
func (c *compactor) holdsDead(ctx context.Context, id catalog.ObjectID, entries format.Index, live liveFrom) (bool, error) {
	if slices.ContainsFunc(entries, func(e format.IndexEntry) bool { return !live.isLive(e.Stream, e.End()) }) {
		return true, nil
	}
	for _, e := range entries {
		start, _ := live(e.Stream)
		if e.Start >= start || e.Records < 2 {
			continue
		}
		end, err := format.LoadFirstRecordEnd(ctx, c.data, format.DataKey(c.namespace, id), e)
		if err != nil {
			return false, err
		}
		if end <= start {
			return true, nil
		}
	}
	return false, nil
}

// purgeStream rewrites the first live object of a stream that this node leads, if it holds dead records.
func (c *compactor) purgeStream(ctx context.Context, s catalog.StreamID) error {
	if err := c.objectTurn.take(ctx); err != nil {
		return err
	}
	defer c.objectTurn.give()
	return c.runStep(ctx, s, c.purgeFirst)
}

func (c *compactor) purgeFirst(ctx context.Context, v streamView) error {
	live := v.live()
	if v.Start == 0 || len(live) == 0 || c.damaged.has(live[0].Object) {
		return nil
	}
	first := live[0]
	// A composite may begin at the start and link a component that begins below it.
	if first.Start > v.Start || (first.Start == v.Start && !first.Attributes.IsComposite()) {
		return nil
	}
	layouts, err := c.layouts(ctx, live[:1])
	if layouts == nil {
		return err
	}
	if layouts[0].IsComposite() {
		return c.purgeComposite(ctx, v, first, layouts[0])
	}
	dead, err := c.holdsDead(ctx, first.Object, layouts[0].Entries, v.liveFrom())
	if err != nil {
		return c.skipDamagedSource(v.ID, []catalog.ObjectID{first.Object}, err)
	}
	if !dead {
		return nil
	}
	return c.merge(ctx, v, "purge", live[:1])
}

// purgeComposite releases the dead components of a composite, and replaces the first live one by a copy if it holds dead
// records. The other components are not copied.
func (c *compactor) purgeComposite(ctx context.Context, v streamView, o catalog.StreamObjectState, layout format.ObjectLayout) error {
	var kept format.CompositeObject
	released := linkLive(&kept, layout, v.Start)
	head, entries := kept.Components[0].Object, kept.EntriesOf(0)
	dead := entries[0].Position > 0 // blocks that are no longer linked precede it
	if !dead {
		var err error
		if dead, err = c.holdsDead(ctx, head, entries, v.liveFrom()); err != nil {
			return c.skipDamaged(o.Object, err)
		}
	}
	if dead {
		err := c.replaceHead(ctx, v, o.Object, kept, released)
		if !errors.Is(err, catalog.ErrInvalidArgument) {
			return c.skipDamaged(o.Object, err)
		}
		// The catalog takes no new components, as during a rolling upgrade. Whole components can still go.
	}
	if len(released) == 0 {
		return nil
	}
	return c.link(ctx, v, "purge", []catalog.StreamObjectState{o})
}

// replaceHead replaces a composite by one that links kept, with a copy of the live records of kept's first component.
func (c *compactor) replaceHead(
	ctx context.Context, v streamView, source catalog.ObjectID, kept format.CompositeObject, released []catalog.ObjectID,
) error {
	begun := time.Now()
	head, entries := kept.Components[0].Object, kept.EntriesOf(0)
	copyID, err := c.prepare(ctx, 2)
	if err != nil {
		return err
	}
	compositeID := copyID + 1
	blocks := liveBlocks(planObject{id: head, entries: entries}, v.liveFrom())
	index, size, err := c.copyLive(ctx, copyID, blocks, v.liveFrom())
	if err != nil {
		c.discardUnless(ctx, err, copyID)
		return err
	}
	next := format.CompositeObject{Components: []format.Component{{Object: copyID}}, Entries: slices.Concat(index, kept.Entries[len(entries):])}
	for _, component := range kept.Components[1:] {
		component.FirstBlock += int32(len(index) - len(entries))
		next.Components = append(next.Components, component)
	}
	encoded, err := next.Encode()
	if err == nil {
		err = c.put(ctx, compositeID, encoded)
	}
	if err != nil {
		c.discardUnless(ctx, err, copyID, compositeID)
		return err
	}
	change := catalog.StreamCompaction{
		Object: compositeID, Size: next.LinkedBytes(), Stream: v.ID, Epoch: v.Epoch, Attributes: catalog.NewAttributes(true, 0, false),
		Start: next.Entries[0].Start, End: next.Entries[len(next.Entries)-1].End(),
		Sources: []catalog.ObjectID{copyID, source}, Operations: []catalog.Operation{catalog.KeepData, catalog.Delete},
		DeadComponents: append(released, head),
	}
	return c.commitObjects(ctx, "purge", change, moved{planOutput{blocks: blocks}.bytes(), size + int64(len(encoded)), begun}, copyID)
}

// readLive is [blockSource.readBlocks] without the dead records at the front of a block. It adjusts blocks to match.
func (s blockSource) readLive(ctx context.Context, blocks []planBlock, live liveFrom) ([][]byte, error) {
	bytes, err := s.readBlocks(ctx, blocks)
	if err != nil {
		return nil, err
	}
	for i, b := range blocks {
		start, _ := live(b.Stream)
		if b.Start >= start {
			continue
		}
		blocks[i].IndexEntry, bytes[i], err = format.TrimBlocks(format.DataKey(s.namespace, b.object), b.IndexEntry, bytes[i], start)
		if err != nil {
			return nil, err
		}
	}
	return bytes, nil
}
