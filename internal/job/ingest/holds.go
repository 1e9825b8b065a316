package ingest

import (
	"cmp"
	"sync"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/changelogmap"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/kafkalog"
)

const defaultHoldBytes = 1 << 30

// Holds tells retention and compaction which records some ingestion has yet to store. It goes by the saved progress in the metadata, so every replica
// has the same answer, also before the node runs any ingestion. It is safe for concurrent use.
type Holds struct {
	log     *meta.Log
	bytes   int64
	indexes indexCache

	mu   sync.Mutex // taken before the lock of indexes
	view *meta.State
	// readers has the progress of each topic's ingestions as of view.
	readers map[meta.TopicID][]progress
}

// NewHolds returns holds that keep up to so many bytes of each partition. 0 is 1 GiB, and a negative number keeps nothing.
func NewHolds(log *meta.Log, bytes int64) *Holds {
	return &Holds{log: log, bytes: cmp.Or(bytes, defaultHoldBytes)}
}

// OfPartition returns the hold on a partition of a topic.
func (h *Holds) OfPartition(topic [16]byte, index int32) (hold kafkalog.Hold) {
	for i, p := range h.readersOf(topic) {
		if next := p.position(index).Next; i == 0 || next < hold.From {
			hold = kafkalog.Hold{From: next, Bytes: h.bytes}
		}
	}
	return hold
}

// OfChangelog returns the hold on the changelog of a table's bucket.
func (h *Holds) OfChangelog(id meta.BucketID) kafkalog.Hold {
	view := h.log.View()
	table, exists := view.TableByID(id.Table)
	if !exists || table.Kind != meta.PrimaryKeyTable {
		return kafkalog.Hold{}
	}
	lifecycle, _ := tablecatalog.LifecycleOf(view, table) // without it, the table is taken for an ordinary one
	m, hasTopic := changelogmap.Find(view, cmp.Or(lifecycle.Owner, table.Name), table.ID)
	if !hasTopic {
		return kafkalog.Hold{}
	}
	index := m.IndexOf(id)
	hold := h.OfPartition(m.Topic(), index)
	hold.From = max(hold.From-m.Partition(index).Base, 0)
	return hold
}

func (h *Holds) readersOf(topic meta.TopicID) []progress {
	h.mu.Lock()
	defer h.mu.Unlock()
	x := h.indexes.of(h.log)
	if x.view != h.view {
		h.view = x.view
		h.readers = map[meta.TopicID][]progress{}
	}
	if readers, known := h.readers[topic]; known {
		return readers
	}
	var readers []progress
	for _, d := range x.byTopic[topic] {
		p, _ := loadProgress(x.view, d) // one that cannot be read holds everything
		readers = append(readers, progress{Positions: p.Positions})
	}
	h.readers[topic] = readers
	return readers
}
