package tablethost

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/objstore"
)

// droppedWait is how long [Host.Erase] waits for the holder of the metadata lease to delete dropped buckets.
const droppedWait = time.Minute

// Erase deletes what this node's WAL, shared objects and local files hold of a table's deleted rows, those of all dropped tables and
// partitions included, and the objects that [Host.Purge] has replaced. It returns sentences about what it had to leave.
func (h *Host) Erase(ctx context.Context, table meta.TableID) (left []string, err error) {
	engine, err := h.o.Streams.Engine(ctx)
	if err != nil {
		return nil, err
	}
	if !h.awaitDestroyed(ctx) {
		left = append(left, "the buckets of a dropped table or partition have not been deleted yet; purge again later")
	}
	keys, err := engine.Erase(ctx)
	if err != nil {
		return nil, err
	}
	if len(keys) > 0 {
		left = append(left, fmt.Sprintf("objects that are damaged, or that a crash or recovery has set aside, may hold rows of any table: %d, the first is %s", len(keys), keys[0]))
	}
	if err := cmp.Or(h.readers.closeStaleReaders(ctx, table), h.local.eraseLocalFiles()); err != nil {
		return nil, err
	}
	if h.o.RenewCatalog != nil && (h.o.Standalone || h.o.Meta.Leads()) {
		err = h.o.RenewCatalog(ctx)
	}
	return left, err
}

// EraseGarbage deletes the objects of the dropped tables, and all others that nothing refers to, without their grace period.
func (h *Host) EraseGarbage(ctx context.Context) error {
	engine, err := h.o.Streams.Engine(ctx)
	if err != nil {
		return err
	}
	if !h.awaitDestroyed(ctx) {
		return fmt.Errorf("%w: the buckets of a dropped table have not been deleted yet", ErrUnavailable)
	}
	_, err = engine.Erase(ctx)
	return err
}

// awaitDestroyed reports whether the buckets that have been dropped are gone, after waiting for that.
func (h *Host) awaitDestroyed(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, droppedWait)
	defer cancel()
	awaited := map[meta.BucketID]bool{}
	for d := range h.o.Meta.View().Dropped() {
		awaited[d.BucketID] = true
	}
	for {
		changed := h.o.Meta.Changes()
		pending := false
		for d := range h.o.Meta.View().Dropped() {
			pending = pending || awaited[d.BucketID]
		}
		if !pending {
			return true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

// RemoveEmptyPartitions drops the partitions of a table whose rows have all been deleted, since a partition's key has values of
// those rows. [Host.Purge] has closed their buckets. It returns sentences about those that it had to leave.
func (h *Host) RemoveEmptyPartitions(ctx context.Context, id meta.TableID) (removed int, left []string, err error) {
	view := h.o.Meta.View()
	table, exists := view.TableByID(id)
	if !exists || !table.Partitioned || !view.OpensOnDemand(id) {
		return 0, nil, nil
	}
	var commands []meta.Command
	for p := range table.Partitions() {
		if appended := h.stored.emptiedRows(view, table, p); appended > 0 {
			commands = append(commands, meta.DropEmptyPartition{Table: id, Partition: p.ID, Appended: appended})
		}
	}
	if err := h.stored.noteClientWrites(ctx, view, table, commands); err != nil {
		return 0, nil, err
	}
	for some := range slices.Chunk(commands, removalsPerCall) {
		results, err := h.o.Meta.Propose(ctx, some...)
		if err != nil {
			return removed, left, err
		}
		for i, result := range results {
			p, _ := table.Partition(some[i].(meta.DropEmptyPartition).Partition)
			switch err := result.Err(); {
			case err == nil:
				removed++
			case errors.Is(err, meta.StreamNotClosed):
				left = append(left, fmt.Sprintf("partition %s is in use, so its key stays though it has no rows; purge again later", p.Key))
			}
		}
	}
	return removed, left, nil
}

func formatTime(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339) }

// CheckStore returns why the object store cannot be written and deleted from now, or nil.
func (h *Host) CheckStore(ctx context.Context) error {
	store, err := h.o.Streams.Bucket(ctx)
	if err != nil {
		return err
	}
	key := objstore.ProbePrefix + rand.Text() + "-purge"
	if err := store.Put(ctx, key, nil); err != nil {
		return err
	}
	return store.Delete(ctx, key)
}

// EraseUncommitted deletes the objects that were being written in an earlier state of the metadata, and that are in the store but still
// not committed. A crash leaves such objects, and so does a table that is dropped during its upload. A writer that is only slow finds
// its commit refused, and writes them again.
func (h *Host) EraseUncommitted(ctx context.Context, earlier *meta.State) error {
	engine, err := h.o.Streams.Engine(ctx)
	if err != nil {
		return err
	}
	var ids []catalog.ObjectID
	for id := range earlier.Prepared() {
		if !h.o.Meta.View().IsPrepared(id) {
			continue
		}
		stored, err := engine.HasObject(ctx, id)
		if err != nil {
			return err
		}
		if stored && h.o.Meta.View().IsPrepared(id) {
			ids = append(ids, id)
		}
	}
	if len(ids) == 0 {
		return nil
	}
	_, err = h.o.Meta.Do(ctx, meta.ReleasePrepared{Objects: ids})
	if err != nil {
		return err
	}
	_, err = engine.Erase(ctx) // Host.Erase has reported what this leaves
	return err
}
