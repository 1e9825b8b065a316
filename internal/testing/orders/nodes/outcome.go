package nodes

import (
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/meta/movestate"
)

var errOpenTransaction = errors.New("consumers stop at a transaction that has ended")

// checkOutcome runs when the faults have ended.
func (c *cluster) checkOutcome() {
	for _, m := range c.machines {
		m.switchOn()
	}
	c.sleep(settleTime)
	if !c.awaitFor(2*recoveryTime, c.hasRecoveredLocked) {
		c.failf("the cluster does not recover: %s", locked(c, func() string { return c.placement }))
		return
	}
	if !c.retry(recoveryTime, c.observeGroup) {
		c.failf("the group has no coordinator")
	}
	if c.source != nil {
		c.endMirror()
	}
	for _, h := range c.histories {
		a := locked(c, func() []int32 { return c.assignmentLocked(h.Name).Replicas })
		if len(a) == 0 {
			c.checkMoved(h)
			continue
		}
		if locked(c, func() bool { return h.heldFrom != notHeld }) {
			c.endHold(h, a)
		}
		c.checkEachLeader(h, a)
	}
	if c.deleted != nil {
		c.checkRemoved()
	}
	if topic := locked(c, func() string { return c.rewoundTopic }); topic != "" {
		c.checkGroupRewound(topic)
		c.checkShareGroupRewound(topic)
	}
}

// checkGroupRewound asks as a consumer does, once the topic has new records at the lost offsets.
func (c *cluster) checkGroupRewound(topic string) {
	request := &kmsg.OffsetFetchRequest{Version: 5, Group: group, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: topic, Partitions: []int32{0}}}}
	offset := int64(-1)
	c.retry(recoveryTime, func() bool {
		response, err := request.RequestWith(c.life, c.at(c.leader(Offsets)))
		if err != nil || response.ErrorCode != 0 {
			return false
		}
		offset = response.Topics[0].Partitions[0].Offset
		return true
	})
	if offset != 0 {
		c.failf("the group goes on at offset %d of %s, whose new records begin at 0", offset, topic)
	}
}

func (c *cluster) hasRecoveredLocked() bool {
	for t := range c.view.Topics() {
		if _, isMoving := movestate.Get(c.view, t.ID); isMoving || len(t.Assignment(0).Target) > 0 {
			return false
		}
	}
	return c.calls == 0 && c.isSettledLocked()
}

// checkEachLeader lets the replicas lead in turn. Each turn seals a segment of a compacted topic, and the third makes the record of
// the first obsolete.
func (c *cluster) checkEachLeader(h *history, replicas []int32) {
	const turns = 3
	first := max(slices.Index(replicas, c.leader(h.Name)), 0)
	var written []record
	for turn := range turns {
		node := replicas[(first+turn)%len(replicas)]
		c.world.Logf("node %d leads %s", node, h.Name)
		if !c.retry(recoveryTime, func() bool { return c.leader(h.Name) == node || c.elect(h.Name, node) }) {
			c.failf("node %d cannot be elected for %s", node, h.Name)
			return
		}
		r, isWritten := c.writeLast(h, func() int32 { return node })
		if !isWritten {
			return
		}
		written = append(written, r)
		if h.Kind == Tiered && !c.retry(recoveryTime, func() bool { return len(c.stored(node, h)) == 0 }) {
			c.failf("node %d keeps %v of %s on its disk, although they are due for the tier", node, c.stored(node, h), h.Name)
		}
		c.checkReadable(node, h)
	}
	c.checkFiles(h, replicas, written[0])
}

// checkMoved is for a topic in the object store, which has no replicas on disk.
func (c *cluster) checkMoved(h *history) {
	var node int32
	if _, isWritten := c.writeLast(h, func() int32 {
		node = node%3 + 1
		return node
	}); isWritten {
		c.checkReadable(node, h)
	}
}

// writeLast writes a record once the faults have ended. next returns the node for each attempt.
func (c *cluster) writeLast(h *history, next func() int32) (r record, isWritten bool) {
	if h.Kind == Compacted {
		c.update(func() { c.ahead += 2 * segmentTime })
	}
	var err error
	isWritten = c.retry(recoveryTime, func() bool {
		r = c.newRecord(h, fillerKey, false, nil)
		err = c.at(next()).produce(h, r, batch.BuilderOptions{})
		return err == nil
	})
	if !isWritten {
		c.failf("%s accepts no record: %v", h.Name, err)
	}
	return r, isWritten
}

func (c *cluster) checkReadable(node int32, h *history) {
	var shown []record
	var err error
	isWhole := c.retry(recoveryTime, func() bool {
		var hasOpenTransaction bool
		shown, hasOpenTransaction, err = c.consume(c.life, node, h)
		if err == nil && hasOpenTransaction {
			err = errOpenTransaction
		}
		return err == nil
	})
	if !isWhole {
		c.failf("node %d does not show all of %s: %v", node, h.Name, err)
		return
	}
	c.update(func() { c.checkWholeLocked(node, h, shown) })
}
