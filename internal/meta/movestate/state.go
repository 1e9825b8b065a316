// Package movestate keeps the moves of disk topics to object storage in the metadata, and decides their next step.
//
// A move is one record. Each node adds a report on the partitions that it leads. Both are JSON under the keys "moves/…".
package movestate

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"iter"
	"strings"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
)

const (
	movePrefix   = "moves/topics/"
	reportPrefix = "moves/reports/"
)

// Move is the record of a topic that is being moved. [meta.MoveTopic] removes it.
type Move struct {
	Topic meta.TopicID `json:"-"`
	// Version is the version of the stored record, or 0.
	Version uint64 `json:"-"`
	// Fenced stops appends, so that the copy can reach the end of every partition.
	Fenced bool `json:"fenced,omitempty"`
	// Lifted counts the fences that were lifted because a partition did not finish in time.
	Lifted int `json:"lifted,omitempty"`
}

// Key returns the key of a topic's move.
func Key(id meta.TopicID) string { return movePrefix + hex.EncodeToString(id[:]) }

// Decode reads a stored move. One that cannot be read counts as not fenced: nothing is switched on its word.
func Decode(id meta.TopicID, kv meta.KV) Move {
	var m Move
	if json.Unmarshal(kv.Value, &m) != nil {
		m = Move{}
	}
	m.Topic = id
	m.Version = kv.Version
	return m
}

// Get returns the move of a topic.
func Get(view *meta.State, id meta.TopicID) (Move, bool) {
	kv, ok := view.Get(Key(id))
	if !ok {
		return Move{}, false
	}
	return Decode(id, kv), true
}

// Changed yields the topics whose moves have begun, changed or ended since an earlier state, which may be nil.
func Changed(earlier, view *meta.State) iter.Seq[meta.TopicID] {
	return func(yield func(meta.TopicID) bool) {
		for key := range view.ChangedKeys(earlier, movePrefix) {
			if !yield(topicOf(key, movePrefix)) {
				return
			}
		}
	}
}

// Topics yields the topics that are being moved.
func Topics(view *meta.State) iter.Seq[*meta.Topic] {
	return func(yield func(*meta.Topic) bool) {
		for key := range view.List(movePrefix) {
			topic, exists := view.TopicByID(topicOf(key, movePrefix))
			if exists && !yield(topic) {
				return
			}
		}
	}
}

// topicOf returns the zero id, which no topic has, for a key that names none.
func topicOf(key, prefix string) meta.TopicID {
	text, _, _ := strings.Cut(strings.TrimPrefix(key, prefix), "/")
	id, err := hex.DecodeString(text)
	if err != nil || len(id) != len(meta.TopicID{}) {
		return meta.TopicID{}
	}
	return meta.TopicID(id)
}

// Save returns the command that stores the move, unless the record has changed since it was read.
func (m Move) Save() meta.Command {
	return meta.CasKv{Key: Key(m.Topic), Expected: m.Version, Value: jobrecord.Encode(m)}
}

// Report is what one node has copied of a topic.
type Report struct {
	Node int32 `json:"node"`
	// Move is the version of the move under which the report was made, and Table the table that was filled.
	Move       uint64       `json:"move"`
	Table      meta.TableID `json:"table"`
	Partitions []Partition  `json:"partitions"`
	// Problem is why some partition makes no progress.
	Problem string `json:"problem,omitempty"`
}

// Partition is the progress of one partition in one leader epoch.
type Partition struct {
	Index       int32 `json:"p"`
	LeaderEpoch int32 `json:"e"`
	// Copied of Total offsets are in the object store.
	Copied int64 `json:"c"`
	Total  int64 `json:"t"`
	// Ready says that the copy keeps up with the producers or, if the move is fenced, that it is complete.
	Ready bool `json:"r,omitempty"`
}

func reportsOf(id meta.TopicID) string { return reportPrefix + hex.EncodeToString(id[:]) + "/" }

// Save returns the command that stores the report.
func (r Report) Save(id meta.TopicID) meta.PutKv {
	return jobrecord.Put(fmt.Sprint(reportsOf(id), r.Node), r)
}

// Reports returns the reports on a topic. Those that cannot be read are left out, and their nodes replace them.
func Reports(view *meta.State, id meta.TopicID) (reports []Report) {
	for _, kv := range view.List(reportsOf(id)) {
		var r Report
		if json.Unmarshal(kv.Value, &r) == nil {
			reports = append(reports, r)
		}
	}
	return reports
}

// Leftovers returns the commands that remove the moves of deleted topics, and the reports of moves that have ended.
func Leftovers(view *meta.State) (commands []meta.Command) {
	for key := range view.List(movePrefix) {
		if _, exists := view.TopicByID(topicOf(key, movePrefix)); !exists {
			commands = append(commands, meta.DeleteKv{Key: key})
		}
	}
	for key := range view.List(reportPrefix) {
		if _, moving := view.Get(Key(topicOf(key, reportPrefix))); !moving {
			commands = append(commands, meta.DeleteKv{Key: key})
		}
	}
	return commands
}
