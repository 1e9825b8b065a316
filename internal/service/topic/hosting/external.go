package hosting

import (
	"errors"
	"iter"

	"github.com/tidemark-io/tidemark/internal/base/hooks"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/backend"
)

// External has the logs of the topics that are not on disk. Its methods do not wait.
type External interface {
	// Find has the errors of [Set.Find].
	Find(id meta.TopicID, index int32) (*partition.Log, error)
	// All yields the logs that this node leads.
	All() iter.Seq[*partition.Log]
}

// Externals has the logs that [Set.Find], the metrics and the overview know beside those on disk. Their host adds itself.
func (s *Set) Externals() *hooks.List[External] { return &s.external }

// LogEvents returns the events that external logs report to.
func (s *Set) LogEvents() partition.Events { return s.logEvents }

// findExternal returns notOnDisk unless the topic is external.
func (s *Set) findExternal(id meta.TopicID, index int32, notOnDisk error) (*partition.Log, error) {
	if t, ok := s.catalog.View(s.meta.View()).ByID(id); !ok || t.Config.Storage.OnDisk() {
		return nil, notOnDisk
	}
	for _, e := range s.external.All() {
		if l, err := e.Find(id, index); !errors.Is(err, backend.ErrNotLeader) {
			return l, err
		}
	}
	return nil, backend.ErrNotLeader
}

func (s *Set) externalLogs(yield func(*partition.Log) bool) {
	for _, e := range s.external.All() {
		for l := range e.All() {
			if !yield(l) {
				return
			}
		}
	}
}

// observed yields the logs on disk and the external ones.
func (s *Set) observed() iter.Seq[*partition.Log] {
	return func(yield func(*partition.Log) bool) {
		for l := range s.partitions.all() {
			if !yield(l) {
				return
			}
		}
		s.externalLogs(yield)
	}
}

func (s *Set) countExternal(topics []backend.TopicUsage) {
	byName := make(map[string]*backend.TopicUsage, len(topics))
	for i := range topics {
		byName[topics[i].Name] = &topics[i]
	}
	for l := range s.externalLogs {
		if t, at := byName[l.Topic()], l.Offsets(); t != nil {
			t.Partitions, t.Records, t.Bytes = t.Partitions+1, t.Records+at.HighWatermark-at.LogStart, t.Bytes+l.Size()
		}
	}
}
