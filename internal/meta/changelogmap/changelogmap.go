// Package changelogmap says which bucket of a primary-key table each partition of its changelog topic shows, and at which offsets.
//
// At first the buckets are the partitions, in the order of their creation. The topic outlives a rebuild: the new table's buckets take
// over the old one's partitions, each at the offset where that ended, so the positions of consumers stay valid. The swap stores that
// under the new table's [Key]. The value is read in place at every fetch, so it is binary, big-endian:
//
//	version u8 = 1 | topic id [16] | replaced table u64 | epoch i32 | first new partition i32 | its base offset i64
//	for each partition that was taken over, ascending: index i32 | base offset i64
package changelogmap

import (
	"crypto/sha256"
	"encoding/binary"
	"sort"
	"strconv"

	"github.com/tidemark-io/tidemark/internal/meta"
)

const (
	formatVersion = 1
	entryBytes    = 4 + 8

	topicAt     = 1
	replacedAt  = topicAt + 16
	epochAt     = replacedAt + 8
	firstNewAt  = epochAt + 4
	newBaseAt   = firstNewAt + 4
	headerBytes = newBaseAt + 8

	// epochMargin covers the changes of an old bucket's leader between the planning of a swap and its commit.
	epochMargin = 1000
	// offsetMargin is more changes than a bucket ever has.
	offsetMargin = 1 << 40
)

var be = binary.BigEndian

// Key returns the metadata key of a table's map. It is deleted with the table.
func Key(id meta.TableID) string { return "tables/changelogs/" + strconv.FormatUint(uint64(id), 10) }

// TopicID is the id of the topic that is created for a table's changelog. It ends with the table's id, so every node proposes the same
// topic, and a later table of the same name gets another. So does a table each time that it is renamed.
func TopicID(cluster string, table meta.TableID, renames int) (id meta.TopicID) {
	if renames > 0 {
		cluster += "/" + strconv.Itoa(renames)
	}
	sum := sha256.Sum256([]byte(cluster))
	copy(id[:8], sum[:])
	id[0] &= 0x7f // Kafka's ids never begin with a dash in base64
	be.PutUint64(id[8:], uint64(table))
	return id
}

// Map relates one table to one topic, as of one state of the metadata.
type Map struct {
	// Table is nil if it has been dropped, and then no method may be called.
	Table *meta.Table
	// Epoch is added to the leader epochs of the buckets. It is above all that the topic had under earlier tables.
	Epoch int32

	topic    meta.TopicID
	replaced meta.TableID
	// The buckets take the partitions in entries, and then those from firstNew on, which begin at newBase.
	entries  []byte
	firstNew int32
	newBase  int64
}

// OfTopic returns the map of the table that a changelog topic shows.
func OfTopic(s *meta.State, name string, topic meta.TopicID) Map {
	if named, exists := s.Table(name); exists {
		if m, isStored := ofTable(s, named, topic); isStored {
			return m
		}
	}
	first, exists := s.TableByID(meta.TableID(be.Uint64(topic[8:])))
	if !exists {
		return Map{}
	}
	m, _ := ofTable(s, first, topic)
	return m
}

func ofTable(s *meta.State, t *meta.Table, topic meta.TopicID) (_ Map, isStored bool) {
	m := Map{Table: t, topic: topic}
	kv, _ := s.Get(Key(t.ID))
	value := kv.Value
	if len(value) < headerBytes || value[0] != formatVersion || meta.TopicID(value[topicAt:replacedAt]) != topic {
		return m, false
	}
	m.replaced = meta.TableID(be.Uint64(value[replacedAt:]))
	m.Epoch = int32(be.Uint32(value[epochAt:]))
	m.firstNew = int32(be.Uint32(value[firstNewAt:]))
	m.newBase = int64(be.Uint64(value[newBaseAt:]))
	m.entries = value[headerBytes:]
	return m, true
}

// Find returns the map of a table in the topic with a name, if that shows the table or has done so before a rebuild.
func Find(s *meta.State, name string, id meta.TableID) (Map, bool) {
	topic, exists := s.Topic(name)
	if !exists {
		return Map{}, false
	}
	m := OfTopic(s, name, topic.ID)
	for m.Table != nil && m.Table.ID != id {
		m, _ = m.Previous(s)
	}
	return m, m.Table != nil
}

// Topic returns the id of the topic.
func (m Map) Topic() meta.TopicID { return m.topic }

