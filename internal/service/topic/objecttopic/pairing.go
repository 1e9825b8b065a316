package objecttopic

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/changelogmap"
	"github.com/tidemark-io/tidemark/internal/meta/movestate"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
)

// reconcile gives each object topic its table and each primary-key table its topic, and removes those whose origin is
// gone. Every node does so: the commands are conditional, and ids are never reused, so a stale one is refused or undone.
func (h *Host) reconcile(ctx context.Context, view *meta.State) (failed error) {
	earlier := h.reconciled
	h.reconciled = view
	changed := changedSubjects(earlier, view)
	if buckets := view.ChangedBuckets(earlier); len(buckets)+len(changed.topics)+len(changed.tables) > 0 {
		h.pruneAmong(func(id partitionID, l *hosted) bool {
			return buckets[l.bucket] || changed.topics[id.topic] || changed.tables[l.bucket.Table]
		})
	}
	for _, command := range h.plan(view, changed) {
		call, cancel := context.WithTimeout(ctx, callTimeout)
		results, err := h.o.Meta.Propose(call, command)
		cancel()
		if err != nil {
			return err
		}
		switch results[0].Code {
		case meta.Redundant, meta.TableExists, meta.TableNotExist, meta.BucketConflict,
			meta.TopicExists, meta.TopicNotExist, meta.PartitionCountConflict: // another node was first
		default:
			failed = errors.Join(failed, results[0].Err())
		}
	}
	return failed
}

// subjects are topics and tables whose pairing is to be checked. They need not exist.
type subjects struct {
	topics map[meta.TopicID]bool
	tables map[meta.TableID]bool
}

// changedSubjects returns the topics and tables that have changed since an earlier state, which may be nil, and their counterparts.
func changedSubjects(earlier, view *meta.State) subjects {
	topics, tables := map[meta.TopicID]bool{}, tablecatalog.Changed(earlier, view)
	for id := range view.ChangedTopics(earlier) {
		topics[id] = true
	}
	for id := range movestate.Changed(earlier, view) {
		topics[id] = true
	}
	changed := subjects{topics: maps.Clone(topics), tables: maps.Clone(tables)}
	for _, state := range []*meta.State{cmp.Or(earlier, view), view} {
		for id := range topics {
			if table, exists := view.Table(topicview.TableName(id)); exists {
				changed.tables[table.ID] = true
			}
			if topic, exists := state.TopicByID(id); exists {
				changed.addTable(view, topic.Name)
			}
		}
		for id := range tables {
			if table, exists := state.TableByID(id); exists {
				changed.addTopicOf(view, table)
			}
		}
	}
	return changed
}

func (s subjects) addTable(view *meta.State, name string) {
	if table, exists := view.Table(name); exists {
		s.tables[table.ID] = true
	}
}

func (s subjects) addTopicOf(view *meta.State, table *meta.Table) {
	if id, holdsTopic := topicHeldBy(table); holdsTopic {
		s.topics[id] = true
	} else if topic, exists := view.Topic(table.Name); exists {
		s.topics[topic.ID] = true
	}
}

// topicHeldBy is the inverse of [topicview.TableName].
func topicHeldBy(table *meta.Table) (id meta.TopicID, holdsTopic bool) {
	digits, holdsTopic := strings.CutPrefix(table.Name, topicview.TablePrefix)
	decoded, err := hex.DecodeString(digits)
	if !holdsTopic || err != nil || len(decoded) != len(id) {
		return id, false
	}
	return meta.TopicID(decoded), true
}

