package meta

import (
	"slices"

	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
)

// WithRebuiltStreams is [State.WithStreams] for a state that has streams, but may be older than the objects that the tables
// were rebuilt from. Objects and ends come from the tables. The state keeps its trims, and the streams that it has deleted
// stay deleted. A stream of which no object is left becomes empty at its end.
func (s *State) WithRebuiltStreams(tables StreamTables) (*State, error) {
	deleted := func(id catalog.StreamID) bool {
		_, known := treeGet(s.streams, id)
		return !known && uint64(id) < s.nextStreamID
	}
	tables.Streams = slices.DeleteFunc(s.mergedStreams(tables.Streams), func(row catalog.Stream) bool { return deleted(row.ID) })
	tables.Reserved = slices.Clone(tables.Reserved)
	var objects []catalog.StreamObjectState
	for _, o := range tables.Objects {
		if deleted(o.Stream) {
			tables.Reserved = append(tables.Reserved, o.Object)
		} else {
			objects = append(objects, o)
		}
	}
	tables.Objects = objects
	tables.Nodes = s.mergedNodes(tables.Nodes)
	tables.NextStream = max(tables.NextStream, catalog.StreamID(s.nextStreamID))
	tables.NextObject = max(tables.NextObject, s.NextObject())

	bare, none := *s, Empty()
	bare.nodes, bare.streams, bare.opened, bare.placed, bare.transfers = none.nodes, none.streams, none.opened, none.placed, none.transfers
	bare.prepared, bare.sets, bare.objects, bare.destroyed, bare.marks = none.prepared, none.sets, none.objects, none.destroyed, none.marks
	merged, err := bare.WithStreams(tables)
	if err != nil {
		return nil, err
	}
	t := transition{next: *merged}
	for stream, id := range treeAll(merged.bucketOf) {
		row, _ := merged.Stream(stream)
		t.raiseLeaderEpoch(id, row.Epoch)
	}
	return &t.next, nil
}

func (s *State) mergedStreams(rebuilt []catalog.Stream) []catalog.Stream {
	merged, found := slices.Clone(rebuilt), map[catalog.StreamID]bool{}
	for i := range merged {
		row := &merged[i]
		found[row.ID] = true
		known, ok := s.Stream(row.ID)
		if !ok {
			continue
		}
		row.Start = max(row.Start, known.Start)
		row.End = max(row.End, row.Start)
		if !row.Opened { // an open stream has the epoch of the records that wait in a log
			row.Epoch = max(row.Epoch, known.Epoch)
		}
	}
	for known := range s.Streams() {
		if !found[known.ID] {
			merged = append(merged, catalog.Stream{ID: known.ID, Epoch: known.Epoch, Start: known.End, End: known.End, Node: known.Node})
		}
	}
	return merged
}

func (s *State) mergedNodes(rebuilt []catalog.NodeState) []catalog.NodeState {
	merged := slices.Clone(rebuilt)
	for n := range s.Nodes() {
		known, _ := catalogView{s}.Node(catalog.NodeID(n.ID))
		i := slices.IndexFunc(merged, func(other catalog.NodeState) bool { return other.ID == known.ID })
		if i < 0 {
			known.WALEpoch = cleanWAL
			merged = append(merged, known)
			continue
		}
		merged[i].Epoch = max(merged[i].Epoch, known.Epoch)
	}
	return merged
}

// raiseLeaderEpoch makes the leader epoch of an existing bucket at least epoch.
func (t *transition) raiseLeaderEpoch(id BucketID, epoch int64) {
	table, _ := treeGet(t.next.tables, id.Table)
	p, _ := treeGet(table.partitions, id.Partition)
	b, _ := treeGet(p.buckets, id.Bucket)
	if b.LeaderEpoch >= epoch {
		return
	}
	b.LeaderEpoch = epoch
	raised, changed := *p, *table
	raised.buckets = treeSet(p.buckets, id.Bucket, b)
	changed.partitions = treeSet(table.partitions, p.ID, &raised)
	t.putTable(&changed)
}
