// Package placement decides where replicas, leaders and buckets go. Everything in it is a pure function from a state of
// the metadata log to commands. Changes of partitions are conditional on their versions, so stale input does no harm.
package placement

import (
	"slices"

	"github.com/tidemark-io/tidemark/internal/meta"
)

// Policy is what a plan depends on besides the metadata.
type Policy struct {
	// Drained are the nodes that should hold nothing.
	Drained []int32
	// Unclean reports whether a topic may elect a replica that lacks committed records. Nil means that none may.
	Unclean func(*meta.Topic) bool
	// MinInSync returns a topic's min.insync.replicas, or 0 for the default. Nil means 1.
	MinInSync func(*meta.Topic) int
	// PreferLeaders moves leadership back to the first replica.
	PreferLeaders bool
	// AwaitReplicas delays elections among restarted replicas until all have reported their logs.
	AwaitReplicas bool
}

func (p Policy) minInSync(t *meta.Topic) int {
	if p.MinInSync == nil {
		return 1
	}
	return p.MinInSync(t)
}

// Liveness fences active brokers without a liveness key, and unfences those that have it again. live must have been read
// after view.
func Liveness(view *meta.State, live map[int32]meta.Live) (commands []meta.Command) {
	for b := range view.Brokers() {
		next := b.State
		switch _, alive := live[b.ID]; {
		case alive && b.State == meta.BrokerFenced:
			next = meta.BrokerActive
		case !alive && b.State == meta.BrokerActive:
			next = meta.BrokerFenced
		case !alive && b.State == meta.BrokerStopping:
			next = meta.BrokerStopped
		}
		if next != b.State {
			commands = append(commands, meta.SetBrokerState{Node: b.ID, Epoch: b.Epoch, State: next})
		}
	}
	return commands
}

// Plan returns the next step for every partition that needs one: an election, or the start or end of a reassignment.
//
// It never removes a failed node from an in-sync set; the next leader does. So when all nodes fail at once, any of them
// can bring the partition back.
func Plan(view *meta.State, p Policy) []meta.Command {
	var changes Changes
	var marks []meta.Command
	nodes := newPicker(view, p.Drained)
	for t := range view.WritableTopics() {
		for i, a := range t.Assignments() {
			next, changed := elect(view, t, a, p)
			if !changed {
				next, changed = finishReassignment(view, a)
			}
			if changed {
				changes.AddEpoch(t.ID, i, next, ElectionGap(view, a, next))
				marks = append(marks, MarkRewind(view, t, i, next)...)
			} else if target := nodes.repair(a); target != nil {
				changes.Add(t.ID, i, retarget(a, target))
			}
		}
	}
	return append(marks, changes.Commands()...) // no node may lead before the mark exists
}

// Changes collects changes of partitions into commands. The zero value is empty.
type Changes struct{ commands []meta.ChangePartitions }

// changesPerCommand keeps a command well below the size limit of a metadata entry.
const changesPerCommand = 1000

// Add replaces the assignment whose version is next.Version.
func (c *Changes) Add(topic meta.TopicID, partition int32, next meta.Assignment) {
	c.add(topic, meta.PartitionChange{Partition: partition, Assignment: next})
}

// AddEpoch is [Changes.Add] with a new leader epoch, before which skip epochs are left out.
func (c *Changes) AddEpoch(topic meta.TopicID, partition int32, next meta.Assignment, skip uint32) {
	c.add(topic, meta.PartitionChange{Partition: partition, Assignment: next, NewEpoch: true, SkipEpochs: skip})
}

func (c *Changes) add(topic meta.TopicID, change meta.PartitionChange) {
	if n := len(c.commands); n == 0 || c.commands[n-1].ID != topic || len(c.commands[n-1].Changes) == changesPerCommand {
		c.commands = append(c.commands, meta.ChangePartitions{ID: topic})
	}
	last := &c.commands[len(c.commands)-1]
	last.Changes = append(last.Changes, change)
}

// Commands returns what was added.
func (c *Changes) Commands() (commands []meta.Command) {
	for _, command := range c.commands {
		commands = append(commands, command)
	}
	return commands
}

// without returns a new slice of the nodes that are not among removed.
func without(nodes []int32, removed ...int32) []int32 {
	return slices.DeleteFunc(slices.Clone(nodes), func(n int32) bool { return slices.Contains(removed, n) })
}

func active(view *meta.State, node int32) bool {
	b, ok := view.Broker(node)
	return ok && b.State == meta.BrokerActive
}
