package nodes

import (
	"fmt"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// The nodes of a scene have no tables. So its ingestion is paused, and the scene saves the progress in its place.
const (
	ingestionKey    = "ingestions/i"
	ingestionSource = 1
)

// Hold creates the ingestion of a compacted or mirrored topic, which has stored nothing. Only one topic can have it.
func Hold(topic string) Action {
	return action(func(c *cluster) bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		t, _ := c.view.Topic(topic)
		definition := map[string]any{"v": 1, "name": "i", "topic": topic, "topic_id": t.ID, "table": "rows", "source": ingestionSource, "paused": true}
		c.history(topic).heldFrom = 0
		return c.appendLocked(saveProgress(0), jobrecord.Put(ingestionKey, definition))
	}, "creates an ingestion of %s", topic)
}

// Ingest saves that the ingestion of [Hold] has stored the records below an offset.
func Ingest(topic string, below int64) Action {
	return action(func(c *cluster) bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.history(topic).heldFrom = below
		return c.appendLocked(saveProgress(below))
	}, "ingests %s below %d", topic, below)
}

// ExpectCompacted succeeds if a node's files no longer have the record at an offset.
func ExpectCompacted(node int32, topic string, offset int64) Action {
	return WithoutFaults(action(func(c *cluster) bool {
		return !slices.ContainsFunc(c.stored(node, c.history(topic)), func(r record) bool { return r.offset == offset })
	}, "looks whether %d has compacted offset %d of %s", node, offset, topic))
}

// endHold checks that each replica has all records that are held, and then deletes the ingestion.
func (c *cluster) endHold(h *history, replicas []int32) {
	held := locked(c, func() []record {
		return slices.DeleteFunc(h.inOrder(), func(r record) bool { return r.offset < h.heldFrom })
	})
	for _, node := range replicas {
		for _, r := range held {
			if !c.retry(recoveryTime, func() bool { return slices.ContainsFunc(c.stored(node, h), r.equals) }) {
				c.failf("node %d lacks %s of %s, which the ingestion has yet to store", node, r, h.Name)
			}
		}
	}
	c.update(func() {
		h.heldFrom = notHeld
		if !c.appendLocked(meta.DeleteKv{Key: ingestionKey}) {
			c.failLocked("the ingestion of %s cannot be deleted", h.Name)
		}
	})
}

func saveProgress(next int64) meta.Command {
	return meta.PutKv{Key: tablecatalog.SourceKey(ingestionSource), Value: fmt.Appendf(nil, `{"v":1,"positions":[{"next":%d}]}`, next)}
}

// appendLocked adds an entry to the metadata. A node's read of it is a request.
func (c *cluster) appendLocked(commands ...meta.Command) bool {
	entry, index := meta.Entry{NowMs: time.Now().UnixMilli(), Commands: commands}, c.view.Index()+1
	backend := c.metadata.Join()
	defer func() { _ = backend.Close() }() // it never fails
	data, err := entry.Encode()
	if err != nil || backend.Append(c.life, index, data) != nil {
		return false
	}
	c.view, _ = c.view.Apply(index, entry)
	c.matters[index] = true
	return true
}
