package tableservice

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// A query reads its tables at offsets that their buckets had at one moment. docs/developing/protocol.md says why they fit together.

const (
	// maxMomentBuckets keeps the offsets of a table within the size of a request.
	maxMomentBuckets = 1 << 15
	// endsTimeout bounds each round of calls of a query, since a bucket that does not answer must fail only the reads that need it.
	endsTimeout = 2 * time.Second
	// loadGapWait is how long a query looks for a moment at which no load appends to any of its tables.
	loadGapWait = 5 * time.Second
	// roundsWithoutClock is how often a query asks for ends that may still grow, before it goes by commit times.
	roundsWithoutClock = 2
)

// TableAt has the fields of a [flightrpc.Selection] that read a table at a moment. If At is empty, the table had no rows.
type TableAt struct {
	At       []protocol.BucketOffset `json:"at"`
	AtCommit *uint64                 `json:"at_commit,omitempty"`
}

// Apply returns a selection of those rows.
func (t TableAt) Apply(selection flightrpc.Selection) flightrpc.Selection {
	selection.At = t.At
	selection.AtCommit = t.AtCommit
	if len(t.At) == 0 {
		selection.Filter = "false"
	}
	return selection
}

// Moment has the tables of a query at one time, by their full names.
type Moment struct {
	Tables map[string]TableAt `json:"tables,omitempty"`
	// Missed has a warning for each table whose offsets at that time are unknown.
	Missed map[string]string `json:"missed,omitempty"`
}

// QueryOffsets is [Plans.CaptureOffsets] with a [Moment] for the other tables.
func (s *Plans) QueryOffsets(ctx context.Context, body flightrpc.OnTables) (CaptureOffsets, error) {
	offsets, err := s.CaptureOffsets(ctx, body)
	if err != nil || body.Forwarded {
		return offsets, err
	}
	offsets.Moment = s.momentOf(ctx, offsets.uncaptured(body.Names))
	return offsets, nil
}

// uncaptured returns the full names of those tables that have no offsets.
func (o CaptureOffsets) uncaptured(names []string) (others []string) {
	for _, name := range names {
		if full := protocol.FullName(name); o.Tables[full] == nil {
			others = append(others, full)
		}
	}
	return others
}

// countBuckets stops counting above a limit.
func countBuckets(t *meta.Table, limit int) (count int) {
	for range t.Partitions() {
		count += int(t.Buckets)
		if count > limit {
			break
		}
	}
	return count
}

// needsMoment reports whether a query of some full names may read several buckets, and all nodes can read those at a moment.
func needsMoment(view *meta.State, names []string) bool {
	if view.Level() < meta.LevelRelease0120 { // a node of release 0.11.0 refuses at_commit
		return false
	}
	var buckets int
	for _, name := range names {
		t, exists := view.Table(name)
		if !exists {
			continue
		}
		if t.Partitioned { // it may get further buckets during the query
			return true
		}
		buckets += int(t.Buckets)
	}
	return buckets > 1
}

// momentOf takes full names, and checks no rights. It leaves out topics, and returns nothing for a single bucket, which needs no offset.
func (s *Plans) momentOf(ctx context.Context, names []string) (m Moment) {
	view := s.meta.View()
	if !needsMoment(view, names) {
		return m
	}
	var tables, fitting []string
	for _, name := range names {
		t, exists := view.Table(name)
		if !exists {
			continue
		}
		tables = append(tables, name)
		if countBuckets(t, maxMomentBuckets) <= maxMomentBuckets {
			fitting = append(fitting, name)
		}
	}
	c := s.cutBetweenLoads(ctx, fitting, false)
	m = Moment{Tables: map[string]TableAt{}, Missed: map[string]string{}}
	for _, name := range tables {
		if ends, has := c.tables[name]; has {
			m.Tables[name] = TableAt{At: ends.offsets(), AtCommit: &ends.loads.lastCommit}
		} else {
			m.Missed[name] = missedMoment(name)
		}
	}
	return m
}

func missedMoment(name string) string {
	return "the buckets of table " + name + " were not read at one moment with each other and with other tables: " +
		"they are too many, one has not answered, or large statements kept writing to the table"
}

// warnOfNewerRows says that a read has left its moment. The Python package finds this warning by the words "not read at one moment".
func warnOfNewerRows(ctx context.Context, name string) {
	warning.Add(ctx, "table %s was not read at one moment with the rest of the query, so the result may have a write without an earlier one: "+
		"the changes that it has had since the query began could not be left out", name)
}

