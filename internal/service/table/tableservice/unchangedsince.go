package tableservice

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Moment is a time with which any table can be compared later. It holds one state of the metadata in memory, and no rows.
type Moment struct {
	view *meta.State
	ms   int64 // since 1970
}

// Moment returns the present. Commit times have whole milliseconds, so it waits for the next one: every write that was acknowledged
// before the call is then older than the moment, and none that begins after it. In a cluster that holds as far as the clocks agree.
func (s *Plans) Moment(ctx context.Context) *Moment {
	s.access.catchUp(ctx) // older metadata only makes more tables count as changed
	now := s.now()
	next := now.Truncate(time.Millisecond).Add(time.Millisecond)
	time.Sleep(next.Sub(now))
	return &Moment{view: s.meta.View(), ms: next.UnixMilli()}
}

// IsUnchangedSince reports whether a table is known to have the rows that it had at a moment. That holds for a plain view, which has
// none. Call it after [Plans.Version] to learn whether that version is the moment's.
func (s *Plans) IsUnchangedSince(ctx context.Context, name string, m *Moment) bool {
	if s.catalog.PlainViews()[name] != nil {
		return true
	}
	t, omitted, err := s.listing.describeNewest(name, maxVersionBuckets)
	if err != nil || omitted > 0 {
		return false
	}
	stored, err := s.catalog.ByID(meta.TableID(t.ID))
	if err != nil {
		return false
	}
	then, err := tablecatalog.Decode(m.view, stored.ID)
	if err != nil || then.Name != stored.Name || then.Revision() != stored.Revision() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	var calls errgroup.Group
	isChanged := make([]bool, len(t.Buckets))
	for i, placement := range t.Buckets {
		calls.Go(func() (err error) {
			isChanged[i], err = s.hasBucketChanged(ctx, placement.Bucket, stored.Keyed(), m)
			return err
		})
	}
	return calls.Wait() == nil && !slices.Contains(isChanged, true)
}

// hasBucketChanged looks for a later commit, and for a trim or expiry, which has no commit time.
func (s *Plans) hasBucketChanged(ctx context.Context, b protocol.Bucket, isKeyed bool, m *Moment) (bool, error) {
	state, err := s.buckets.BucketState(ctx, b)
	if err != nil {
		return false, err
	}
	then, err := tablethost.ExtentOf(m.view, bucketID(b))
	if err != nil {
		return false, err
	}
	if !then.NeedsLake() { // the rows then begin no earlier than the log
		stored, _ := m.view.Bucket(bucketID(b))
		stream, _ := m.view.Stream(stored.Stream)
		then.Start = max(then.Start, stream.Start)
	}
	if !isKeyed && state.LogStart > then.Start {
		return true, nil
	}
	first, err := s.buckets.OffsetForTimestamp(ctx, b, m.ms)
	if err != nil && KindOf(err) == Invalid { // the leader's clock has yet to reach the moment
		return false, nil
	}
	isChangeTrimmed := state.TrimmedMs >= m.ms
	return first < state.HighWatermark || isChangeTrimmed, err
}
