package ingest

import (
	"iter"
	"slices"
	"sync"

	"github.com/tidemark-io/tidemark/internal/engine/partition/rewind"
	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/rewindstate"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// Positions tells how far the ingestions of a topic have stored it. It goes by the saved progress in the metadata, so every replica
// has the same answer, also before the node runs any ingestion. It is safe for concurrent use.
type Positions struct {
	log        *meta.Log
	identities tablejob.Identities
	indexes    indexCache

	mu   sync.Mutex // taken before the lock of indexes
	view *meta.State
	// readers has the progress of each topic's ingestions, by their names, as of view.
	readers map[meta.TopicID]map[string]*progress
}

// NewPositions reads nothing yet.
func NewPositions(log *meta.Log, identities tablejob.Identities) *Positions {
	return &Positions{log: log, identities: identities}
}

// In yields the name of each ingestion of a topic, and the first offset of a partition that it has yet to store. That is 0 for a pattern
// that has no member for the topic yet.
func (ps *Positions) In(topic meta.TopicID, index int32) iter.Seq2[string, int64] {
	return func(yield func(string, int64) bool) {
		for name, p := range ps.readersOf(topic) {
			if !yield(name, p.position(index).Next) {
				return
			}
		}
	}
}

// HasReaders reports whether any ingestion reads a topic.
func (ps *Positions) HasReaders(topic meta.TopicID) bool { return len(ps.readersOf(topic)) > 0 }

func (ps *Positions) readersOf(topic meta.TopicID) map[string]*progress {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	x := ps.indexes.of(ps.log)
	if x.view != ps.view {
		ps.view = x.view
		ps.readers = map[meta.TopicID]map[string]*progress{}
	}
	if readers, known := ps.readers[topic]; known || len(x.byTopic[topic])+len(x.patterns) == 0 {
		return readers
	}
	readers := map[string]*progress{}
	for _, d := range x.byTopic[topic] {
		readers[d.Name] = &progress{Positions: unreadPositions(x.view, d)}
	}
	for d := range x.patterns {
		if ps.awaitsMember(x, d, topic) {
			readers[d.Name] = &progress{}
		}
	}
	ps.readers[topic] = readers
	return readers
}

// awaitsMember reports whether a pattern is to read a topic, but has no member for it yet. A hold can stop a topic's writers, so it takes
// the right to read.
func (ps *Positions) awaitsMember(x definitionIndex, pattern *definition, id meta.TopicID) bool {
	topic, exists := x.view.TopicByID(id)
	isMember := func(d *definition) bool { return d.Parent != nil && d.Parent.Source == pattern.Source }
	if !exists || slices.ContainsFunc(x.byTopic[id], isMember) {
		return false
	}
	member := pattern.memberFor(x.patterns[pattern], topic)
	if member == nil {
		return false
	}
	creator := ps.identities.SessionOf(pattern.Creator)
	mayRead := creator.CheckRevoked() == nil && creator.Lists(auth.Read, auth.Topic(topic.Name))
	return mayRead && len(x.withoutFeedback(pattern, []*definition{member})) > 0
}

// unreadPositions returns the saved positions, or lower ones where a partition has lost records: their offsets now have unread ones.
func unreadPositions(view *meta.State, d *definition) (unread []position) {
	saved, _ := loadProgress(view, d) // one that cannot be read holds everything
	topic, exists := view.TopicByID(d.TopicID)
	for partition := range int32(len(saved.Positions)) {
		var history rewind.History
		if exists && partition < topic.Partitions() {
			history = rewindstate.Of(view, topic, partition)
		}
		next, _ := saved.rewoundTo(partition, saved.position(partition).Next, history)
		if history.IsPending || d.Lost[partition] != "" {
			next = 0
		}
		unread = append(unread, position{Next: next})
	}
	return unread
}
