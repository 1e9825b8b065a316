package sqlwrite

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/apache/arrow-go/v18/arrow"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/base/extsort"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/job/rowscan"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	sortedKeyBytes = 4 << 20
	// With more than maxChangedKeyBytes of keys that others have changed, a statement begins again under the lock.
	maxChangedKeyBytes = 8 << 20
	concurrentReads    = 8
)

// keyCheck makes a write to a primary-key table conditional. It finds the keys that the statement has twice, the new ones that exist,
// and those that others have changed since it read them. It must be closed.
type keyCheck struct {
	service *Service
	ctx     context.Context // without a session, since the statement has checked its rights
	table   *tablecatalog.Table
	router  *routing.Router
	// readAt has the offsets from before the statement's reads. Unless isComplete, a bucket is added before its first read.
	readAt     map[meta.BucketID]int64
	isComplete bool
	// since has that offset for each bucket with a key of the statement. It is 0 for a partition that did not exist.
	since  map[routing.Target]int64
	sorted extsort.Sorter
	keys   int64
	reads  readSet
	// isOutdated is set if a lookup has failed because the table has changed.
	isOutdated bool
	// isLongLived is set if it serves several statements, each of which must find the rows that were stored before it began.
	isLongLived bool
}

// rowSource passes all rows of a statement to visit.
type rowSource func(visit func(arrow.RecordBatch) error) error

func (s *Service) newKeyCheck(ctx context.Context, t *tablecatalog.Table) *keyCheck {
	return &keyCheck{
		service: s, ctx: auth.WithoutSession(ctx), table: t, router: routing.New(t.Options),
		readAt: map[meta.BucketID]int64{}, since: map[routing.Target]int64{},
		sorted: extsort.Sorter{Dir: s.o.SortDir, MemoryBytes: sortedKeyBytes, Combine: func(a, b int64) int64 { return a + b }},
	}
}

// addReadAt is for a statement whose query has read the table after taking these offsets. A bucket keeps an earlier one.
func (k *keyCheck) addReadAt(offsets []protocol.BucketOffset) {
	for _, at := range offsets {
		id := tableservice.BucketID(at.Bucket)
		if _, isKnown := k.readAt[id]; !isKnown {
			k.readAt[id] = at.Offset
		}
	}
	k.isComplete = true
}

func (k *keyCheck) close() { k.sorted.Close() }

func (k *keyCheck) bucketOf(t *tablecatalog.Table, to routing.Target) (_ meta.BucketID, exists bool) {
	partition, exists := t.FindPartition(to.Partition)
	return meta.BucketID{Table: t.ID, Partition: partition, Bucket: to.Bucket}, exists
}

// watch notes the offsets of the buckets of some keys, and returns the keys of each. It must come before their lookup.
func (k *keyCheck) watch(rows arrow.RecordBatch) ([]routing.Group, error) {
	groups, err := k.router.Route(project(rows, k.table.Options.PrimaryKey))
	if err != nil {
		return nil, err
	}
	t, err := k.service.o.Catalog.ByID(k.table.ID)
	if err != nil {
		return nil, err
	}
	var unread []protocol.Bucket
	for _, g := range groups {
		_, isWatched := k.since[g.Target]
		if id, exists := k.bucketOf(t, g.Target); exists && !isWatched && !k.isComplete {
			unread = append(unread, tableservice.WireBucket(id))
		}
	}
	offsets, err := k.service.o.Tables.Buckets.AppliedOffsets(k.ctx, unread)
	if err != nil {
		return nil, err
	}
	for _, at := range offsets {
		k.readAt[tableservice.BucketID(at.Bucket)] = at.Offset
	}
	for _, g := range groups {
		if _, isWatched := k.since[g.Target]; isWatched {
			continue
		}
		k.since[g.Target] = 0
		if id, exists := k.bucketOf(t, g.Target); exists {
			k.since[g.Target] = k.readAt[id]
		}
	}
	return groups, nil
}

// eachStored visits the stored rows of some keys, one batch at a time. It may miss rows that are newer than the statement's offsets.
func (k *keyCheck) eachStored(rows arrow.RecordBatch, visit func(arrow.RecordBatch) error) error {
	groups, err := k.watch(rows)
	if err != nil {
		return err
	}
	var visiting sync.Mutex
	lookups, ctx := errgroup.WithContext(k.ctx)
	lookups.SetLimit(concurrentReads)
	for _, g := range groups {
		if k.since[g.Target] == 0 && !k.isLongLived { // the bucket was empty
			continue
		}
		lookUp := func() error {
			return k.service.o.Tables.Lookups.EachStoredIn(ctx, k.table, g.Rows, func(stored arrow.RecordBatch) error {
				visiting.Lock()
				defer visiting.Unlock()
				return visit(stored)
			})
		}
		if len(groups) == 1 { // a goroutine would cost more than the lookup of a row
			err = lookUp()
		} else {
			lookups.Go(lookUp)
		}
	}
	err = cmp.Or(err, lookups.Wait())
	if tableservice.KindOf(err) == tableservice.Precondition { // the table has other columns or another name
		return conflict(k.table)
	}
	return err
}

// add takes the rows that the statement writes or deletes.
func (k *keyCheck) add(rows arrow.RecordBatch) error {
	if _, err := k.watch(rows); err != nil {
		return err
	}
	k.keys += rows.NumRows()
	return k.eachKey(rows, func(key []byte, _ int) error {
		delete(k.reads.keys, string(key)) // it is checked as a written one
		return k.sorted.Add(extsort.Record{Key: key, Number: 1})
	})
}

