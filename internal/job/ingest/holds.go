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
	// readers has the ingestions of each topic as of view.
	readers map[meta.TopicID][]topicReader
}

// topicReader is an ingestion of a topic, or a pattern that has no member for it yet.
type topicReader struct {
	name     string
	progress *progress
	// mayRead is set for a pattern. Its answer is not cached, since a node's rights follow a view a moment later.
	mayRead func() bool
}

// NewPositions reads nothing yet.
func NewPositions(log *meta.Log, identities tablejob.Identities) *Positions {
	return &Positions{log: log, identities: identities}
}

// In yields the name of each ingestion of a topic, and the first offset of a partition that it has yet to store. That is 0 for a pattern
// that has no member for the topic yet.
func (ps *Positions) In(topic meta.TopicID, index int32) iter.Seq2[string, int64] {
	return func(yield func(string, int64) bool) {
		for _, r := range ps.readersOf(topic) {
			if r.holds() && !yield(r.name, r.progress.position(index).Next) {
				return
			}
		}
	}
}

// HasReaders reports whether any ingestion reads a topic.
func (ps *Positions) HasReaders(topic meta.TopicID) bool {
	return slices.ContainsFunc(ps.readersOf(topic), topicReader.holds)
}

// holds takes a pattern's right to read, since a hold can stop a topic's writers.
func (r topicReader) holds() bool { return r.mayRead == nil || r.mayRead() }

func (ps *Positions) readersOf(topic meta.TopicID) []topicReader {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	x := ps.indexes.of(ps.log)
	if x.view != ps.view {
		ps.view = x.view
		ps.readers = map[meta.TopicID][]topicReader{}
	}
	if readers, known := ps.readers[topic]; known || len(x.byTopic[topic])+len(x.patterns) == 0 {
		return readers
	}
	var readers []topicReader
	for _, d := range x.byTopic[topic] {
		readers = append(readers, topicReader{name: d.Name, progress: &progress{Positions: unreadPositions(x.view, d)}})
	}
	for d := range x.patterns {
		if member := x.awaitedMember(d, topic); member != nil {
			readers = append(readers, topicReader{name: d.Name, progress: &progress{}, mayRead: func() bool { return ps.creatorMayRead(member) }})
		}
	}
	ps.readers[topic] = readers
	return readers
}

func (ps *Positions) creatorMayRead(d *definition) bool {
	creator := ps.identities.SessionOf(d.Creator)
	return creator.CheckRevoked() == nil && creator.Lists(auth.Read, auth.Topic(d.Topic))
}

// awaitedMember returns the member that a pattern has yet to create for a topic, or nil.
func (x definitionIndex) awaitedMember(pattern *definition, id meta.TopicID) *definition {
	topic, exists := x.view.TopicByID(id)
	isMember := func(d *definition) bool { return d.Parent != nil && d.Parent.Source == pattern.Source }
	if !exists || slices.ContainsFunc(x.byTopic[id], isMember) {
		return nil
	}
	member := pattern.memberFor(x.patterns[pattern], topic)
	if member == nil || len(x.withoutFeedback(pattern, []*definition{member})) == 0 {
		return nil
	}
	return member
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
