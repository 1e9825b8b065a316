package rebuild

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

const (
	// concurrentBuckets is how many old buckets are read at once, and concurrentCalls how many are asked for their ends.
	concurrentBuckets = 8
	concurrentCalls   = 32
	// A pause begins after a pass that took less than shortPass, or after maxPasses if writers keep them long.
	shortPass = time.Second
	maxPasses = 5
)

var errSchemaChanged = tableservice.Errorf(tableservice.Aborted, "the table's columns have changed")

// copier fills the staged table from the old table's rows, in passes. Each reads the buckets up to where they ended when it began.
type copier struct {
	attempt *attempt
	buckets map[meta.BucketID]*bucketCopy
	// rows is the sum of the positions' rows, and of those of unfinished scans.
	rows atomic.Int64
	// leftOut is the sum of the positions' rows that do not match the condition.
	leftOut atomic.Int64
	// chunkBytes is how much of one primary-key bucket is written at once in the current pass.
	chunkBytes int64
	// touched is set in a pass over a primary-key table whose duplicates are left out.
	touched *touchedKeys
	// hasAdded is set once the staged table has the rows that a statement adds.
	hasAdded bool

	observation *observation
}

func newCopier(a *attempt) (*copier, error) {
	c := &copier{attempt: a, buckets: map[meta.BucketID]*bucketCopy{}, observation: newObservation(a)}
	view := a.o.Meta.View()
	for key := range view.List(fmt.Sprintf("%s%d/", positionsOf(a.old.ID), a.staged.ID)) { // also those of partitions that are gone
		var at position
		if _, err := jobrecord.Read(view, key, &at); err != nil {
			return nil, err
		}
		c.rows.Add(at.Rows)
		c.leftOut.Add(at.LeftOut)
	}
	return c, nil
}

func (c *copier) progress() (done int64) { return c.rows.Load() }

func (c *copier) catchUp(ctx context.Context) error {
	a := c.attempt
	total, err := a.service.countRows(ctx, a.old)
	if err != nil {
		return err
	}
	a.total.Store(total)
	for range maxPasses {
		began := time.Now()
		a.copiedMs = a.o.Now().UnixMilli()
		ends, err := a.endsOfPass(ctx)
		if err == nil {
			err = c.pass(ctx, ends, true)
		}
		if err == nil {
			err = c.copyAdded(ctx)
		}
		if err != nil || time.Since(began) < shortPass {
			return err
		}
	}
	return nil
}

// checkSchema fails if the old table may have had rows of a newer schema before the call.
func (c *copier) checkSchema(ctx context.Context) error {
	a := c.attempt
	if err := a.o.CatchUp(ctx); err != nil {
		return err
	}
	now, err := a.o.Catalog.ByID(a.old.ID)
	if err == nil && now.Newest().ID != a.old.Newest().ID {
		return errSchemaChanged
	}
	return err
}

// pass copies each bucket up to an end. Unless saves is set, it stores only the positions that it must.
func (c *copier) pass(ctx context.Context, ends map[bucket]int64, saves bool) error {
	if err := c.checkSchema(ctx); err != nil {
		return err
	}
	var behind []*bucketCopy
	for b, end := range ends {
		if c.attempt.isMoved(b.partition) {
			continue
		}
		copying, err := c.bucketCopy(b)
		if err != nil {
			return err
		}
		if copying.at.Next > end && !saves {
			return fmt.Errorf("%w: %s has lost rows that were copied", errRestart, b)
		}
		if copying.isBehind(end) {
			behind = append(behind, copying)
		}
	}
	if err := c.observation.advance(ctx, ends); err != nil {
		return err
	}
	switch {
	case !c.attempt.old.Keyed():
		return c.copyLogs(ctx, behind, ends, saves)
	case c.attempt.plan.keepRule != nil:
		return c.passOverKeys(ctx, behind, ends, saves)
	}
	return c.copyBuckets(ctx, behind, ends, saves)
}

