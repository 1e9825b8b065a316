package lakehost

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketable"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/lakestate"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Has reports whether a table has a lake, which may be switched off and only hold its older rows.
func (h *Host) Has(t *tablecatalog.Table) bool {
	return t.Options.Lake || lakestate.Exists(h.o.Meta.View(), t.ID)
}

// Purge brings the lake of a table that this node owns up to date, rewrites the files that have deleted rows or dropped columns,
// and deletes at once all files but those of one new snapshot, whatever the table's history. No round runs meanwhile.
func (h *Host) Purge(ctx context.Context, id meta.TableID) (result protocol.Purge, err error) {
	err = h.betweenRounds(ctx, id, func(ctx context.Context, r *round) (err error) {
		result, err = r.purge(ctx)
		return err
	})
	return result, err
}

func (r *round) purge(ctx context.Context) (result protocol.Purge, err error) {
	began := r.host.o.Now()
	if err := r.open(ctx); err != nil || r.lake == nil {
		return result, err
	}
	if err := r.rewriteOutdated(ctx); err != nil {
		return result, adviseRepair(err)
	}
	if err := r.commit(ctx, nil, time.Time{}); err != nil { // the first version, if there is none
		return result, adviseRepair(err)
	}
	result.ExpiredSnapshots = r.lake.Stats().Snapshots
	if r.table.Options.Lake {
		if err := r.copyRows(ctx, began); err != nil || r.incomplete != nil {
			return result, adviseRepair(cmp.Or(err, r.incomplete))
		}
	}
	if r.outdated, err = r.lake.FilesWithDroppedColumns(ctx, r.host.definition(r.table)); err != nil {
		return result, adviseRepair(err)
	}
	failed := r.applyRetention(ctx)
	for changed := true; changed; {
		changed, err = r.compact(ctx, failed, func(meta.BucketID) laketable.Effort { return laketable.Purge })
		if err != nil {
			return result, adviseRepair(err)
		}
	}
	if len(failed) > 0 {
		return result, failed.join(r.table.Table)
	}
	if err := r.restartHistory(ctx); err != nil {
		return result, err
	}
	if err := lakestate.ReleaseCutOff(ctx, r.host.o.Meta, r.table.ID); err != nil {
		return result, err
	}
	result.DeletedFiles, err = r.lake.DeleteUnused(ctx)
	return result, err
}

// DeleteDropped deletes the files of all lakes that were dropped or switched off, without waiting for the node that is in charge.
func (h *Host) DeleteDropped(ctx context.Context) error {
	view := h.o.Meta.View()
	for id := range lakestate.Tables(view) {
		if _, exists := view.TableByID(id); !exists {
			if err := h.retire(ctx, id); err != nil {
				return err
			}
		}
	}
	if err := jobrecord.CatchUp(ctx, h.o.Meta); err != nil { // that node may have retired one first
		return err
	}
	for d, err := range lakestate.DroppedLakes(h.o.Meta.View()) {
		if err == nil {
			err = h.deleteFiles(ctx, d.Prefix)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// EraseLocalFiles empties this node's index of primary keys, which keeps deleted ones. Later rounds fill it again.
func (h *Host) EraseLocalFiles() error {
	h.mu.Lock()
	index := h.index
	var err error
	if index == nil && h.o.IndexDir != "" { // an earlier process may have left it
		err = os.RemoveAll(h.o.IndexDir)
	}
	h.mu.Unlock()
	if index == nil {
		return err
	}
	return index.Clear()
}

// adviseRepair adds the remedy to an error that a missing or damaged file can have caused.
func adviseRepair(err error) error {
	if err == nil || laketable.IsStoreFailure(err) || errors.Is(err, laketable.ErrTemporaryFile) {
		return err
	}
	if ownersError(err) == errMoved || tableservice.KindOf(err) != tableservice.Internal {
		return err
	}
	return fmt.Errorf("%w; if a file is missing or damaged, run 'tidemark table repair'", err)
}

// restartHistory commits the same files with new manifests, which list no removed file, and without earlier snapshots.
func (r *round) restartHistory(ctx context.Context) error {
	survey, err := r.host.examine(ctx, r.table, r.state, laketable.Sizes, nil)
	if err != nil {
		return err
	}
	if !survey.CurrentIsSound() {
		return adviseRepair(errors.New(survey.Findings[0].String()))
	}
	var changes []laketable.Change
	for b := range survey.Offsets() {
		change, err := survey.Keep(ctx, b)
		if err != nil {
			return err
		}
		changes = append(changes, change)
	}
	return r.commitRebuilt(ctx, survey, changes)
}
