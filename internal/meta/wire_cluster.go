package meta

import (
	"slices"
)

// A snapshot of version 4 is one of version 3 with this before its checksum. It is written for a state that is [State.Clustered].
//
//	+---------------+----------------+--------------------------------------------------------------+
//	| brokers index | list of broker | for each topic, by name: list of (partition i32, assignment) |
//	|           u64 |       id order |                                              partition order |
//	+---------------+----------------+--------------------------------------------------------------+
//
//	broker      id i32, epoch u64, state u8, directory 16 bytes, store u8, rack str, flight str, list of Kafka address str
//	assignment  version u32, leader i32, wanted i16, verified u64, five lists of node i32 (replicas, in sync, suspect,
//	            target, adding), list of (node i32, broker epoch u64, leader epoch i32, offset i64)
//
// Version 5, written from [LevelRecovery] on, has a list of eligible node i32 after each assignment.
//
// Commands hold their fields in the order of their declaration. Command 117 is 116 with skipped epochs u32 and a list of
// eligible node i32 after each change.

// The smallest encoded sizes, which bound the lengths of lists.
const minBrokerSize, minAssignmentSize, logEndSize = 42, 42, 24

func writeList[T any](w *writer, items []T, write func(T)) {
	w.count(len(items))
	for _, item := range items {
		write(item)
	}
}

func readList[T any](r *reader, minSize int, read func() T) (items []T) {
	for range r.count(minSize) {
		items = append(items, read())
	}
	return items
}

func (w *writer) broker(b Broker) {
	w.i32(b.ID)
	w.u64(b.Epoch)
	w.u8(uint8(b.State))
	w.raw(b.Directory[:])
	w.u8(uint8(b.Store))
	w.str(b.Rack)
	w.str(b.Flight)
	writeList(w, b.Kafka, w.str)
}

func (r *reader) broker() Broker {
	return Broker{
		ID: r.i32(), Epoch: r.u64(), State: BrokerState(r.u8()), Directory: r.id(), Store: StoreKind(r.u8()),
		Rack: r.str(), Flight: r.str(), Kafka: readList(r, 4, r.str),
	}
}

func (w *writer) assignment(a Assignment) {
	w.u32(a.Version)
	w.i32(a.Leader)
	w.i16(a.Wanted)
	w.u64(a.Verified)
	for _, nodes := range [][]int32{a.Replicas, a.InSync, a.Suspect, a.Target, a.Adding} {
		writeList(w, nodes, w.i32)
	}
	writeList(w, a.LogEnds, func(e LogEnd) {
		w.i32(e.Node)
		w.u64(e.BrokerEpoch)
		w.i32(e.LeaderEpoch)
		w.i64(e.Offset)
	})
}

func (r *reader) assignment() Assignment {
	a := Assignment{Version: r.u32(), Leader: r.i32(), Wanted: r.i16(), Verified: r.u64()}
	for _, nodes := range []*[]int32{&a.Replicas, &a.InSync, &a.Suspect, &a.Target, &a.Adding} {
		*nodes = readList(r, 4, r.i32)
	}
	a.LogEnds = readList(r, logEndSize, func() LogEnd {
		return LogEnd{Node: r.i32(), BrokerEpoch: r.u64(), LeaderEpoch: r.i32(), Offset: r.i64()}
	})
	return a
}

func (c RegisterBroker) encode(w *writer)   { w.i64(c.NodeEpoch); w.broker(c.Broker) }
func (c SetBrokerState) encode(w *writer)   { w.i32(c.Node); w.u64(c.Epoch); w.u8(uint8(c.State)) }
func (c UnregisterBroker) encode(w *writer) { w.i32(c.Node) }

func (c PlacePartitions) encode(w *writer) {
	w.raw(c.ID[:])
	w.str(c.Name)
	encodeConfigs(w, sortedConfigs(c.Configs))
	w.i32(c.Existing)
	writeList(w, c.Assignments, w.assignment)
}

func (c ChangePartitions) encode(w *writer) {
	w.raw(c.ID[:])
	extended := c.Type() == numChangePartitionsV2
	writeList(w, c.Changes, func(change PartitionChange) {
		w.i32(change.Partition)
		w.bool(change.NewEpoch)
		w.assignment(change.Assignment)
		if extended {
			w.u32(change.SkipEpochs)
			writeList(w, change.Eligible, w.i32)
		}
	})
}

func decodeClusterCommand(r *reader, number uint8) Command {
	switch number {
	case numRegisterBroker:
		return RegisterBroker{NodeEpoch: r.i64(), Broker: r.broker()}
	case numSetBrokerState:
		return SetBrokerState{Node: r.i32(), Epoch: r.u64(), State: BrokerState(r.u8())}
	case numUnregisterBroker:
		return UnregisterBroker{Node: r.i32()}
	case numPlacePartitions:
		return PlacePartitions{
			ID: r.id(), Name: r.str(), Configs: decodeConfigs(r), Existing: r.i32(),
			Assignments: readList(r, minAssignmentSize, r.assignment),
		}
	case numChangePartitions, numChangePartitionsV2:
		return decodeChangePartitions(r, number)
	}
	return decodeStreamCommand(r, number)
}

func decodeChangePartitions(r *reader, number uint8) Command {
	c := ChangePartitions{ID: r.id(), Changes: readList(r, minAssignmentSize, func() PartitionChange {
		change := PartitionChange{Partition: r.i32(), NewEpoch: r.bool(), Assignment: r.assignment()}
		if number == numChangePartitionsV2 {
			change.SkipEpochs, change.Eligible = r.u32(), readList(r, 4, r.i32)
		}
		return change
	})}
	if c.Type() != number {
		r.fail("command %d was not needed", number)
	}
	return c
}

func (s *State) writeCluster(w *writer) {
	w.u64(s.brokersIndex)
	writeList(w, slices.Collect(s.Brokers()), w.broker)
	for t := range s.Topics() {
		w.count(treeLen(t.assignments))
		for i, a := range t.Assignments() {
			w.i32(i)
			w.assignment(a)
			if s.level >= LevelRecovery {
				writeList(w, a.Eligible, w.i32)
			}
		}
	}
}

// readCluster completes a state that is being decoded, whose topics nobody shares yet.
func (s *State) readCluster(r *reader) {
	s.brokersIndex = r.u64()
	var brokers treeBuilder[int32, Broker]
	for _, b := range readList(r, minBrokerSize, r.broker) {
		if !brokers.add(b.ID, b) || len(b.Kafka) == 0 {
			r.fail("broker %d is out of order or has no address", b.ID)
		}
	}
	s.brokers = brokers.tree()
	for t := range s.Topics() {
		var assignments treeBuilder[int32, *Assignment]
		for range r.count(minAssignmentSize) {
			i, a := r.i32(), r.assignment()
			if s.level >= LevelRecovery {
				a.Eligible = readList(r, 4, r.i32)
			}
			if i < 0 || i >= t.Partitions() || !a.valid() || !assignments.add(i, &a) {
				r.fail("invalid assignment of partition %d of topic %q", i, t.Name)
			}
		}
		t.assignments = assignments.tree()
	}
}
