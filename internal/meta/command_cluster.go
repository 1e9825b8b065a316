package meta

import (
	"math"
	"slices"
)

// The numbers of the commands of [LevelCluster].
const (
	numRegisterBroker   = 112
	numSetBrokerState   = 113
	numUnregisterBroker = 114
	numPlacePartitions  = 115
	numChangePartitions = 116
)

// numChangePartitionsV2 is [ChangePartitions] with the fields of [LevelRecovery].
const numChangePartitionsV2 = 117

// RegisterBroker registers a process as an active broker; Broker.Epoch and Broker.State are ignored. Result: the broker
// epoch in ID; rejected as [NodeEpochMismatch] or [InvalidArgument].
type RegisterBroker struct {
	NodeEpoch int64
	Broker    Broker
}

// SetBrokerState changes the state of one registration. Rejected as [NodeEpochMismatch] if the broker has another epoch,
// and as [InvalidArgument] if it would revive a stopping or stopped broker.
type SetBrokerState struct {
	Node  int32
	Epoch uint64
	State BrokerState
}

// UnregisterBroker forgets a broker. Rejected as [NodeEpochMismatch] if it is unknown, and as [InvalidArgument] while it
// is alive.
type UnregisterBroker struct{ Node int32 }

// PlacePartitions creates partitions together with their assignments. With Existing 0 it is [CreateTopic], otherwise
// [CreatePartitions], which ignores Name and Configs. It has their results.
type PlacePartitions struct {
	ID          TopicID
	Name        string
	Configs     map[string]string
	Existing    int32
	Assignments []Assignment
}

// ChangePartitions replaces assignments. Each change applies only if its Version is the current one, so that a stale
// controller or leader changes nothing, and a new in-sync set only if no member has stopped since it was verified.
// Result: how many applied in Count; rejected as [TopicNotExist] or [InvalidArgument].
type ChangePartitions struct {
	ID      TopicID
	Changes []PartitionChange
}

// PartitionChange is the next assignment of a partition, with the Version of the one that it replaces.
type PartitionChange struct {
	Partition int32
	// NewEpoch raises the leader epoch even if the leader stays.
	NewEpoch bool
	// SkipEpochs is how many more leader epochs are left out, because logs may have used them. It needs [LevelRecovery].
	SkipEpochs uint32
	Assignment
}

// Type returns 112.
func (RegisterBroker) Type() uint8 { return numRegisterBroker }

// Type returns 113.
func (SetBrokerState) Type() uint8 { return numSetBrokerState }

// Type returns 114.
func (UnregisterBroker) Type() uint8 { return numUnregisterBroker }

// Type returns 115.
func (PlacePartitions) Type() uint8 { return numPlacePartitions }

// Type returns 116, or 117 if a change has eligible replicas or skips epochs.
func (c ChangePartitions) Type() uint8 {
	for _, change := range c.Changes {
		if len(change.Eligible) > 0 || change.SkipEpochs > 0 {
			return numChangePartitionsV2
		}
	}
	return numChangePartitions
}

func (c RegisterBroker) apply(t *transition) Result {
	b := c.Broker
	if r := t.checkNode(b.ID, c.NodeEpoch); r.Code != OK {
		return r
	}
	if len(b.Kafka) == 0 {
		return reject(InvalidArgument, "broker %d has no address", b.ID)
	}
	b.Epoch, b.State = t.next.index, BrokerActive
	t.next.brokers, t.next.brokersIndex = treeSet(t.next.brokers, b.ID, b), t.next.index
	return Result{ID: b.Epoch}
}

func (c SetBrokerState) apply(t *transition) Result {
	b, ok := treeGet(t.next.brokers, c.Node)
	switch {
	case !ok || b.Epoch != c.Epoch:
		return reject(NodeEpochMismatch, "broker %d is not at epoch %d", c.Node, c.Epoch)
	case c.State > BrokerStopped, b.State >= BrokerStopping && c.State < b.State:
		return reject(InvalidArgument, "broker %d is %s and cannot become %s", c.Node, b.State, c.State)
	}
	b.State = c.State
	t.next.brokers, t.next.brokersIndex = treeSet(t.next.brokers, b.ID, b), t.next.index
	return Result{}
}

func (c UnregisterBroker) apply(t *transition) Result {
	switch b, ok := treeGet(t.next.brokers, c.Node); {
	case !ok:
		return reject(NodeEpochMismatch, "broker %d is not registered", c.Node)
	case b.Alive():
		return reject(InvalidArgument, "broker %d is running", c.Node)
	}
	t.next.brokers, t.next.brokersIndex = treeRemove(t.next.brokers, c.Node), t.next.index
	return Result{}
}

func (c PlacePartitions) apply(t *transition) Result {
	for _, a := range c.Assignments {
		if !a.valid() {
			return reject(InvalidArgument, "inconsistent assignment %v", a)
		}
	}
	total := c.Existing + int32(len(c.Assignments))
	var create Command = CreatePartitions{ID: c.ID, Expected: c.Existing, Total: total}
	if c.Existing == 0 {
		create = CreateTopic{ID: c.ID, Name: c.Name, Partitions: total, Configs: c.Configs}
	}
	if r := create.apply(t); r.Code != OK {
		return r
	}
	topic, _ := t.topic(c.ID)
	placed := *topic
	for i, a := range c.Assignments {
		a.Version, a.Eligible = 1, nil
		placed.assignments = treeSet(placed.assignments, c.Existing+int32(i), &a)
	}
	t.putTopic(&placed)
	return Result{}
}

func (c ChangePartitions) apply(t *transition) Result {
	topic, r := t.topic(c.ID)
	if topic == nil {
		return r
	}
	next := *topic
	next.leaderEpochs = slices.Clone(topic.leaderEpochs)
	for _, change := range c.Changes {
		i, a := change.Partition, change.Assignment
		if i < 0 || i >= next.Partitions() || !a.valid() || int64(next.leaderEpochs[i])+int64(change.SkipEpochs) >= math.MaxInt32 {
			return reject(InvalidArgument, "partition %d of topic %q cannot have the assignment %v", i, topic.Name, a)
		}
		old := next.Assignment(i)
		if old.Version != a.Version || (a.Verified > old.Verified && !t.stillRunning(a)) {
			continue
		}
		if change.NewEpoch || a.Leader != old.Leader {
			next.leaderEpochs[i]++
		}
		next.leaderEpochs[i] += int32(change.SkipEpochs)
		a.Version++
		next.assignments = treeSet(next.assignments, i, &a)
		r.Count++
	}
	t.putTopic(&next)
	return r
}

func (a Assignment) valid() bool {
	return len(a.Replicas) > 0 && distinctSubset(a.Replicas, a.Replicas) && distinctSubset(slices.Concat(a.InSync, a.Eligible), a.Replicas) &&
		distinctSubset(a.Target, a.Replicas) && (a.Leader == -1 || slices.Contains(a.InSync, a.Leader))
}

func distinctSubset(nodes, of []int32) bool {
	for i, n := range nodes {
		if n < 0 || slices.Contains(nodes[:i], n) || !slices.Contains(of, n) {
			return false
		}
	}
	return true
}

// stillRunning reports whether the in-sync replicas are the processes that were verified. Otherwise a late proposal could
// admit a node that has come back with an empty disk.
func (t *transition) stillRunning(a Assignment) bool {
	return !slices.ContainsFunc(a.InSync, func(node int32) bool {
		b, ok := treeGet(t.next.brokers, node)
		return !ok || b.State == BrokerStopped || b.Epoch > a.Verified
	})
}
