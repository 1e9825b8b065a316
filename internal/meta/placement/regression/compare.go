package regression

import (
	"maps"
	"slices"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
)

// Topic is what a data directory holds of a topic.
type Topic struct {
	Name       string
	Partitions []int32
	// Configs and Replicas are what the topic gets if the metadata does not have it.
	Configs  map[string]string
	Replicas int16
}

// Adopt returns the commands that add the topics and partitions which only a node's data directory knows. A topic whose name
// another one has is left out. The commands are rejected if another node was faster, and are then planned again.
func Adopt(view *meta.State, node int32, held map[meta.TopicID]Topic) (commands []meta.Command) {
	for id, topic := range held {
		place := meta.PlacePartitions{ID: id, Name: topic.Name, Configs: topic.Configs}
		wanted := topic.Replicas
		known, exists := view.TopicByID(id)
		if exists {
			place.Existing, wanted = known.Partitions(), known.Assignment(0).Wanted
		}
		named, taken := view.Topic(topic.Name)
		if exists != taken || known != named {
			continue
		}
		for i := place.Existing; i <= slices.Max(topic.Partitions); i++ {
			place.Assignments = append(place.Assignments, comparing(meta.Assignment{Wanted: wanted}, node))
		}
		if len(place.Assignments) > 0 {
			commands = append(commands, place)
		}
	}
	return commands
}

// Comparison takes the leader from every partition that a node holds or is assigned, until all its replicas have reported
// their logs. Its [Comparison.Plan] is proposed until it is empty.
type Comparison struct {
	node    int32
	pending map[meta.TopicID]map[int32]bool
}

// NewComparison lists the partitions to compare.
func NewComparison(view *meta.State, node int32, held map[meta.TopicID]Topic) *Comparison {
	c := &Comparison{node: node, pending: map[meta.TopicID]map[int32]bool{}}
	for t := range view.Topics() {
		onDisk, pending := map[int32]bool{}, map[int32]bool{}
		for _, i := range held[t.ID].Partitions {
			onDisk[i] = true
		}
		for i, a := range t.Assignments() {
			if onDisk[i] || slices.Contains(a.Replicas, node) {
				pending[i] = true
			}
		}
		c.pending[t.ID] = pending
	}
	return c
}

// Pending returns how many partitions are not yet known to wait for the node's log.
func (c *Comparison) Pending() (n int) {
	for _, partitions := range c.pending {
		n += len(partitions)
	}
	return n
}

// Plan returns the changes that are still missing in view.
func (c *Comparison) Plan(view *meta.State) []meta.Command {
	var changes placement.Changes
	for t := range view.Topics() {
		pending := c.pending[t.ID]
		for _, i := range slices.Sorted(maps.Keys(pending)) {
			a := t.Assignment(i)
			if waitsFor(a, c.node) {
				delete(pending, i)
			} else {
				changes.AddEpoch(t.ID, i, comparing(a, c.node), placement.EpochGap(view))
			}
		}
	}
	return changes.Commands()
}

// comparing returns the assignment with node among its replicas, and all of them candidates that are not trusted. A running
// reassignment ends, so that it removes nothing on the word of the old metadata.
func comparing(a meta.Assignment, node int32) meta.Assignment {
	replicas := a.Replicas
	if !slices.Contains(replicas, node) {
		replicas = append(slices.Clone(replicas), node)
	}
	return meta.Assignment{Version: a.Version, Leader: -1, Wanted: a.Wanted, Replicas: replicas, InSync: replicas, Suspect: replicas}
}

// waitsFor reports whether no replica can lead before node has reported its log.
func waitsFor(a meta.Assignment, node int32) bool {
	trusted := slices.ContainsFunc(placement.Candidates(a), func(n int32) bool { return !slices.Contains(a.Suspect, n) })
	return a.Leader < 0 && a.Verified == 0 && slices.Contains(a.InSync, node) && !trusted
}
