package meta

import (
	"fmt"
	"iter"
)

// BrokerState says whether a broker may lead partitions. The numbers are on disk.
type BrokerState uint8

// The states of a broker. Only a new registration makes a stopping or stopped broker active again.
const (
	BrokerActive   BrokerState = 0
	BrokerFenced   BrokerState = 1 // its liveness key expired; the same process may return
	BrokerStopping BrokerState = 2 // it is handing over leadership
	BrokerStopped  BrokerState = 3 // the registered process has ended
)

// String returns the state in lower case.
func (s BrokerState) String() string {
	if s > BrokerStopped {
		return fmt.Sprintf("state %d", uint8(s))
	}
	return [...]string{"active", "fenced", "stopping", "stopped"}[s]
}

// StoreKind says who can reach a broker's object store. The numbers are on disk.
type StoreKind uint8

// The kinds of object store.
const (
	StoreNone   StoreKind = 0 // none is configured
	StoreLocal  StoreKind = 1 // a directory of one machine
	StoreShared StoreKind = 2
)

// Broker is a node's registration in a cluster. It is shared between states: read only.
type Broker struct {
	ID int32
	// Epoch is the index of the entry that registered the running process.
	Epoch uint64
	State BrokerState
	// Directory identifies the data directory that holds the broker's replicas.
	Directory [16]byte
	Store     StoreKind
	Rack      string
	// Kafka is the advertised HOST:PORT of each Kafka listener; other nodes use the first.
	Kafka []string
	// Flight is the advertised HOST:PORT of the Flight listener, or empty.
	Flight string
}

// Alive reports whether the broker serves requests, as far as the metadata knows.
func (b Broker) Alive() bool { return b.State == BrokerActive || b.State == BrokerStopping }

// Assignment is where a partition's replicas are. Its slices are shared between states: read only.
type Assignment struct {
	// Version rises with each change.
	Version uint32
	// Leader is the node that was elected last, or -1. [State.Leader] says whether it still leads.
	Leader int32
	// Replicas are in order of preference. They are empty for a partition that was never placed.
	Replicas []int32
	// Wanted is the requested replication factor, which may exceed the number of brokers.
	Wanted int16
	// InSync are the replicas that received every committed record.
	InSync []int32
	// Verified is the metadata index as of which InSync was established. A member with a higher [Broker.Epoch] has
	// restarted since, so nobody has checked what its log holds.
	Verified uint64
	// Eligible left InSync when it fell below min.insync.replicas. The leader commits nothing while there are any, so they
	// still have every committed record and may lead (KIP-966). They exist from [LevelRecovery] on.
	Eligible []int32
	// Suspect are members of InSync or Eligible that may have lost the end of their log.
	Suspect []int32
	// Target is what Replicas will be after the running reassignment, and Adding the replicas that it added.
	Target, Adding []int32
	// LogEnds are reported by the replicas while there is no leader. Entries with a negative Node are no reports: they hold offsets that
	// a leader has left for its successors.
	LogEnds []LogEnd
}

// LogEnd is the position of a replica's log.
type LogEnd struct {
	Node        int32
	BrokerEpoch uint64 // of the process that reported it
	LeaderEpoch int32  // of the last record, or -1
	Offset      int64
}

// Clustered reports whether partitions are placed on brokers. If not, the only node leads all of them.
func (s *State) Clustered() bool { return s.clustered }

// Broker returns the registration of a node.
func (s *State) Broker(id int32) (Broker, bool) { return treeGet(s.brokers, id) }

// Brokers yields every registration in the order of ids.
func (s *State) Brokers() iter.Seq[Broker] {
	return func(yield func(Broker) bool) {
		for _, b := range treeAll(s.brokers) {
			if !yield(b) {
				return
			}
		}
	}
}

// BrokerCount is how many brokers are registered, alive or not.
func (s *State) BrokerCount() int { return treeLen(s.brokers) }

// BrokersIndex is the index of the last entry that changed a broker.
func (s *State) BrokersIndex() uint64 { return s.brokersIndex }

// Leader returns the node that leads a partition, or -1. Leadership does not survive a restart.
func (s *State) Leader(a Assignment) int32 {
	if b, ok := s.Broker(a.Leader); ok && b.State != BrokerStopped && b.Epoch <= a.Verified {
		return a.Leader
	}
	return -1
}

// Assignment returns the placement of a partition.
func (t *Topic) Assignment(partition int32) Assignment {
	if a, ok := treeGet(t.assignments, partition); ok {
		return *a
	}
	return Assignment{Leader: -1}
}

// Assignments yields the partitions that were placed, in order.
func (t *Topic) Assignments() iter.Seq2[int32, Assignment] {
	return func(yield func(int32, Assignment) bool) {
		for i, a := range treeAll(t.assignments) {
			if !yield(i, *a) {
				return
			}
		}
	}
}

// Config returns a setting that the topic sets itself.
func (t *Topic) Config(name string) (value string, ok bool) {
	for _, c := range t.configs {
		if c.name == name {
			return c.value, true
		}
	}
	return "", false
}
