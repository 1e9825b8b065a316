package rebuild

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// loader puts the rows into the staged table.
type loader interface {
	// catchUp returns once the staged table is close behind the old one.
	catchUp(ctx context.Context) error
	// finish completes and checks the staged table, and adds what else the swap must change.
	finish(ctx context.Context, sealed *sealedTable, swap *tablecatalog.Change) error
	// progress is safe for concurrent use.
	progress() (done int64)
}

// attempt is one try of a worker, for one version of the old table's columns and options.
type attempt struct {
	worker  *worker
	service *Service
	o       *Options // the service's
	record  *record  // the worker's
	log     *slog.Logger

	number      int64
	old, staged *tablecatalog.Table
	plan        *plan
	loader      loader
	total       atomic.Int64
	waiting     atomic.Pointer[string]
	// copied has the keys of the partitions that are copied, if the swap moves the others.
	copied map[string]bool
	// updates is nil unless a statement updates rows.
	updates *updates
	// difference is nil unless a job needs the rows that a statement changes.
	difference *storedDifference
	// differenceReaders had begun to read the old table when the difference was taken.
	differenceReaders []meta.TableID
	// leftOut is set by the loader's finish.
	leftOut int64
	// copiedMs is when the latest pass of a copy began, in ms since 1970. It has all earlier changes.
	copiedMs int64

	// Used by one goroutine at a time.
	status        status
	statusVersion uint64

	rounder TimeRounder
}

// try returns nil once it has swapped the tables, or stored another version of the record.
func (w *worker) try(ctx context.Context) error {
	a := &attempt{worker: w, service: w.service, o: w.o, record: w.record, log: w.log}
	if err := a.claim(ctx); err != nil {
		return err
	}
	err := a.stopIfDiskIsFull(a.run(ctx))
	if err != nil && ctx.Err() == nil && !errors.Is(err, errSchemaChanged) {
		a.wait(describeFailure(err))
		a.report(ctx)
	}
	return err
}

// describeFailure tells a user why an attempt is repeated. The text of a conflict would name keys of the metadata.
func describeFailure(err error) string {
	if errors.Is(err, meta.ConfigConflict) {
		return "the table was changed at the same time, so the last step is repeated"
	}
	return shorten(tableservice.Message(err))
}

var errOlderRelease = fmt.Errorf("%w: a node of release 0.6.0 has chosen among rows with the same key", errRestart)

// claim gives the attempt a number above all earlier ones.
func (a *attempt) claim(ctx context.Context) (err error) {
	a.statusVersion, err = jobrecord.Read(a.o.Meta.View(), a.record.statusKey(), &a.status)
	if err != nil {
		return err
	}
	if a.statusVersion == 0 { // the rebuild has ended
		return errOtherOwner
	}
	if a.status.HasLostRows {
		return errLostRows
	}
	if a.status.Attempt > 0 && !a.status.KeepsInOrder && a.record.Shape.Keep != "" && a.record.Refill == nil {
		return errOlderRelease
	}
	a.status.KeepsInOrder = true
	a.status.Attempt++
	a.number = a.status.Attempt
	a.total.Store(a.status.Total)
	a.statusVersion, err = jobrecord.Swap(ctx, a.o.Meta, a.record.statusKey(), a.statusVersion, a.status, errOtherOwner)
	return err
}

func (a *attempt) run(ctx context.Context) (err error) {
	if err := a.service.loadCondition(ctx, a.record); err != nil {
		return err
	}
	isCurrent, err := a.follow(ctx)
	if err != nil || !isCurrent {
		return err
	}
	if a.copied, err = a.findCopied(ctx); err != nil {
		return err
	}
	if err := a.checkSpace(ctx); err != nil {
		return err
	}
	if a.updates, err = a.sortUpdates(ctx); err != nil {
		return err
	}
	defer a.updates.close()
	if a.difference, err = a.saveDifference(ctx); err != nil {
		return err
	}
	if a.record.Refill != nil {
		a.loader = newRefiller(a)
	} else {
		c, err := newCopier(a)
		if err != nil {
			return err
		}
		a.loader = c
	}
	var reporting sync.WaitGroup
	defer reporting.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	reporting.Go(func() {
		for a.worker.job.Wait(ctx, saveInterval/2, nil) {
			a.report(context.WithoutCancel(ctx)) // an abandoned one would leave its version unknown
		}
	})

	if err := a.loader.catchUp(ctx); err != nil {
		return err
	}
	if err := a.fillLake(ctx); err != nil {
		return err
	}
	err = a.swap(ctx)
	if errors.Is(err, errCount) && a.plan.mayMerge() && a.plan.keepRule == nil {
		if found := a.service.findMerges(ctx, a.old, a.plan); found != nil {
			return found
		}
	}
	return err
}

// fillLake brings the staged table's lake so close that the pause has little to add to it.
func (a *attempt) fillLake(ctx context.Context) error {
	if !a.staged.Options.Lake {
		return nil
	}
	for range maxPasses {
		began := time.Now()
		a.wait("the new table's lake is being written")
		if err := a.syncLake(ctx); err != nil {
			return err
		}
		a.wait("")
		took := time.Since(began)
		if err := a.loader.catchUp(ctx); err != nil || took < shortPass {
			return err
		}
	}
	return nil
}

func (a *attempt) syncLake(ctx context.Context) error {
	if !a.staged.Options.Lake {
		return nil
	}
	_, err := a.o.Tables.Lakes.SyncTable(ctx, flightrpc.OnLake{Name: a.staged.Name})
	return err
}

// wait sets what the rebuild is said to wait for. Empty is nothing.
func (a *attempt) wait(reason string) { a.waiting.Store(&reason) }

// report stores the status if it has changed. The failure of an earlier attempt stays until this one makes progress.
func (a *attempt) report(ctx context.Context) {
	next := a.status
	if a.loader != nil {
		next.Done = a.loader.progress()
		next.Total = max(a.total.Load(), next.Done)
	}
	if next.Done > a.status.Done {
		a.worker.job.Progress(next.Done, false)
		a.worker.job.Report(supervisor.Whole, nil)
	}
	if reason := a.waiting.Load(); reason != nil {
		next.Waiting = *reason
	} else if next.Done > a.status.Done {
		next.Waiting = ""
	}
	if next == a.status {
		return
	}
	version, err := jobrecord.Swap(ctx, a.o.Meta, a.record.statusKey(), a.statusVersion, next, errOtherOwner)
	if err != nil {
		a.log.Debug("the status of the rebuild was not saved", "error", err)
		return
	}
	a.status = next
	a.statusVersion = version
}