// plan returns the commands for some subjects, and for those that had commands in the last pass, which may have failed.
func (h *Host) plan(view *meta.State, s subjects) (commands []meta.Command) {
	if len(s.topics) > 0 { // one of them may have had the name
		maps.Copy(s.tables, h.unnamed)
	}
	maps.Copy(s.topics, h.unsettled.topics)
	maps.Copy(s.tables, h.unsettled.tables)
	h.unsettled = subjects{topics: map[meta.TopicID]bool{}, tables: map[meta.TableID]bool{}}
	for id := range s.topics {
		if command := h.planTopic(view, id); command != nil {
			h.unsettled.topics[id] = true
			commands = append(commands, command)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(s.tables)) {
		if command := h.planTable(view, id); command != nil {
			h.unsettled.tables[id] = true
			commands = append(commands, command)
		}
	}
	return commands
}

// tableOf returns a topic's storage and its table, which may be nil. A topic that is being moved counts as an object topic.
func (h *Host) tableOf(view *meta.State, stored *meta.Topic) (topicconfig.Storage, *meta.Table) {
	if _, moving := movestate.Get(view, stored.ID); moving {
		table, _ := view.Table(topicview.TableName(stored.ID))
		return topicconfig.StorageObject, table
	}
	t := h.o.Catalog.Definition(view, stored)
	return t.Config.Storage, topicview.TableOf(view, t)
}

// planTopic returns nil if a topic needs no command.
func (h *Host) planTopic(view *meta.State, id meta.TopicID) meta.Command {
	t, exists := view.TopicByID(id)
	if !exists {
		return nil
	}
	count := t.Partitions()
	switch storage, table := h.tableOf(view, t); storage {
	case topicconfig.StorageObject:
		h.retention.Do(func() { h.o.Env.Go(h.runRetention) })
		if table == nil {
			return meta.CreateTable{
				Name: topicview.TableName(id), Buckets: uint32(count), Options: []byte("{}"), Schema: arrowbatch.EncodeSchema(recordSchema),
			}
		}
		if table.Buckets < count {
			return meta.AddBuckets{Table: table.ID, Expected: uint32(table.Buckets), Count: uint32(count - table.Buckets)}
		}
	case topicconfig.StorageChangelog:
		if table == nil || table.Name != t.Name {
			return meta.DeleteTopic{ID: id}
		}
		if total := changelogmap.OfTopic(view, t.Name, id).Partitions(); count < total {
			if total == meta.MaxPartitions {
				h.o.Env.Log.Warn("the changelog topic has reached the most partitions of a topic; read the changes of later buckets over Flight", "table", table.Name)
			}
			return meta.CreatePartitions{ID: id, Expected: count, Total: total}
		}
	}
	return nil
}

// planTable returns nil if a table needs no command.
func (h *Host) planTable(view *meta.State, id meta.TableID) meta.Command {
	table, exists := view.TableByID(id)
	if !exists || h.isPaired(view, table) {
		delete(h.unnamed, id)
		return nil
	}
	if _, holdsTopic := topicHeldBy(table); holdsTopic {
		return meta.DropTable{Table: id}
	}
	if table.Kind != meta.PrimaryKeyTable || table.PartitionCount() == 0 || !h.nameIsFree(view, table) {
		return nil
	}
	lifecycle, err := tablecatalog.LifecycleOf(view, table)
	if err != nil || lifecycle.Owner != "" || auth.IsTemporary(table.Name) { // a topic of that name would not have the owner's ACLs
		return nil
	}
	return meta.CreateTopic{
		ID: changelogmap.TopicID(h.o.Meta.ClusterID(), id, lifecycle.Renames), Name: table.Name, Partitions: changelogmap.Map{Table: table}.Partitions(),
		Configs: map[string]string{topicconfig.StorageName: string(topicconfig.StorageChangelog)},
	}
}

// isPaired reports whether a table holds the records of a topic, or the topic of its name shows its changelog.
func (h *Host) isPaired(view *meta.State, table *meta.Table) bool {
	topic, exists := view.Topic(table.Name)
	if id, holdsTopic := topicHeldBy(table); holdsTopic {
		topic, exists = view.TopicByID(id)
	}
	if !exists {
		return false
	}
	_, shown := h.tableOf(view, topic)
	return shown == table
}

// nameIsFree reports whether the table's changelog can have a topic. It has the table's name, and so the table's ACLs.
func (h *Host) nameIsFree(view *meta.State, table *meta.Table) bool {
	other, taken := h.o.Catalog.View(view).ByCollision(table.Name)
	isLeaving := taken && other.Name == table.Name && other.Config.Storage == topicconfig.StorageChangelog // that of the name's last table
	if taken && !isLeaving && !h.unnamed[table.ID] {
		h.unnamed[table.ID] = true
		h.o.Env.Log.Warn("the table has no changelog topic while another topic has its name", "table", table.Name, "topic", other.Name)
	}
	return !taken
}
