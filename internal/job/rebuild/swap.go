package rebuild

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	// A pause that takes longer than firstPause is given up. Each further one may take twice as long, up to longestPause, which is
	// within the time for which clients retry.
	firstPause   = 5 * time.Second
	longestPause = 20 * time.Second
)

// sealedTable is what the buckets of the old table hold in the end.
type sealedTable struct {
	ends    map[bucket]int64
	rows    int64 // of a primary-key table
	rowsIn  map[bucket]int64
	sources []arrowbatch.Source
	writers map[int64]bool

	hasClientWrites bool
}

// topicEnds returns where the buckets end in the changelog topic. With deletesRows, that has a delete for each row after the last change.
func (s *sealedTable) topicEnds(deletesRows bool) map[meta.BucketID]int64 {
	ends := make(map[meta.BucketID]int64, len(s.ends))
	for b, end := range s.ends {
		ends[b.id] = end
		if deletesRows {
			ends[b.id] += s.rowsIn[b]
		}
	}
	return ends
}

// swap pauses the writes to the old table, completes the staged one and exchanges them. If that fails, the writes go on.
func (a *attempt) swap(ctx context.Context) error {
	if err := a.service.checkOldName(a.record); err != nil {
		return err
	}
	if a.record.Refill == nil { // what can be seen without a pause
		if err := a.service.checkSettled(a.old.ID, nil); err != nil {
			return err
		}
	}
	if a.retracts() {
		if err := a.retractBeforePause(ctx); err != nil {
			return err
		}
	}
	if err := a.upload(ctx); err != nil { // so that little is left for the pause
		return err
	}
	if err := a.o.Tables.Access.AwaitLoads(ctx, a.old.ID); err != nil { // so that the pause need not wait for these
		return err
	}
	limit := min(firstPause<<min(a.worker.pauses, 8), longestPause)
	paused, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := a.swapInPause(paused, time.Now())
	if err == nil || ctx.Err() != nil { // the next worker ends a pause that is left
		return err
	}
	a.worker.pauses++
	if paused.Err() != nil {
		err = tableservice.Errorf(tableservice.TimedOut, "the swap took more than %s, and is tried again: %v", limit, err)
	}
	if resumeErr := a.worker.resumeWrites(ctx); resumeErr != nil {
		return resumeErr
	}
	return err
}

func (a *attempt) swapInPause(ctx context.Context, began time.Time) error {
	if _, err := a.setPhase(ctx, tablecatalog.Copying, tablecatalog.Draining); err != nil {
		return err
	}
	if err := a.drain(ctx); err != nil {
		return err
	}
	old, err := a.setPhase(ctx, tablecatalog.Draining, tablecatalog.Sealed)
	if err != nil {
		return err
	}
	sealed, err := a.seal(ctx)
	if err != nil {
		return err
	}
	var swap tablecatalog.Change
	if err := a.loader.finish(ctx, sealed, &swap); err != nil {
		return err
	}
	if a.retracts() {
		if err := a.retract(ctx, sealed.ends, 0); err != nil {
			return err
		}
	}
	if err := a.syncLake(ctx); err != nil { // its one snapshot so far becomes the first that engines see
		return err
	}
	if err := a.upload(ctx); err != nil {
		return err
	}
	a.o.Catalog.HandOverChangelog(&swap, old, a.staged, sealed.topicEnds(a.record.Refill.isOfView() && !a.plan.keepsRecordKeys))
	if err := a.commitSwap(ctx, old, sealed, &swap, began); err != nil {
		return err
	}
	a.log.Info("the rebuild has swapped the tables", "old_table", a.record.oldName(), "paused", time.Since(began))
	return nil
}

// upload keeps the loss of a WAL store from taking the copy of old rows, or the end of the old table, at which its readers go over to the new one.
func (a *attempt) upload(ctx context.Context) error {
	return a.o.Tables.Buckets.EnsureInDataStore(ctx, a.staged.ID, a.old.ID)
}

// setPhase returns the old table in its new phase. It fails if that is no longer the table which the attempt has followed.
func (a *attempt) setPhase(ctx context.Context, from, to tablecatalog.Phase) (*tablecatalog.Table, error) {
	old, err := a.followedTable(from)
	if err != nil {
		return nil, err
	}
	change := a.record.expect()
	change.SetPhase(old, to)
	if err := a.o.Commit(ctx, change); err != nil {
		return nil, err
	}
	return a.followedTable(to)
}

func (a *attempt) followedTable(phase tablecatalog.Phase) (*tablecatalog.Table, error) {
	old, err := a.o.Catalog.ByID(a.old.ID)
	switch {
	case err != nil:
		return nil, err
	case old.Lifecycle.Phase != phase:
		return nil, errOtherOwner
	case !sameOptions(old.Options, a.old.Options), old.Newest().ID != a.old.Newest().ID && a.record.Refill == nil:
		return nil, errSchemaChanged
	}
	return old, nil
}

// drain waits for every node. One that is down has no writes, and its ingestions are checked later.
func (a *attempt) drain(ctx context.Context) error {
	body := flightrpc.OnTableID{Table: uint64(a.old.ID)}
	calls, ctx := errgroup.WithContext(ctx)
	for _, node := range a.o.Tables.Nodes.OtherNodes() {
		calls.Go(func() error {
			if err := a.o.Tables.Nodes.CallNode(ctx, node, flightrpc.ActionDrainWrites, body, nil); err != nil {
				return fmt.Errorf("waiting for the writes of node %d: %w", node.ID, err)
			}
			return nil
		})
	}
	_, err := a.service.DrainWrites(ctx, body)
	return errors.Join(calls.Wait(), err)
}