// checkAbsent fails if one of the keys exists.
func (k *keyCheck) checkAbsent(rows arrow.RecordBatch) error {
	var existing string
	err := k.eachStored(rows, func(stored arrow.RecordBatch) error {
		if stored.NumRows() == 0 {
			return nil
		}
		existing = k.describe(stored, 0)
		return errFound
	})
	if existing == "" {
		return err
	}
	if k.isComplete { // its query may have chosen another action for a row that it had seen
		if err := k.checkUnchanged(func(visit func(arrow.RecordBatch) error) error { return visit(rows) }); err != nil {
			return err
		}
	}
	return invalidAs(uniqueViolation, "duplicate key: table %q has a row with %s; ON CONFLICT can update or skip it", k.table.Name, existing)
}

const uniqueViolation = "23505"

// errFound ends a search.
var errFound = errors.New("found")

// repeatedKey describes a key that the statement has twice, or returns "". Call it once, after the last add.
func (k *keyCheck) repeatedKey(rows rowSource) (described string, _ error) {
	if k.keys < 2 {
		return "", nil
	}
	if err := k.sorted.Finish(); err != nil {
		return "", err
	}
	for !k.sorted.IsDone() {
		record, err := k.sorted.Next()
		if err != nil {
			return "", err
		}
		if record.Number > 1 {
			return k.find(rows, map[string]bool{string(record.Key): true})
		}
	}
	return "", nil
}

// find describes the first of some keys that the rows have, or returns "".
func (k *keyCheck) find(rows rowSource, keys map[string]bool) (described string, _ error) {
	err := rows(func(batch arrow.RecordBatch) error {
		return k.eachKey(batch, func(key []byte, row int) error {
			if !keys[string(key)] {
				return nil
			}
			described = k.describe(batch, row)
			return errFound
		})
	})
	if described != "" {
		return described, nil
	}
	return "", err
}

// checkTable returns a conflict if the keys are not all checked, or if an update could bring back a row of a partition that was
// dropped since the read.
func (k *keyCheck) checkTable() error {
	if k.isOutdated {
		return conflict(k.table)
	}
	view := k.service.o.Meta.View()
	for id := range k.readAt {
		if _, exists := view.Bucket(id); !exists {
			return conflict(k.table)
		}
	}
	return nil
}

// checkUnchanged returns a conflict if the changelog has one of the keys after the statement's offsets. Under the table's lock,
// the answer holds until that is freed.
func (k *keyCheck) checkUnchanged(rows rowSource) error {
	changed, err := k.changedKeys()
	if err != nil {
		return err
	}
	return k.checkNoneOf(rows, changed)
}

// checkNoneOf returns a conflict if the rows have one of some keys.
func (k *keyCheck) checkNoneOf(rows rowSource, changed map[string]bool) error {
	if len(changed) == 0 {
		return nil
	}
	found, err := k.find(rows, changed)
	if found != "" {
		return conflict(k.table)
	}
	return err
}

func (k *keyCheck) changedKeys() (map[string]bool, error) {
	tables := k.service.o.Tables
	t, err := k.service.o.Catalog.ByID(k.table.ID)
	if err != nil {
		return nil, err
	}
	var buckets []protocol.Bucket
	var since []int64
	for to, offset := range k.since {
		if id, exists := k.bucketOf(t, to); exists {
			buckets = append(buckets, tableservice.WireBucket(id))
			since = append(since, offset)
		}
	}
	ends, err := tables.Buckets.AppliedOffsets(k.ctx, buckets)
	if err = cmp.Or(err, k.checkTable()); err != nil {
		return nil, err
	}
	var collecting sync.Mutex
	changed := map[string]bool{}
	size := 0
	collect := func(key []byte, _ int) error {
		const keyOverhead = 40
		changed[string(key)] = true
		size += len(key) + keyOverhead
		if size > maxChangedKeyBytes {
			return conflict(k.table)
		}
		return nil
	}
	scans, ctx := errgroup.WithContext(k.ctx)
	scans.SetLimit(concurrentReads)
	for i, end := range ends {
		if end.Offset == since[i] {
			continue
		}
		ticket := flightrpc.Scan{Op: flightrpc.OpScan, Bucket: end.Bucket, SchemaID: new(k.table.Newest().ID), Pinned: true, Merge: true, MaxBytes: -1}
		ticket.Selection = flightrpc.Selection{Offset: &since[i], To: &end.Offset, Columns: k.table.Options.PrimaryKey, Changes: true}
		scans.Go(func() error {
			if end.Offset < since[i] { // the log has lost changes that the statement may have read
				return conflict(k.table)
			}
			return rowscan.Bucket(ctx, tables, ticket, nil, func(rows arrow.RecordBatch, _ tableservice.Batch) (bool, error) {
				collecting.Lock()
				defer collecting.Unlock()
				return true, k.eachKey(rows, collect)
			})
		})
	}
	err = scans.Wait()
	if tableservice.KindOf(err) == tableservice.OutOfRange { // the changelog was trimmed
		return nil, conflict(k.table)
	}
	return changed, err
}

// eachKey visits the encoded key of each row, which is valid only during the visit.
func (k *keyCheck) eachKey(rows arrow.RecordBatch, visit func(key []byte, row int) error) error {
	keys := rowcodec.NewKeys(rows, k.table.Options.PrimaryKey)
	var key []byte
	for row := range int(rows.NumRows()) {
		key = keys.Append(key[:0], row)
		if err := visit(key, row); err != nil {
			return err
		}
	}
	return nil
}

func (k *keyCheck) describe(rows arrow.RecordBatch, row int) string {
	var parts []string
	for _, name := range k.table.Options.PrimaryKey {
		parts = append(parts, fmt.Sprintf("%s=%.100q", name, rows.Column(rows.Schema().FieldIndices(name)[0]).ValueStr(row)))
	}
	return strings.Join(parts, ", ")
}