// isNewerThanPreferred reports whether a batch of a ticket reflects changes that [flightrpc.Planned.IsPreferred] asks to leave out.
func isNewerThanPreferred(t flightrpc.Scan, b Batch) bool {
	return t.Planned != nil && t.Planned.IsPreferred && b.Info.Snapshot && b.Info.BaseOffset > t.Planned.Offset
}

// momentOutput warns of such batches. It goes by their offsets, since a leader's warnings do not pass a node that forwards its scan.
type momentOutput struct {
	Output
	ticket flightrpc.Scan
	warn   func()
}

func (o momentOutput) Send(b Batch) error {
	if isNewerThanPreferred(o.ticket, b) {
		o.warn()
	}
	return o.Output.Send(b)
}

// bucketEnd is an offset below which a bucket has all acknowledged rows.
type bucketEnd struct {
	id     meta.BucketID
	offset int64
}

// tableEnds has the end of each bucket of a table.
type tableEnds struct {
	id    meta.TableID
	ends  []bucketEnd
	loads loadState
	// isWhole is set if those lie between two loads.
	isWhole bool
}

func (t tableEnds) offsets() []protocol.BucketOffset {
	offsets := make([]protocol.BucketOffset, len(t.ends))
	for i, end := range t.ends {
		offsets[i] = protocol.BucketOffset{Bucket: WireBucket(end.id), Offset: end.offset}
	}
	return offsets
}

// cut has the ends of some tables, by their names.
type cut struct {
	tables map[string]tableEnds
	// before and after are the metadata from either side of the moment, and ms is its time since 1970. Only a snapshot can rely on them.
	before, after *meta.State
	ms            int64
}

// cutBetweenLoads returns the ends at one moment during the call. It leaves out the tables for which it cannot tell them.
//
// A query can do without the moment of a table, and a snapshot cannot. So with isSnapshot it waits for as long as a read of the table
// would: for buckets that open after a restart or a move, and for the load of a statement that was interrupted.
func (s *Plans) cutBetweenLoads(ctx context.Context, names []string, isSnapshot bool) cut {
	var deadline time.Time
	for tries := 1; ; tries++ {
		names = slices.DeleteFunc(slices.Clone(names), func(name string) bool {
			if !isSnapshot && s.access.CheckNoInterruptedLoad(ctx, name) != nil {
				return true
			}
			return s.access.awaitLoadsToRead(ctx, name) != nil
		})
		c := s.tryCut(ctx, names, isSnapshot)
		if tries == 1 {
			deadline = time.Now().Add(loadGapWait)
		}
		names = slices.Collect(maps.Keys(c.tables))
		maps.DeleteFunc(c.tables, func(_ string, t tableEnds) bool { return !t.isWhole })
		if len(c.tables) == len(names) || tries == maxPinTries || time.Now().After(deadline) {
			return c
		}
	}
}

// tryCut needs no clock if a round finds ends that the buckets already had before it. A snapshot always needs the time.
func (s *Plans) tryCut(ctx context.Context, names []string, isSnapshot bool) cut {
	var earlier cut
	timeout := endsTimeout
	if isSnapshot {
		timeout = CallTimeout
		earlier = s.readEnds(ctx, names, timeout)
	} else {
		for range roundsWithoutClock {
			began := s.seen.mark(s.meta.View())
			earlier = s.readEnds(ctx, names, timeout)
			if s.seen.hadBefore(began, earlier.allEnds()) {
				return earlier
			}
			names = slices.Collect(maps.Keys(earlier.tables))
		}
	}
	ms := s.awaitNextMillisecond()
	c := s.readEndsAgain(ctx, earlier, timeout)
	c.ms = ms
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for name, t := range c.tables {
		if t.isWhole && s.moveBack(ctx, t.ends, earlier.tables[name].ends, c.ms) != nil {
			delete(c.tables, name)
		}
	}
	return c
}

func (c cut) allEnds() (ends []bucketEnd) {
	for _, t := range c.tables {
		ends = append(ends, t.ends...)
	}
	return ends
}

// awaitNextMillisecond returns the time since 1970. Commit times have whole milliseconds, so whatever was acknowledged before the call
// is older, and nothing that begins after it.
func (s *Plans) awaitNextMillisecond() (ms int64) {
	now := s.now()
	next := now.Truncate(time.Millisecond).Add(time.Millisecond)
	time.Sleep(next.Sub(now))
	return next.UnixMilli()
}

