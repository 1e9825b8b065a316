package stream

import (
	"maps"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
)

// isInCharge reports whether this node compacts a stream's own objects. A closed stream stays with the node that had it open last.
func (c *compactor) isInCharge(v catalog.View, s catalog.Stream) bool {
	if s.Opened {
		return s.Node == c.node.ID
	}
	if !v.CompactsClosedStreams() || s.Node < 0 {
		return false
	}
	return s.Node == c.node.ID || (c.adopts != nil && c.adopts(s.Node))
}

// ownStreams returns the streams that this node is in charge of, in the order of their ids.
func (c *compactor) ownStreams() (ids []catalog.StreamID) {
	v := c.catalog.View()
	for s := range v.Streams() {
		if c.isInCharge(v, s) {
			ids = append(ids, s.ID)
		}
	}
	return ids
}

// oldestData returns when the oldest stored records were committed, or the present if there are none. A new engine counts its
// intervals from then, since it cannot know whether its predecessor ran for long enough to compact anything.
func (c *compactor) oldestData() time.Time {
	v := c.catalog.View()
	oldestMs := v.ClockMs()
	for s := range v.StreamSets() {
		oldestMs = min(oldestMs, s.DataMs)
	}
	for _, id := range c.ownStreams() {
		if objects := v.StreamObjects(id); len(objects) > 0 {
			oldestMs = min(oldestMs, objects[0].DataMs)
		}
	}
	return time.Now().Add(time.Duration(oldestMs-v.ClockMs()) * time.Millisecond)
}

// currentEpoch returns the stream epoch under which a compaction is committed. A stream that this node opens for each write would
// never be compacted if every opening voided the work in progress.
func (c *compactor) currentEpoch(change catalog.StreamCompaction, written []catalog.ObjectID) int64 {
	now, isOwn := c.viewStream(change.Stream)
	_, isBeingReplaced := c.reserved.Load(change.Stream)
	if !isOwn || now.Epoch == change.Epoch || isBeingReplaced || !c.catalog.View().CompactsClosedStreams() {
		return change.Epoch
	}
	isGone := func(id catalog.ObjectID) bool { return !now.has(id) && !slices.Contains(written, id) }
	if slices.ContainsFunc(change.Sources, isGone) {
		return change.Epoch
	}
	return now.Epoch
}

// streamSchedule has the streams that a node is in charge of.
type streamSchedule map[catalog.StreamID]*scheduledStream

type scheduledStream struct {
	seen   time.Time // first
	purged streamHead
}

// streamHead is all that the purge of a stream depends on. The zero value is of a stream that needs none.
type streamHead struct {
	epoch int64
	start int64
	first catalog.ObjectID
}

// headOf returns the head of a stream, unless its first object is damaged and so cannot be purged.
func (c *compactor) headOf(id catalog.StreamID) streamHead {
	v, _ := c.viewStream(id)
	if live := v.live(); len(live) > 0 && !c.damaged.has(live[0].Object) {
		return streamHead{epoch: v.Epoch, start: v.Start, first: live[0].Object}
	}
	return streamHead{}
}

// update makes the schedule that of the streams with some ids, which are in order.
func (s streamSchedule) update(ids []catalog.StreamID, now time.Time) {
	maps.DeleteFunc(s, func(id catalog.StreamID, _ *scheduledStream) bool {
		_, isOwn := slices.BinarySearch(ids, id)
		return !isOwn
	})
	for _, id := range ids {
		if s[id] == nil {
			s[id] = &scheduledStream{seen: now}
		}
	}
}
