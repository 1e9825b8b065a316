package objecttopic

import (
	"context"
	"errors"
	"strings"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/placement/movestate"
	"github.com/tidemark-io/tidemark/internal/table/changelogmap"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/topic/topicview"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/topicconfig"
)

// reconcile gives each object topic its table and each primary-key table its topic, and removes those whose origin is
// gone. Every node does so: the commands are conditional, and ids are never reused, so a stale one is refused or undone.
func (h *Host) reconcile(ctx context.Context, view *meta.State) (failed error) {
	h.prune()
	for _, command := range h.plan(view) {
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

func (h *Host) plan(view *meta.State) (commands []meta.Command) {
	paired := map[meta.TableID]bool{}
	for stored := range view.Topics() {
		t := h.o.Catalog.Definition(view, stored)
		table, count := topicview.TableOf(view, t), int32(len(t.Partitions))
		storage := t.Config.Storage
		if _, moving := movestate.Get(view, t.ID); moving {
			storage = topicconfig.StorageObject
			table, _ = view.Table(topicview.TableName(t.ID))
		}
		if table != nil {
			paired[table.ID] = true
		}
		switch storage {
		case topicconfig.StorageObject:
			h.retention.Do(func() { h.o.Env.Go(h.runRetention) })
			if table == nil {
				commands = append(commands, meta.CreateTable{
					Name: topicview.TableName(t.ID), Buckets: uint32(count), Options: []byte("{}"), Schema: arrowbatch.EncodeSchema(recordSchema),
				})
			} else if table.Buckets < count {
				commands = append(commands, meta.AddBuckets{Table: table.ID, Expected: uint32(table.Buckets), Count: uint32(count - table.Buckets)})
			}
		case topicconfig.StorageChangelog:
			if table == nil || table.Name != t.Name {
				commands = append(commands, meta.DeleteTopic{ID: t.ID})
			} else if total := changelogmap.OfTopic(view, t.Name, t.ID).Partitions(); count < total {
				commands = append(commands, meta.CreatePartitions{ID: t.ID, Expected: count, Total: total})
				if total == meta.MaxPartitions {
					h.o.Env.Log.Warn("the changelog topic has reached the most partitions of a topic; read the changes of later buckets over Flight", "table", table.Name)
				}
			}
		}
	}
	for table := range view.Tables() {
		switch {
		case paired[table.ID]:
		case strings.HasPrefix(table.Name, topicview.TablePrefix) && len(table.Name) == len(topicview.TableName(meta.TopicID{})):
			commands = append(commands, meta.DropTable{Table: table.ID})
		case table.Kind == meta.PrimaryKeyTable && table.PartitionCount() > 0 && h.nameIsFree(view, table):
			lifecycle, err := tablecatalog.LifecycleOf(view, table)
			if err != nil || lifecycle.Owner != "" { // a topic of that name would not have the owner's ACLs
				continue
			}
			commands = append(commands, meta.CreateTopic{
				ID: changelogmap.TopicID(h.o.Meta.ClusterID(), table.ID, lifecycle.Renames), Name: table.Name, Partitions: changelogmap.Map{Table: table}.Partitions(),
				Configs: map[string]string{topicconfig.StorageName: string(topicconfig.StorageChangelog)},
			})
		}
	}
	return commands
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
