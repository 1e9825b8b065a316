// Package rewindstate keeps the rewinds of partitions in the metadata.
//
// A rewind takes two steps. Whoever knows that a log may have lost records marks the partition's next leader epoch, before any node leads
// in it. The first leader that sees the mark replaces it with the offset at which that epoch began in its log.
package rewindstate

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"iter"
	"strings"

	"github.com/tidemark-io/tidemark/internal/engine/partition/rewind"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/changelogmap"
)

// A key continues with TOPIC/PARTITION/EPOCH. The epoch has ten digits, so that the keys are in its order.
const (
	markPrefix   = "rewinds/marked/"
	rewindPrefix = "rewinds/recorded/"
)

// Mark says that a partition may lack records that were read before a leader epoch.
type Mark struct {
	Topic     meta.TopicID `json:"topic"`
	Partition int32        `json:"partition"`
	Epoch     int32        `json:"epoch"`
}

func partitionPrefix(prefix string, topic meta.TopicID, partition int32) string {
	return fmt.Sprintf("%s%s/%d/", prefix, topic, partition)
}

func (m Mark) key(prefix string) string {
	return fmt.Sprintf("%s%010d", partitionPrefix(prefix, m.Topic, m.Partition), m.Epoch)
}

// Put returns the command that stores the mark.
func (m Mark) Put() meta.Command {
	value, _ := json.Marshal(m) // plain data
	return meta.PutKv{Key: m.key(markPrefix), Value: value}
}

// Drop returns the command that removes the mark without a rewind.
func (m Mark) Drop() meta.Command { return meta.DeleteKv{Key: m.key(markPrefix)} }

// Record returns the commands that replace the mark with a rewind. Of several leaders that do so, the first wins.
func (m Mark) Record(nowMs, start, end int64) []meta.Command {
	value, _ := json.Marshal(rewind.Rewind{Epoch: m.Epoch, AtMs: nowMs, Start: start, End: end}) // plain data
	return []meta.Command{meta.PutKvIfAbsent{Key: m.key(rewindPrefix), Value: value}, m.Drop()}
}

// Marks yields the marks of all partitions.
func Marks(view *meta.State) iter.Seq[Mark] { return decoded[Mark](view, markPrefix) }

// Of returns the history of a partition.
func Of(view *meta.State, topic *meta.Topic, partition int32) (h rewind.History) {
	for r := range decoded[rewind.Rewind](view, partitionPrefix(rewindPrefix, topic.ID, partition)) {
		h.Rewinds = append(h.Rewinds, r)
	}
	if _, isObjectTopic := view.ObjectTopicTable(topic.ID); isObjectTopic || len(topic.Assignment(partition).Replicas) > 0 {
		h.NextEpoch = LeaderEpoch(view, topic, partition) + 1
	}
	for m := range decoded[Mark](view, partitionPrefix(markPrefix, topic.ID, partition)) {
		// The mark of an election that was refused waits for an epoch that has not begun.
		h.IsPending = h.IsPending || m.Epoch <= topic.LeaderEpoch(partition)
	}
	return h
}

// LeaderEpoch returns that of a partition on disk, or that of its bucket for an object topic.
func LeaderEpoch(view *meta.State, topic *meta.Topic, partition int32) int32 {
	table, isObjectTopic := view.ObjectTopicTable(topic.ID)
	if !isObjectTopic {
		return topic.LeaderEpoch(partition)
	}
	bucket, _ := view.Bucket(changelogmap.Map{Table: table}.Partition(partition).Bucket)
	return int32(max(bucket.LeaderEpoch, 0))
}

// DropDeleted returns the commands that remove the rewinds of topics that no longer exist.
func DropDeleted(view *meta.State) (commands []meta.Command) {
	for key := range view.List(rewindPrefix) {
		text, _, _ := strings.Cut(strings.TrimPrefix(key, rewindPrefix), "/")
		id, err := base64.RawURLEncoding.DecodeString(text)
		if err != nil || len(id) != len(meta.TopicID{}) {
			continue
		}
		if _, exists := view.TopicByID(meta.TopicID(id)); !exists {
			commands = append(commands, meta.DeleteKv{Key: key})
		}
	}
	return commands
}

// decoded yields the values under a prefix. Only this package writes them, and the metadata has checksums.
func decoded[T any](view *meta.State, prefix string) iter.Seq[T] {
	return func(yield func(T) bool) {
		for _, pair := range view.List(prefix) {
			var value T
			if json.Unmarshal(pair.Value, &value) == nil && !yield(value) {
				return
			}
		}
	}
}
