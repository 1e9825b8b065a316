package meta

import (
	"encoding/hex"
	"math"
	"slices"
	"strings"
)

const (
	topicTablePrefix = "kafka."
	storageSetting   = "tidemark.storage"
)

// TopicTableName is the name of the table whose buckets hold the partitions of a topic on object storage.
func TopicTableName(id TopicID) string { return topicTablePrefix + hex.EncodeToString(id[:]) }

// ObjectTopicTable returns the table that holds a topic's records. There is none while the topic is on disk.
func (s *State) ObjectTopicTable(id TopicID) (*Table, bool) {
	topic, ok := s.TopicByID(id)
	if !ok {
		return nil, false
	}
	if storage, _ := topic.Config(storageSetting); storage != "object" {
		return nil, false
	}
	return s.Table(TopicTableName(id))
}

// holdsTopic reports whether a table has the records of an object topic.
func (s *State) holdsTopic(table *Table) bool {
	id, err := hex.DecodeString(strings.TrimPrefix(table.Name, topicTablePrefix))
	if err != nil || len(id) != len(TopicID{}) {
		return false
	}
	held, ok := s.ObjectTopicTable(TopicID(id))
	return ok && held.ID == table.ID
}

// MoveTopic makes a disk topic an object topic, once its table has all its records. In one step it replaces the settings, removes
// the replicas and Key, and gives each bucket a leader epoch above the partition's. The streams forget their earlier epochs, so
// that every epoch which a client may know ends where the move did. It needs [LevelRelease040].
//
// Result: nothing; rejected as [TopicNotExist], [TableNotExist], [InvalidArgument], or as [ConfigConflict] if the settings, the
// key, the partitions or their leader epochs are not the expected ones.
type MoveTopic struct {
	ID    TopicID
	Table TableID
	// LeaderEpochs are those in which the partitions were copied to their ends.
	LeaderEpochs []int32
	// Key is the record of the move, which keeps the leaders from appending while it is at KeyVersion.
	Key           string
	KeyVersion    uint64
	ConfigVersion uint64
	Configs       map[string]string
}

// Type returns 54.
func (MoveTopic) Type() uint8 { return numMoveTopic }

func (c MoveTopic) encode(w *writer) {
	w.raw(c.ID[:])
	w.u64(uint64(c.Table))
	w.count(len(c.LeaderEpochs))
	for _, epoch := range c.LeaderEpochs {
		w.i32(epoch)
	}
	w.str(c.Key)
	w.u64(c.KeyVersion)
	w.u64(c.ConfigVersion)
	encodeConfigs(w, sortedConfigs(c.Configs))
}

func decodeMoveTopic(r *reader) Command {
	c := MoveTopic{ID: r.id(), Table: TableID(r.u64())}
	for range r.count(4) {
		c.LeaderEpochs = append(c.LeaderEpochs, r.i32())
	}
	c.Key = r.str()
	c.KeyVersion = r.u64()
	c.ConfigVersion = r.u64()
	c.Configs = decodeConfigs(r)
	return c
}

func (c MoveTopic) apply(t *transition) Result {
	if r := checkConfigs(c.Configs); r.Code != OK {
		return r
	}
	topic, r := t.topic(c.ID)
	if topic == nil {
		return r
	}
	table, r := t.findTable(c.Table)
	if table == nil {
		return r
	}
	record, found := treeGet(t.next.kv, c.Key)
	switch {
	case table.Name != TopicTableName(c.ID) || table.Partitioned || c.Configs[storageSetting] != "object":
		return reject(InvalidArgument, "table %d and the settings do not make %q an object topic", c.Table, topic.Name)
	case !found || record.Version != c.KeyVersion || topic.ConfigVersion != c.ConfigVersion:
		return reject(ConfigConflict, "the move or the settings of topic %q have changed", topic.Name)
	case table.Buckets != topic.Partitions() || !slices.Equal(topic.leaderEpochs, c.LeaderEpochs):
		return reject(ConfigConflict, "the partitions of topic %q or their leaders have changed", topic.Name)
	}
	firstEpochs := make([]int64, table.Buckets)
	for p := range table.Partitions() {
		for i, b := range p.Buckets() {
			firstEpochs[i] = max(b.LeaderEpoch, int64(topic.leaderEpochs[i])) + 1
		}
	}
	if slices.Max(firstEpochs) >= math.MaxInt32 {
		return reject(InvalidArgument, "no leader epoch is left for topic %q", topic.Name)
	}
	t.raiseBucketEpochs(table, func(bucket int32) int64 { return firstEpochs[bucket] })
	t.forgetStreamEpochs(table)

	moved := *topic
	moved.ConfigVersion++
	moved.configs = sortedConfigs(c.Configs)
	moved.assignments = tree[int32, *Assignment]{}
	t.putTopic(&moved)
	t.next.kv = treeRemove(t.next.kv, c.Key)
	t.keyRemoved(c.Key)
	return Result{}
}

// raiseBucketEpochs raises the leader epochs that are below their floor. The leaders stay, and open their streams again.
func (t *transition) raiseBucketEpochs(table *Table, floor func(bucket int32) int64) {
	changed := *table
	for p := range table.Partitions() {
		raised := *p
		for i, b := range p.Buckets() {
			b.LeaderEpoch = max(b.LeaderEpoch, floor(i))
			raised.buckets = treeSet(raised.buckets, i, b)
		}
		changed.partitions = treeSet(changed.partitions, p.ID, &raised)
	}
	t.putTable(&changed)
}

func (t *transition) forgetStreamEpochs(table *Table) {
	for p := range table.Partitions() {
		for _, b := range p.Buckets() {
			if row, ok := treeGet(t.next.streams, b.Stream); ok {
				changed := *row
				changed.Epochs = nil
				t.putStream(&changed)
			}
		}
	}
}