// copyBuckets runs the copies of the primary-key buckets that are behind their ends.
func (c *copier) copyBuckets(ctx context.Context, behind []*bucketCopy, ends map[bucket]int64, saves bool) error {
	const shares = 8 // one chunk is read while another is held as read, joined and routed; the other half sorts keys
	laneBytes := c.attempt.service.slotBytes() / int64(max(min(len(behind), concurrentBuckets), 1))
	c.chunkBytes = laneBytes / shares
	// All buckets keep a bit for each change that they have searched, in half of the memory.
	searchLimit := max(8*c.attempt.service.slotBytes()/2/int64(max(len(behind), 1)), minSearchedChanges)

	uncopied := slices.DeleteFunc(slices.Clone(behind), func(b *bucketCopy) bool { return b.at.Copied })
	scanErr := c.eachCopy(ctx, uncopied, func(ctx context.Context, b *bucketCopy) error { return b.scanCurrentRows(ctx, searchLimit) })
	if scanErr != nil && !errors.Is(scanErr, errSchemaChanged) {
		return scanErr
	}
	if err := c.copyDeferredRows(ctx, uncopied); err != nil {
		return err
	}
	begun := slices.DeleteFunc(slices.Clone(behind), func(b *bucketCopy) bool { return !b.at.Copied && b.scanned == nil })
	err := c.eachCopy(ctx, begun, func(ctx context.Context, b *bucketCopy) error {
		if !b.at.Copied {
			if err := b.completeCurrentRows(ctx); err != nil || !saves || c.touched != nil {
				return err
			}
		} else if b.isSaved {
			return nil
		}
		return b.save(ctx) // also so that an earlier owner cannot move the position past changes that this one undoes for a moment
	})
	if err := cmp.Or(err, scanErr); err != nil {
		return err
	}
	return c.copyChanges(ctx, begun, ends, saves)
}

// eachCopy works on several primary-key buckets at once, and passes over those that are removed meanwhile. A new schema ends it,
// but not the work that has begun, which could otherwise begin again for ever.
func (c *copier) eachCopy(ctx context.Context, copies []*bucketCopy, work func(context.Context, *bucketCopy) error) error {
	var schemaChanged atomic.Bool
	lanes, ctx := errgroup.WithContext(ctx)
	lanes.SetLimit(concurrentBuckets)
	for _, copying := range copies {
		lanes.Go(func() error {
			if schemaChanged.Load() || ctx.Err() != nil {
				return ctx.Err()
			}
			err := supervisor.Guard(c.attempt.log, func() error {
				return copying.withTransforms(func() error { return work(ctx, copying) })
			})
			if errors.Is(err, errSchemaChanged) {
				schemaChanged.Store(true)
			} else if err != nil && !c.attempt.service.isGone(ctx, copying.bucket, err) {
				return fmt.Errorf("%s: %w", copying.bucket, err)
			}
			return nil
		})
	}
	err := lanes.Wait()
	if err == nil && schemaChanged.Load() {
		return errSchemaChanged
	}
	return err
}

func (c *copier) bucketCopy(b bucket) (*bucketCopy, error) {
	if known := c.buckets[b.id]; known != nil {
		return known, nil
	}
	a := c.attempt
	copying := &bucketCopy{copier: c, bucket: b, key: positionKey(a.old.ID, a.staged.ID, b.stream), numbered: a.number << attemptShift}
	var err error
	copying.version, err = jobrecord.Read(a.o.Meta.View(), copying.key, &copying.at)
	c.buckets[b.id] = copying
	return copying, err
}

// errCount is followed by a search for rows that have merged.
var errCount = fmt.Errorf("%w: the new table does not have the rows of the old one", errRestart)

// finish copies the last rows, and checks that the staged table has as many as it should.
func (c *copier) finish(ctx context.Context, sealed *sealedTable, swap *tablecatalog.Change) error {
	a := c.attempt
	if err := a.service.checkSettled(a.old.ID, sealed.sources); err != nil {
		return err
	}
	if err := c.pass(ctx, sealed.ends, false); err != nil {
		return err
	}
	if err := c.checkAllRemoved(); err != nil {
		return err
	}
	got, err := a.stagedRows(ctx)
	if err != nil {
		return err
	}
	// A log may have more, if retention removed rows after they were copied and before their position was saved.
	had := c.rows.Load()
	if a.old.Keyed() {
		had = sealed.rows
	}
	if changes := a.record.Changes; changes != nil {
		had += changes.AddedRows
	}
	want := had - c.leftOut.Load()
	least := want
	if a.plan.keepRule != nil { // the number of different keys is not known
		least = min(want, 1)
	}
	if got < least || (got > want && a.old.Keyed()) {
		return fmt.Errorf("%w: %d instead of %d", errCount, got, want)
	}
	a.leftOut = max(had-got, 0)
	return c.observation.finish(swap)
}

