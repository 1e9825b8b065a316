package nodes

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/meta"
)

// record has a value that no other has, unless it is a tombstone.
type record struct {
	offset     int64
	epoch      int32 // of its leader, or -1 if it was not read yet
	key, value string
	timestamp  time.Time // only for sending it
}

func (r record) String() string { return fmt.Sprintf("%s=%s at %d", r.key, r.value, r.offset) }

func (r record) equals(other record) bool {
	return r.offset == other.offset && r.key == other.key && r.value == other.value
}

// history is what clients have done to a topic, and seen of it.
type history struct {
	Topic
	fixed        map[int64]record        // by offset, those that were acknowledged or shown
	transactions map[string]*transaction // by the values of their records
	tombstones   map[string]bool         // the keys for which one was sent
	mayBeDeleted int64                   // a deletion below this offset was requested
	deleted      int64                   // and below this one acknowledged
	heldFrom     int64                   // an ingestion has yet to store the records from this offset on
	formerID     *meta.TopicID           // of the deleted topic whose place it takes, or nil
}

const notHeld = math.MaxInt64

func newHistory(topic Topic) *history {
	return &history{
		Topic: topic, fixed: map[int64]record{}, transactions: map[string]*transaction{}, tombstones: map[string]bool{}, heldFrom: notHeld,
	}
}

func (c *cluster) history(topic string) *history {
	return c.histories[slices.IndexFunc(c.histories, func(h *history) bool { return h.Name == topic })]
}

func (h *history) inOrder() []record {
	var records []record
	for _, offset := range slices.Sorted(maps.Keys(h.fixed)) {
		records = append(records, h.fixed[offset])
	}
	return records
}

func (c *cluster) nextSerialLocked() int {
	c.serial++
	return c.serial
}

// newRecord returns a record to be sent. Without a key it gets one of its own. t may be nil.
func (c *cluster) newRecord(h *history, key string, isTombstone bool, t *transaction) record {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := record{epoch: -1, key: key, value: fmt.Sprintf("<%d>", c.nextSerialLocked()), timestamp: time.Now().Add(c.ahead)}
	if key == "" {
		r.key = r.value
	}
	if isTombstone {
		r.value = ""
		h.tombstones[key] = true
	}
	if t != nil {
		h.transactions[r.value] = t
	}
	return r
}

// fixLocked notes that a record was acknowledged or shown.
func (c *cluster) fixLocked(h *history, r record) {
	earlier, isKnown := h.fixed[r.offset]
	if isKnown && !earlier.equals(r) {
		c.failLocked("%s had %s, which was acknowledged or shown, and now has %s", h.Name, earlier, r)
		return
	}
	if isKnown {
		earlier.epoch = max(earlier.epoch, r.epoch)
		h.fixed[r.offset] = earlier
		return
	}
	for _, other := range h.fixed {
		if other.value == r.value && r.value != "" {
			c.failLocked("%s has a record twice: %s and %s", h.Name, other, r)
		}
	}
	h.fixed[r.offset] = r
	c.checkCandidatesLocked()
}

// observe reads every topic from every node that answers at once, and the group's offset.
func (c *cluster) observe() {
	for _, h := range c.histories {
		for _, m := range c.machines {
			ctx, cancel := context.WithTimeout(c.life, requestPatience)
			_, _, _ = c.consume(ctx, m.id, h) // most nodes do not lead it
			cancel()
		}
	}
	for _, m := range c.machines {
		c.observeGroupAt(m.id) // a former coordinator too
	}
}

// consume is [client.read], and notes what it has shown.
func (c *cluster) consume(ctx context.Context, node int32, h *history) (records []record, hasOpenTransaction bool, err error) {
	if err := c.at(node).checkNotFormer(ctx, h); err != nil {
		return nil, false, err
	}
	deleted := locked(c, func() int64 { return h.deleted })
	records, hasOpenTransaction, err = c.at(node).read(ctx, h.Name)
	if len(records) == 0 {
		return nil, hasOpenTransaction, err
	}
	c.world.Logf("        node %d shows %v of %s", node, records, h.Name)
	c.mu.Lock()
	defer c.mu.Unlock()
	if records[0].offset < deleted && c.leaderLocked(h.Name) == node { // a former leader may show an old state
		c.failLocked("node %d shows %s of %s, although the records below %d were deleted", node, records[0], h.Name, deleted)
	}
	for _, r := range records {
		c.fixLocked(h, r)
		t := h.transactions[r.value]
		if t != nil && t.mayCommit {
			t.isCommitted = true
		} else if t != nil {
			c.failLocked("node %d shows %s of %s as committed, although its producer has not committed it", node, r, h.Name)
		}
	}
	return records, hasOpenTransaction, err
}

// observeGroup reports whether the group's coordinator has answered, or no offset was committed.
func (c *cluster) observeGroup() bool { return c.observeGroupAt(c.leader(Offsets)) }

func (c *cluster) observeGroupAt(coordinator int32) bool {
	least := locked(c, func() int64 { return c.groupOffset })
	if least == 0 {
		return true
	}
	ctx, cancel := context.WithTimeout(c.life, requestPatience)
	defer cancel()
	response, err := (&kmsg.OffsetFetchRequest{Version: 5, Group: group}).RequestWith(ctx, c.at(coordinator))
	if err != nil || response.ErrorCode != 0 {
		return false
	}
	offset := int64(-1)
	if len(response.Topics) > 0 {
		offset = response.Topics[0].Partitions[0].Offset
	}
	if offset < least {
		c.failf("node %d has the group's offset %d, although the commit of %d was acknowledged", coordinator, offset, least)
	}
	return true
}

// checkWholeLocked compares all that a node shows with the history.
func (c *cluster) checkWholeLocked(node int32, h *history, shown []record) {
	last := map[string]int64{} // by key
	for _, r := range shown {
		last[r.key] = r.offset
	}
	for _, r := range h.inOrder() {
		t := h.transactions[r.value]
		offset, hasKey := last[r.key]
		switch {
		case slices.ContainsFunc(shown, r.equals), r.offset < h.mayBeDeleted, t != nil && !t.isCommitted:
		case h.Kind == Compacted && hasKey && offset > r.offset:
		case h.Kind == Compacted && !hasKey && h.tombstones[r.key]:
		case r.value == "":
			c.failLocked("node %d shows a value of the key %s of %s, which was deleted at %d", node, r.key, h.Name, r.offset)
		case t != nil:
			c.failLocked("node %d does not show %s of %s, although its transaction is committed", node, r, h.Name)
		default:
			c.failLocked("node %d does not show %s of %s, which was acknowledged or shown", node, r, h.Name)
		}
	}
}
