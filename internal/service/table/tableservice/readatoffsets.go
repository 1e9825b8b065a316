package tableservice

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// CaptureOffsets is the result of capture_offsets.
type CaptureOffsets struct {
	flightrpc.CaptureOffsets
	// OutOfStep names the captured tables that do not have the same transactions as the others, with or without offsets.
	OutOfStep []string `json:"out_of_step,omitempty"`
	// Problems explains those.
	Problems map[string]Problem `json:"-"`
	// Moment is set by [Plans.QueryOffsets].
	Moment Moment `json:"moment,omitzero"`
}

// CaptureOffsetsFunc returns the offsets of some tables, and checks no rights. isForwarded forbids it to ask another node.
type CaptureOffsetsFunc func(ctx context.Context, tables []*tablecatalog.Table, isForwarded bool) (CaptureOffsets, error)

// CaptureOffsets returns the offsets at which captured tables have whole transactions, and views whole rounds. It leaves out the names of other tables.
// It warns of a table that has no such offsets, which the capture knows before the metadata does.
func (s *Plans) CaptureOffsets(ctx context.Context, body flightrpc.OnTables) (CaptureOffsets, error) {
	var tables []*tablecatalog.Table
	for _, name := range body.Names {
		if err := s.access.authorize(ctx, flightrpc.ActionDescribeTable, name); err != nil {
			return CaptureOffsets{}, err
		}
		if t, err := s.catalog.Table(name); err == nil && (t.Keyed() || s.catalog.IsView(t.ID)) { // a read reports the error
			tables = append(tables, t)
		}
	}
	getters := s.hooks.CaptureOffsets.All()
	if len(tables) == 0 || len(getters) == 0 {
		return CaptureOffsets{Tables: map[string][]protocol.BucketOffset{}}, nil
	}
	offsets, err := getters[0](ctx, tables, body.Forwarded)
	offsets.OutOfStep = slices.DeleteFunc(offsets.OutOfStep, func(name string) bool { return !s.access.May(ctx, auth.Read, name) })
	for _, name := range offsets.OutOfStep {
		warning.Add(ctx, "%s", s.feeds.explain(ctx, []string{name}, offsets.Problems[name]))
	}
	if err == nil && !body.Forwarded {
		s.includeClientWrites(ctx, offsets.CaptureOffsets)
	}
	return offsets, err
}

// includeClientWrites moves offsets past the changes that clients have made since, such as the removal of a soft-deleted row. Those
// belong to no transaction of the source, and the capture takes new offsets only when it writes to the table itself. An offset
// cannot pass an unfinished write of the capture, so only the deletes after such a write are included.
func (s *Plans) includeClientWrites(ctx context.Context, offsets flightrpc.CaptureOffsets) {
	const concurrentCalls, timeout = 32, 2 * time.Second
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var calls errgroup.Group
	calls.SetLimit(concurrentCalls)
	for _, buckets := range offsets.Tables {
		for i, at := range buckets {
			if s.catalog.IsView(meta.TableID(at.Bucket.Table)) { // which clients cannot change
				break
			}
			calls.Go(func() error {
				state, err := s.buckets.BucketState(ctx, at.Bucket)
				switch {
				case err != nil || state.ClientTo <= at.Offset:
				case state.ClientFrom <= at.Offset:
					buckets[i].Offset = state.ClientTo
				default:
					buckets[i].DeletesTo = state.ClientTo
				}
				return err
			})
		}
	}
	_ = calls.Wait() // a bucket that does not answer must fail only the reads that need it
}

// nameAt returns the name that a table has now, if a rebuild has replaced it since some of its offsets were taken.
func (s *Plans) nameAt(name string, at []protocol.BucketOffset) string {
	if len(at) == 0 {
		return name
	}
	old, err := s.catalog.ByID(meta.TableID(at[0].Bucket.Table))
	if err == nil && old.Lifecycle.Phase == tablecatalog.Retired && old.Lifecycle.Owner == protocol.FullName(name) {
		return old.Name
	}
	return name
}

// offsetsByBucket checks the offsets of a read. A bucket without one had no rows then.
func (s *Plans) offsetsByBucket(table *protocol.Table, selection flightrpc.Selection) (map[meta.BucketID]protocol.BucketOffset, error) {
	switch {
	case table.ID == 0:
		return nil, invalid("at does not apply to a topic")
	case selection.To != nil || selection.ToTimestamp != nil:
		return nil, invalid("a read ends at the offsets of at, or at to or to_timestamp")
	}
	offsets := make(map[meta.BucketID]protocol.BucketOffset, len(selection.At))
	for _, at := range selection.At {
		id := bucketID(at.Bucket)
		_, exists := s.meta.View().Bucket(id)
		if !exists && selection.AtCommit != nil { // its partition was dropped just after [Plans.fitOffsets]
			continue
		}
		if !exists || at.Bucket.Table != table.ID {
			return nil, Errorf(Aborted, "table %q has no bucket %s: it was replaced, or has lost a partition, since the offsets were taken", table.Name, at.Bucket)
		}
		if _, isRepeated := offsets[id]; isRepeated || at.Offset < 0 {
			return nil, invalid("at has one offset for a bucket, which is not negative")
		}
		offsets[id] = at
	}
	return offsets, nil
}

// endAt makes the ticket of a bucket read its state at an offset. atCommit is [flightrpc.Selection.AtCommit].
func endAt(t *flightrpc.Scan, at protocol.BucketOffset, atCommit *uint64) {
	t.At = nil
	switch {
	case !t.Snapshot:
		t.To = &at.Offset
	case atCommit != nil:
		t.Planned = &flightrpc.Planned{Offset: at.Offset, LastCommit: *atCommit, IsPreferred: true}
	default:
		t.At = []protocol.BucketOffset{at}
	}
}

// keepBucketsAt leaves out the buckets that have no offset.
func (p *Plan) keepBucketsAt() {
	p.buckets = slices.DeleteFunc(slices.Clone(p.buckets), func(placement protocol.Placement) bool {
		_, has := p.at[bucketID(placement.Bucket)]
		return !has
	})
}

// checkReached fails if a pinned log ends before its offset.
func (p *Plan) checkReached() error {
	if p.selection.AtCommit != nil { // a partition may have been dropped
		return nil
	}
	for _, t := range p.Tickets {
		if offset := p.at[bucketID(t.Bucket)].Offset; *t.To < offset {
			return Errorf(OutOfRange, "bucket %s ends at offset %d, before %d", t.Bucket, *t.To, offset)
		}
	}
	return nil
}