// ends returns where the buckets of the old table end.
func (a *attempt) ends(ctx context.Context) (map[bucket]int64, error) { return a.endsOf(ctx, a.old.ID) }

func (a *attempt) endsOf(ctx context.Context, id meta.TableID) (map[bucket]int64, error) {
	return a.offsetsOf(ctx, id, a.o.Tables.Buckets.HighWatermark)
}

// endsOfPass ends the buckets at one time, so that the next pass has no older row than this one.
func (a *attempt) endsOfPass(ctx context.Context) (map[bucket]int64, error) {
	if a.old.Buckets == 1 && !a.old.Partitioned {
		return a.ends(ctx)
	}
	return a.offsetsAt(ctx, a.copiedMs)
}

// offsetsAt is [attempt.offsetAt] for each bucket of the old table.
func (a *attempt) offsetsAt(ctx context.Context, ms int64) (map[bucket]int64, error) {
	if err := a.o.CatchUp(ctx); err != nil { // which finds every partition with an older row
		return nil, err
	}
	return a.offsetsOf(ctx, a.old.ID, func(ctx context.Context, id meta.BucketID) (int64, error) {
		if p, isKnown := a.old.Partition(id.Partition); isKnown && a.isMoved(p.Key) { // the search would read its batches
			return a.o.Tables.Buckets.HighWatermark(ctx, id)
		}
		return a.offsetAt(ctx, id, ms)
	})
}

// offsetAt returns the first offset of a bucket that is not older than a time in ms since 1970, or its end.
func (a *attempt) offsetAt(ctx context.Context, id meta.BucketID, ms int64) (int64, error) {
	offset, err := a.o.Tables.Buckets.OffsetForTimestamp(ctx, tableservice.WireBucket(id), ms)
	// The leader's clock may not have reached that time. The search may also meet a damaged change, which current rows do not need.
	if kind := tableservice.KindOf(err); kind == tableservice.Invalid || kind == tableservice.DataLoss {
		return a.o.Tables.Buckets.HighWatermark(ctx, id)
	}
	return offset, err
}

// offsetsOf finds an offset for each bucket of a table.
func (a *attempt) offsetsOf(ctx context.Context, id meta.TableID, find func(context.Context, meta.BucketID) (int64, error)) (map[bucket]int64, error) {
	ends := map[bucket]int64{}
	var mu sync.Mutex
	err := a.service.eachBucket(ctx, id, func(ctx context.Context, b bucket) error {
		end, err := find(ctx, b.id)
		if err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		ends[b] = end
		return nil
	})
	return ends, err
}

// eachBucket calls f for the buckets that a table has now, and passes over those that are removed meanwhile.
func (s *Service) eachBucket(ctx context.Context, id meta.TableID, f func(context.Context, bucket) error) error {
	t, err := s.o.Catalog.ByID(id)
	if err != nil {
		return err
	}
	calls, ctx := errgroup.WithContext(ctx)
	calls.SetLimit(concurrentCalls)
	for b := range bucketsOf(t) {
		calls.Go(func() error {
			if err := f(ctx, b); err != nil && !s.isGone(ctx, b, err) {
				return fmt.Errorf("%s: %w", b, err)
			}
			return nil
		})
	}
	return calls.Wait()
}

// stagedRows counts the current rows of the staged table or, in a log, all that it has ever had.
func (a *attempt) stagedRows(ctx context.Context) (rows int64, err error) {
	if a.staged.Keyed() {
		return a.service.countRows(ctx, a.staged)
	}
	if err := a.o.CatchUp(ctx); err != nil { // the end of a closed bucket is in the metadata
		return 0, err
	}
	ends, err := a.endsOf(ctx, a.staged.ID)
	for _, end := range ends {
		rows += end
	}
	return rows, err
}