// Previous returns the map of the table that this one has replaced in the topic, while that exists.
func (m Map) Previous(s *meta.State) (Map, bool) {
	t, exists := s.TableByID(m.replaced)
	if !exists {
		return Map{}, false
	}
	previous, _ := ofTable(s, t, m.topic)
	return previous, true
}

// Partition is one of the topic.
type Partition struct {
	// Bucket need not exist: a table may have fewer buckets than the one before it, or create this one later.
	Bucket meta.BucketID
	// Base is the offset in the topic of the bucket's offset 0.
	Base int64
	// Dropped means that the partition's bucket was dropped. It never gets another, since the offset at which it ended is not known.
	Dropped bool
}

func (m Map) taken() int32 { return int32(len(m.entries) / entryBytes) }

func (m Map) entry(n int) (index int32, base int64) {
	entry := m.entries[n*entryBytes:]
	return int32(be.Uint32(entry)), int64(be.Uint64(entry[4:]))
}

// Partition returns the partition with an index.
func (m Map) Partition(index int32) Partition {
	if index >= m.firstNew {
		return m.partitionOf(m.taken()+index-m.firstNew, m.newBase)
	}
	n, found := sort.Find(int(m.taken()), func(n int) int {
		other, _ := m.entry(n)
		return int(index - other)
	})
	if !found {
		return Partition{Dropped: true}
	}
	_, base := m.entry(n)
	return m.partitionOf(int32(n), base)
}

// IndexOf returns the partition that shows a bucket of the table.
func (m Map) IndexOf(id meta.BucketID) int32 {
	n := int32(max(id.Partition, 0))*m.Table.Buckets + id.Bucket
	if n >= m.taken() {
		return m.firstNew + n - m.taken()
	}
	index, _ := m.entry(int(n))
	return index
}

// partitionOf takes the number of a bucket among all that the table has ever had.
func (m Map) partitionOf(n int32, base int64) Partition {
	t := m.Table
	if !t.Partitioned {
		return Partition{Bucket: meta.BucketID{Table: t.ID, Partition: meta.NoPartition, Bucket: n}, Base: base}
	}
	id := meta.BucketID{Table: t.ID, Partition: meta.PartitionID(n / t.Buckets), Bucket: n % t.Buckets}
	return Partition{Bucket: id, Base: base, Dropped: t.PartitionDropped(id.Partition)}
}

// Partitions returns how many the topic needs: one for each bucket that the table has ever had, as far as a topic can.
func (m Map) Partitions() int32 {
	var last meta.PartitionID
	for p := range m.Table.Partitions() {
		last = max(last, p.ID)
	}
	buckets := int64(last+1) * int64(m.Table.Buckets)
	return int32(min(int64(m.firstNew)+max(buckets-int64(m.taken()), 0), meta.MaxPartitions))
}

// HandOver returns the value for the table that replaces this one in the topic. ends has the final offsets of the buckets that have
// had a change. If the partitions are too many for one value, the last ones count as dropped.
func (m Map) HandOver(s *meta.State, ends map[meta.BucketID]int64) []byte {
	next := Map{topic: m.topic, replaced: m.Table.ID, firstNew: m.Partitions(), newBase: m.newBase}
	if topic, exists := s.TopicByID(m.topic); exists {
		next.firstNew = max(next.firstNew, topic.Partitions())
	}
	var highestEpoch int64
	for index := range next.firstNew {
		p := m.Partition(index)
		if p.Dropped || headerBytes+len(next.entries)+entryBytes > meta.MaxValueBytes {
			continue
		}
		bucket, _ := s.Bucket(p.Bucket)
		highestEpoch = max(highestEpoch, bucket.LeaderEpoch)
		next.entries = be.AppendUint32(next.entries, uint32(index))
		next.entries = be.AppendUint64(next.entries, uint64(p.Base+ends[p.Bucket]))
	}
	next.Epoch = m.Epoch + int32(highestEpoch) + epochMargin
	return next.encode()
}

// Above returns the value for an unrelated table that takes this one's name, with a new topic. All its offsets are far above those of
// the present topic, so a consumer that keeps its position is out of range, and does not go on in the middle of other changes.
func (m Map) Above(topic meta.TopicID) []byte {
	return Map{topic: topic, newBase: m.newBase + offsetMargin}.encode()
}

func (m Map) encode() []byte {
	value := append([]byte{formatVersion}, m.topic[:]...)
	value = be.AppendUint64(value, uint64(m.replaced))
	value = be.AppendUint32(value, uint32(m.Epoch))
	value = be.AppendUint32(value, uint32(m.firstNew))
	value = be.AppendUint64(value, uint64(m.newBase))
	return append(value, m.entries...)
}