// moveBack sets ends to those at a time. Whatever a leader's clock says, it stays at or above the earlier ends.
func (s *Plans) moveBack(ctx context.Context, ends, earlier []bucketEnd, ms int64) error {
	floors := make(map[meta.BucketID]int64, len(earlier))
	for _, end := range earlier {
		floors[end.id] = end.offset
	}
	var calls errgroup.Group
	calls.SetLimit(concurrentPins)
	for i, end := range ends {
		if end.offset <= floors[end.id] {
			continue
		}
		calls.Go(func() error {
			offset, err := s.buckets.OffsetForTimestamp(ctx, WireBucket(end.id), ms)
			if err != nil && KindOf(err) == Invalid { // the leader's clock has yet to reach that time
				return nil
			}
			ends[i].offset = max(floors[end.id], min(offset, end.offset))
			return err
		})
	}
	return calls.Wait()
}

// readEndsAgain is [Plans.readEnds] for the tables of an earlier round. One is whole only if no load lies between both rounds.
func (s *Plans) readEndsAgain(ctx context.Context, earlier cut, timeout time.Duration) cut {
	c := s.readEnds(ctx, slices.Collect(maps.Keys(earlier.tables)), timeout)
	c.before = earlier.after
	for name, t := range c.tables {
		was := earlier.tables[name]
		t.isWhole = t.isWhole && was.isWhole && t.id == was.id && t.loads == was.loads
		c.tables[name] = t
	}
	return c
}

// readEnds returns ends that the buckets had at different times during the call.
func (s *Plans) readEnds(ctx context.Context, names []string, timeout time.Duration) cut {
	isCurrent := s.access.catchUp(ctx)
	c := cut{tables: map[string]tableEnds{}, after: s.meta.View()}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var collecting sync.Mutex
	var calls errgroup.Group
	calls.SetLimit(concurrentPins)
	for _, name := range names {
		t, exists := c.after.Table(name)
		if !exists {
			continue
		}
		calls.Go(func() error {
			ends, err := s.endsOf(ctx, c.after, t, isCurrent)
			collecting.Lock()
			defer collecting.Unlock()
			if err == nil {
				c.tables[name] = ends
			}
			return err
		})
	}
	_ = calls.Wait() // such a table is left out
	return c
}

// endsOf takes the ends of closed buckets from a view, if that may be trusted, and asks the leaders of the others.
func (s *Plans) endsOf(ctx context.Context, view *meta.State, t *meta.Table, trustsView bool) (tableEnds, error) {
	found := tableEnds{id: t.ID, loads: s.access.loadStateOf(view, t.ID)}
	found.isWhole = !found.loads.isAppending
	var open []protocol.Bucket
	var positions []int
	for p := range t.Partitions() {
		for number := range t.Buckets {
			id := meta.BucketID{Table: t.ID, Partition: p.ID, Bucket: number}
			b, _ := view.Bucket(id)
			stream, _ := view.Stream(b.Stream)
			if stream.Opened || !trustsView {
				open = append(open, WireBucket(id))
				positions = append(positions, len(found.ends))
			}
			found.ends = append(found.ends, bucketEnd{id: id, offset: stream.End})
		}
	}
	states, err := s.buckets.statesOfRemaining(ctx, open)
	for i, state := range states {
		if state != nil {
			found.ends[positions[i]].offset = state.HighWatermark - state.Unapplied
			found.isWhole = found.isWhole && found.loads.isWhole(state.LastCommit)
		}
	}
	return found, err
}

// fitOffsets returns the offsets of a selection with AtCommit that can still be read. With none, the read gets the newest rows.
func (s *Plans) fitOffsets(ctx context.Context, table *protocol.Table, selection flightrpc.Selection) []protocol.BucketOffset {
	view := s.meta.View()
	at := slices.DeleteFunc(slices.Clone(selection.At), func(each protocol.BucketOffset) bool {
		_, exists := view.Bucket(bucketID(each.Bucket))
		return !exists || each.Bucket.Table != table.ID
	})
	if len(table.Options.PrimaryKey) == 0 || tablecatalog.LastCommit(view, meta.TableID(table.ID)) == *selection.AtCommit {
		return at
	}
	// A load has committed since. All buckets must undo it, or none.
	if table.Options.VersionedDeletes {
		return nil
	}
	buckets := make([]protocol.Bucket, len(at))
	for i, each := range at {
		buckets[i] = each.Bucket
	}
	states, err := s.buckets.States(ctx, buckets)
	if err != nil {
		return nil
	}
	var changes int64
	for i, state := range states {
		changes += state.HighWatermark - at[i].Offset
		if state.LogStart > at[i].Offset || changes > fewChanges {
			return nil
		}
	}
	return at
}
