package txn

import (
	"cmp"
	"math"
	"slices"

	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
)

// Topic is the internal topic that holds the coordinator's state.
const Topic = "__transaction_state"

// Status is the phase of a transactional id. The numbers are the ones that Kafka stores in its records.
type Status int8

// The phases. Dead and PrepareEpochFence exist only in the memory of Kafka brokers; clients may filter by them.
const (
	Empty Status = iota
	Ongoing
	PrepareCommit
	PrepareAbort
	CompleteCommit
	CompleteAbort
	Dead
	PrepareEpochFence
)

var statusNames = [...]string{
	"Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort", "Dead", "PrepareEpochFence",
}

// String returns Kafka's name.
func (s Status) String() string { return statusNames[s] }

// ParseStatus is the inverse of [Status.String].
func ParseStatus(name string) (Status, bool) {
	i := slices.Index(statusNames[:], name)
	return Status(i), i >= 0
}

// Open reports whether a transaction may be holding back read_committed consumers.
func (s Status) Open() bool { return s == Ongoing || s.prepared() }

func (s Status) prepared() bool { return s == PrepareCommit || s == PrepareAbort }

// Producer is one incarnation of a transactional id.
type Producer struct {
	ID    int64
	Epoch int16
}

// NoProducer stands for none.
var NoProducer = Producer{ID: -1, Epoch: -1}

// lastEpoch is the highest epoch that a client gets. The one above is for the markers that fence it.
const lastEpoch = math.MaxInt16 - 1

// Partition names a partition.
type Partition = coordinator.TopicPartition

func comparePartitions(a, b Partition) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
}

// ByTopic calls f for each run of partitions that share a topic.
func ByTopic(partitions []Partition, f func(topic string, indexes []int32)) {
	var indexes []int32
	for i, p := range partitions {
		indexes = append(indexes, p.Partition)
		if i+1 == len(partitions) || partitions[i+1].Topic != p.Topic {
			f(p.Topic, indexes)
			indexes = nil
		}
	}
}

// State is the durable state of a transactional id.
type State struct {
	Producer    Producer
	PreviousID  int64 // the producer id before its epochs ran out, or -1
	NextID      int64 // the producer id once the prepared transaction completes, or -1 if it stays
	Status      Status
	EpochBumped bool        // the last transaction ended with an epoch bump (transaction version 2)
	Partitions  []Partition // sorted; shared, so replaced and never changed
	TimeoutMs   int32
	StartedMs   int64 // of the last transaction, since 1970; -1 if there was none
	UpdatedMs   int64
}

func (s *State) contains(p Partition) bool {
	_, found := slices.BinarySearchFunc(s.Partitions, p, comparePartitions)
	return found
}

// successor is the producer that continues after a prepared transaction.
func (s *State) successor() Producer {
	if s.NextID >= 0 {
		return Producer{ID: s.NextID}
	}
	return s.Producer
}

// endedBy reports whether p ran the transaction that the last epoch bump ended.
func (s *State) endedBy(p Producer) bool {
	switch {
	case !s.EpochBumped || s.Status == Empty || s.Status == Ongoing:
		return false
	case s.Producer.Epoch == 0:
		return p == Producer{s.PreviousID, lastEpoch}
	}
	return p == Producer{s.Producer.ID, s.Producer.Epoch - 1}
}

// check returns an error unless p is the current producer.
func (s *State) check(p Producer) error {
	switch {
	case p == s.Producer && p.Epoch <= lastEpoch:
		return nil
	case p.ID == s.Producer.ID || (p.ID >= 0 && p.ID == s.PreviousID):
		return ErrFenced
	}
	return ErrProducerMapping
}
