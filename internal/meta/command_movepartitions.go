package meta

import (
	"fmt"
	"reflect"
	"strconv"
	"strings"

	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
)

// MovePartitions is the part of a [ChangeTables] that gives the partitions of one log table to another, without a copy of their rows.
// Both must have the same buckets, and one schema with the same columns. It needs [LevelRelease0110].
//
// Each stream with rows then belongs to a new bucket of To, which also gets a copy of the old bucket's keys; see [State.InheritedEnd].
// The old bucket gets an empty stream at the same offset; see [State.Moved]. So a stream never has two buckets, and only the drop of
// its present one deletes it.
//
// It is rejected as [ConfigConflict] if one of those streams is open, or To has one of those partitions.
type MovePartitions struct {
	From, To TableID
	// Except has the partitions that stay.
	Except []PartitionID
}

// These end the keys that a move leaves below a [BucketID.WriterSnapshotKey]. Their values are decimal numbers.
const (
	movedSuffix     = "/moved"     // STREAM START, in the old bucket
	inheritedSuffix = "/inherited" // END, in the new one
)

// MovedLog says where the rows of a bucket are whose stream was moved to another table.
type MovedLog struct {
	// Stream may have more rows by now, or fewer, or no longer exist.
	Stream catalog.StreamID
	// Start is where it began at the move.
	Start int64
}

// Moved returns false unless [MovePartitions] has taken a bucket's stream.
func (s *State) Moved(id BucketID) (moved MovedLog, isMoved bool) {
	pair, isMoved := s.Get(id.WriterSnapshotKey() + movedSuffix)
	if isMoved {
		_, _ = fmt.Sscan(string(pair.Value), &moved.Stream, &moved.Start) // only the command writes it
	}
	return moved, isMoved
}

// InheritedEnd returns the offset below which a bucket's batches were appended to another table, or 0.
func (s *State) InheritedEnd(id BucketID) int64 {
	pair, _ := s.Get(id.WriterSnapshotKey() + inheritedSuffix)
	end, _ := strconv.ParseInt(string(pair.Value), 10, 64) // 0 without the key
	return end
}

// LogStart returns the first offset of a bucket's log. One that was moved follows the trims of its stream. It keeps its rows' offsets
// if that stream is deleted, so that a read fails instead of missing them.
func (s *State) LogStart(id BucketID) int64 {
	b, _ := s.Bucket(id)
	own, _ := s.Stream(b.Stream)
	if own.Start < own.End {
		return own.Start
	}
	moved, isMoved := s.Moved(id)
	if !isMoved {
		return own.Start
	}
	if other, exists := s.Stream(moved.Stream); exists {
		return min(other.Start, own.End)
	}
	return moved.Start
}

func (m *MovePartitions) encode(w *writer) {
	w.u64(uint64(m.From))
	w.u64(uint64(m.To))
	w.count(len(m.Except))
	for _, id := range m.Except {
		w.i64(int64(id))
	}
}

func decodeMovePartitions(r *reader) *MovePartitions {
	m := &MovePartitions{From: TableID(r.u64()), To: TableID(r.u64())}
	for range r.count(8) {
		m.Except = append(m.Except, PartitionID(r.i64()))
	}
	return m
}

// CanMoveTo reports whether the streams of a table's partitions would be valid in another: a batch names its schema by number.
func (t *Table) CanMoveTo(other *Table) bool {
	isPlain := func(t *Table) bool { return t.Kind == LogTable && t.Partitioned && t.NewestSchema() == 0 }
	own, _ := t.Columns(0)
	others, _ := other.Columns(0)
	return t.ID != other.ID && isPlain(t) && isPlain(other) && t.Buckets == other.Buckets && reflect.DeepEqual(own, others)
}

// apply leaves the transition half changed after a rejection. It may be called on nil.
func (m *MovePartitions) apply(t *transition) Result {
	if m == nil {
		return Result{}
	}
	from, r := t.findTable(m.From)
	if from == nil {
		return r
	}
	to, r := t.findTable(m.To)
	if to == nil {
		return r
	}
	if !from.CanMoveTo(to) {
		return reject(InvalidArgument, "table %d cannot take the partitions of table %d", m.To, m.From)
	}
	stays := make(map[PartitionID]bool, len(m.Except))
	for _, id := range m.Except {
		stays[id] = true
	}
	changedFrom, changedTo := *from, *to
	for p := range from.Partitions() {
		if stays[p.ID] {
			continue
		}
		if r := t.movePartition(&changedFrom, &changedTo, *p); r.Code != OK {
			return r
		}
	}
	t.putTable(&changedFrom)
	t.putTable(&changedTo)
	return Result{}
}

// movePartition changes two tables that nobody else has seen yet.
func (t *transition) movePartition(from, to *Table, old Partition) Result {
	if _, exists := to.PartitionOf(old.Key); exists {
		return reject(ConfigConflict, "table %d has got the partition %q at the same time", to.ID, old.Key)
	}
	id := to.nextPartition
	to.nextPartition++
	fresh := t.addPartition(to, &Partition{ID: id, Key: old.Key})
	added, _ := to.Partition(id)
	for n, b := range old.Buckets() {
		stream, _ := t.next.Stream(b.Stream)
		if stream.Opened { // its end may be in a write-ahead log
			return reject(ConfigConflict, "stream %d was opened at the same time", b.Stream)
		}
		if stream.End == 0 {
			continue
		}
		oldID, newID := BucketID{from.ID, old.ID, n}, BucketID{to.ID, id, n}
		// The higher epoch fences a leader that is about to open the stream for the old bucket.
		added.buckets = treeSet(added.buckets, n, Bucket{Stream: b.Stream, LeaderEpoch: b.LeaderEpoch + 1, Node: b.Node})
		t.next.bucketOf = treeSet(t.next.bucketOf, b.Stream, newID)

		b.Stream = fresh[n]
		old.buckets = treeSet(old.buckets, n, b)
		t.next.bucketOf = treeSet(t.next.bucketOf, b.Stream, oldID)
		t.putStream(&streamRow{ID: b.Stream, Epoch: stream.Epoch, Node: -1, Start: stream.End, End: stream.End})

		t.copyBucketKeys(oldID, newID)
		t.putKv(newID.WriterSnapshotKey()+inheritedSuffix, fmt.Append(nil, stream.End))
		t.putKv(oldID.WriterSnapshotKey()+movedSuffix, fmt.Appendf(nil, "%d %d", stream.ID, stream.Start))
	}
	from.partitions = treeSet(from.partitions, old.ID, &old)
	return Result{}
}

// copyBucketKeys copies the snapshot of a bucket's writers, and the keys below it.
func (t *transition) copyBucketKeys(from, to BucketID) {
	before := t.next
	root := from.WriterSnapshotKey()
	if snapshot, exists := before.Get(root); exists {
		t.putKv(to.WriterSnapshotKey(), snapshot.Value)
	}
	for key, pair := range before.List(root + "/") {
		t.putKv(to.WriterSnapshotKey()+strings.TrimPrefix(key, root), pair.Value)
	}
}