// DrainWrites returns once this node's writes to a paused table have ended, and its ingestions have saved their progress.
func (s *Service) DrainWrites(ctx context.Context, body flightrpc.OnTableID) (struct{}, error) {
	if err := auth.Authorize(ctx, auth.ClusterAction, auth.Cluster()); err != nil {
		return struct{}{}, err
	}
	if err := s.o.Tables.Writes.DrainWrites(ctx, meta.TableID(body.Table)); err != nil {
		return struct{}{}, err
	}
	for _, filler := range s.fillers {
		filler.SaveProgress(ctx, meta.TableID(body.Table))
	}
	return struct{}{}, nil
}

// seal asks the buckets that the old table had when it was sealed. Later ones never take a row.
func (a *attempt) seal(ctx context.Context) (*sealedTable, error) {
	sealed := &sealedTable{ends: map[bucket]int64{}, rowsIn: map[bucket]int64{}, writers: map[int64]bool{}}
	var mu sync.Mutex
	err := a.service.eachBucket(ctx, a.old.ID, func(ctx context.Context, b bucket) error {
		final, err := a.o.Tables.Buckets.SealAtLeader(ctx, b.id, a.isMoved(b.partition))
		if err != nil {
			return err
		}
		isWritten, err := a.service.hasClientWrites(ctx, a.old, b, final.ClientEnd)
		if err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		sealed.hasClientWrites = sealed.hasClientWrites || isWritten
		sealed.ends[b] = final.End
		sealed.rows += final.Rows
		sealed.rowsIn[b] = final.Rows
		for _, id := range final.Writers {
			sealed.writers[id] = true
		}
		for _, text := range final.Sources {
			source, err := arrowbatch.ParseSource(text)
			if err != nil {
				return err
			}
			sealed.sources = append(sealed.sources, *source)
		}
		return nil
	})
	return sealed, err
}

// commitSwap succeeds only if old has stayed sealed since it was read.
func (a *attempt) commitSwap(ctx context.Context, old *tablecatalog.Table, sealed *sealedTable, swap *tablecatalog.Change, began time.Time) error {
	staged, err := a.o.Catalog.ByID(a.staged.ID)
	if err != nil {
		return err
	}
	copied, err := a.measureCopy(ctx, staged)
	if err != nil {
		return err
	}
	if err := a.checkDifferenceReaders(old); err != nil {
		return err
	}
	nowMs := a.o.Now().UnixMilli()
	replaced := protocol.Predecessor{SwappedMs: nowMs, Renamed: a.record.Shape.Rename}
	former := staged.Lifecycle.FormerNames
	var firstDefaults map[int32]string
	if a.record.Refill == nil {
		replaced.Source = a.record.Source
		firstDefaults = tablecatalog.InheritedDefaults(old, staged, a.record.Shape)
		former = a.o.Catalog.InheritedNames(old, a.record.Shape) // the copy has followed the alterations of old
	}
	if a.retracts() {
		replaced.RetractionSource = a.record.Source
	}
	swap.Set(old, a.record.oldName(), old.Retirement())
	moved := a.o.Catalog.Moved(old, staged, a.keptFields(old), a.record.Shape.Rename)
	swap.Set(staged, old.Name, tablecatalog.Lifecycle{
		Ancestry: a.o.Catalog.Succeed(old, replaced), Moved: moved, StagedMs: staged.Lifecycle.StagedMs, Edit: a.inheritedEdit(old, sealed),
		FormerNames: former, FirstDefaults: firstDefaults,
	})

	done := a.record.edited(func(r *record) {
		r.State = protocol.RebuildDone
		r.Rows = a.loader.progress()
		r.LeftOut = a.leftOut
		r.Copy = copied
		r.PausedMs = time.Since(began).Milliseconds()
		r.ExpiresMs = nowMs + r.KeepOldMs
		r.noteWriters(sealed.writers)
	})
	addKeys(swap, done)
	a.discardEarlierCopies(old, sealed.writers, swap)
	if err := a.addMove(swap, old); err != nil {
		return err
	}
	a.expectStatement(swap)
	return a.o.Commit(ctx, swap)
}

// addKeys adds to a change what another expects of keys, and does to them.
func addKeys(to, other *tablecatalog.Change) {
	to.Command.ExpectKeys = append(to.Command.ExpectKeys, other.Command.ExpectKeys...)
	to.Command.Delete = append(to.Command.Delete, other.Command.Delete...)
	to.Command.Put = append(to.Command.Put, other.Command.Put...)
}

// keptFields leaves out what the rebuild drops or its job excludes, although the new table may have a column of that name.
func (a *attempt) keptFields(old *tablecatalog.Table) arrowcast.Version {
	kept := old.Newest().Keeping(func(f arrowcast.Field) bool { return !slices.Contains(a.record.Shape.Drop, f.Path[0]) })
	if refill := a.record.Refill; refill != nil {
		return a.service.fillers[refill.By].WithoutExcluded(*refill, kept)
	}
	return kept
}
