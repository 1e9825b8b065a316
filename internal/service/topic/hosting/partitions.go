package hosting

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync"

	"github.com/tidemark-io/tidemark/internal/engine/logdir"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/observe"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
)

// partitions is the table of the logs that this node hosts. A partition that is not in it is not served, whatever the
// metadata says.
type partitions struct {
	mu     sync.RWMutex
	topics map[meta.TopicID]*hosted
	added  map[meta.TopicID]bool // since the last call of takeAdded
}

// hosted are the logs of one topic by index. Once it is in the table, only [partitions.opened] changes it.
type hosted struct {
	name string
	logs []*partition.Log
	errs []error // errs[i] is why logs[i] is nil

	applied *backend.Topic // the metadata that the logs reflect; nil while the topic is being created
	stale   bool           // logs were opened since, and have no role yet
}

func newPartitions() *partitions {
	return &partitions{topics: map[meta.TopicID]*hosted{}, added: map[meta.TopicID]bool{}}
}

// add puts the logs of a topic into the table.
func (p *partitions) add(id meta.TopicID, h *hosted) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.topics[id] = h
	p.added[id] = true
}

// takeAdded returns the topics that were put into the table since its last call. The caller owns the map.
func (p *partitions) takeAdded() map[meta.TopicID]bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	added := p.added
	p.added = map[meta.TopicID]bool{}
	return added
}

// opened records a log that was opened, or why it could not be.
func (p *partitions) opened(h *hosted, index int32, l *partition.Log, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	h.logs[index], h.errs[index] = l, err
}

// fails reports whether a log could not be opened, or refuses appends because its disk failed. A log that is yet to be
// opened does not count as failing. The caller holds the table's lock.
func (h *hosted) fails(index int) bool {
	if l := h.logs[index]; l != nil {
		return errors.Is(l.Failed(), partition.ErrStorage)
	}
	return h.errs[index] != nil && !h.absent(index)
}

// get returns the logs of a topic.
func (p *partitions) get(id meta.TopicID) (*hosted, bool) {
	p.mu.RLock()
	defer p.mu.RUnlock()
	h, ok := p.topics[id]
	return h, ok
}

// take removes a topic from the table and returns its logs, or nil.
func (p *partitions) take(id meta.TopicID) *hosted {
	p.mu.Lock()
	defer p.mu.Unlock()
	h := p.topics[id]
	delete(p.topics, id)
	return h
}

// find returns the log of a partition. The errors are those of [backend.Backend].
func (p *partitions) find(id meta.TopicID, index int32) (*partition.Log, error) {
	p.mu.RLock()
	defer p.mu.RUnlock()
	h, ok := p.topics[id]
	if !ok {
		return nil, backend.ErrUnknownTopicID
	}
	if index < 0 || int(index) >= len(h.logs) {
		return nil, backend.ErrUnknownPartition
	}
	if h.logs[index] == nil {
		return nil, cmp.Or(h.errs[index], backend.ErrNotLeader)
	}
	return h.logs[index], nil
}

// snapshot returns a copy of the table.
func (p *partitions) snapshot() map[meta.TopicID]*hosted {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return maps.Clone(p.topics)
}

// resized returns a copy with room for at least count logs. The caller holds the topic's lock.
func (h *hosted) resized(count int) *hosted {
	next := *h
	count = max(count, len(h.logs))
	next.logs, next.errs = make([]*partition.Log, count), make([]error, count)
	copy(next.logs, h.logs)
	copy(next.errs, h.errs)
	return &next
}

// all yields the logs that are open.
func (p *partitions) all() iter.Seq[*partition.Log] {
	return func(yield func(*partition.Log) bool) {
		p.mu.RLock()
		defer p.mu.RUnlock()
		for _, h := range p.topics {
			for _, l := range h.logs {
				if l != nil && !yield(l) {
					return
				}
			}
		}
	}
}

// failed names the partitions that could not be opened or refuse appends, in order.
func (p *partitions) failed() []string {
	p.mu.RLock()
	defer p.mu.RUnlock()
	var names []string
	for _, h := range p.topics {
		for i := range h.logs {
			if h.fails(i) {
				names = append(names, fmt.Sprintf("%s-%d", h.name, i))
			}
		}
	}
	slices.Sort(names)
	return names
}

// unopened returns the partitions that could not be opened.
func (p *partitions) unopened() map[logdir.Partition]bool {
	p.mu.RLock()
	defer p.mu.RUnlock()
	var names map[logdir.Partition]bool
	for _, h := range p.topics {
		for i, l := range h.logs {
			if l != nil || h.absent(i) {
				continue
			}
			if names == nil {
				names = map[logdir.Partition]bool{}
			}
			names[logdir.Partition{Topic: h.name, Index: int32(i)}] = true
		}
	}
	return names
}

// overview summarizes the hosted topics, by name.
func (p *partitions) overview() []backend.TopicUsage {
	p.mu.RLock()
	defer p.mu.RUnlock()
	topics := make([]backend.TopicUsage, 0, len(p.topics))
	for _, h := range p.topics {
		t := backend.TopicUsage{Name: h.name, Internal: topicview.InternalTopic(h.name), Partitions: len(h.logs)}
		for i, l := range h.logs {
			if h.fails(i) {
				t.Offline++
			}
			if l != nil {
				at := l.Offsets()
				t.Records += at.HighWatermark - at.LogStart
				t.Bytes += l.Size()
			}
		}
		topics = append(topics, t)
	}
	slices.SortFunc(topics, func(a, b backend.TopicUsage) int { return cmp.Compare(a.Name, b.Name) })
	return topics
}

// hosting counts partitions for the metrics.
func (p *partitions) hosting() (h observe.HostingState) {
	p.mu.RLock()
	defer p.mu.RUnlock()
	h.Topics = len(p.topics)
	for _, t := range p.topics {
		for i := range t.logs {
			if !t.absent(i) {
				h.Partitions++
			}
			if t.fails(i) {
				h.Failed++
			}
		}
	}
	return h
}
