package tableservice

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// anyLoadWait is how long a snapshot looks for a moment at which no load appends to any table at all.
const anyLoadWait = time.Second

// The errors of a [ReadSnapshot], which a new one would not have.
var (
	ErrRowsGone      = errors.New("rows that it had then are gone")
	ErrMomentUnknown = errors.New("its rows of that moment are not known")
)

// ReadSnapshot reads any table as it was at one moment. It holds two states of the metadata in memory, and no rows: it keeps nothing
// from being deleted. It is not safe for concurrent use.
type ReadSnapshot struct {
	plans *Plans
	cut   cut
	// captured has the offsets of all captured tables and views, which could not be found later.
	captured map[string][]protocol.BucketOffset
	// tables has the offsets of those that were asked for, or nil if a table was missed.
	tables map[string]*TableAt
}

// NewReadSnapshot returns the present, and has the offsets of some tables ready. They have full names, and the caller may describe them.
// With expectsOthers it also waits a little for the loads of other tables, which could otherwise not be read at that moment.
func (s *Plans) NewReadSnapshot(ctx context.Context, names []string, expectsOthers bool) (*ReadSnapshot, error) {
	sn := &ReadSnapshot{plans: s, tables: map[string]*TableAt{}}
	var err error
	if sn.captured, err = s.allCaptureOffsets(ctx); err != nil {
		return nil, err
	}
	names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return sn.captured[name] != nil })
	if expectsOthers {
		s.awaitInterruptedLoads(ctx)
	}
	waiting, cancel := context.WithTimeout(ctx, anyLoadWait)
	defer cancel()
	for {
		if expectsOthers {
			_ = s.access.awaitLoads(waiting, allAppendingLoads(s.meta.View())) // only a read of their tables fails
		}
		sn.cut = s.cutBetweenLoads(ctx, names, true)
		isQuiet := len(allAppendingLoads(sn.cut.before))+len(allAppendingLoads(sn.cut.after)) == 0
		if isQuiet || !expectsOthers || waiting.Err() != nil {
			break
		}
	}
	for _, name := range names {
		if ends, has := sn.cut.tables[name]; has {
			sn.tables[name] = &TableAt{At: ends.offsets()}
		} else if sn.Had(name) {
			sn.tables[name] = nil
		}
	}
	return sn, context.Cause(ctx)
}

// awaitInterruptedLoads waits for the loads that a restart or a lost node has left unfinished, in whichever table.
func (s *Plans) awaitInterruptedLoads(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, interruptedLoadWait)
	defer cancel()
	view := s.meta.View()
	loads := slices.DeleteFunc(allAppendingLoads(view), func(l tablecatalog.Load) bool { return !l.IsInterrupted && l.HasLiveNode(view) })
	_ = s.access.awaitLoads(ctx, loads) // only a read of their tables fails
}

func allAppendingLoads(view *meta.State) []tablecatalog.Load {
	return slices.DeleteFunc(tablecatalog.Loads(view), func(l tablecatalog.Load) bool { return !l.IsAppending() })
}

// allCaptureOffsets checks no rights.
func (s *Plans) allCaptureOffsets(ctx context.Context) (map[string][]protocol.BucketOffset, error) {
	getters := s.hooks.CaptureOffsets.All()
	if len(getters) == 0 {
		return nil, nil
	}
	s.access.catchUp(ctx)
	var tables []*tablecatalog.Table
	for stored := range s.meta.View().Tables() {
		if stored.Kind != meta.PrimaryKeyTable && !s.catalog.IsView(stored.ID) {
			continue
		}
		if t, err := s.catalog.ByID(stored.ID); err == nil {
			tables = append(tables, t)
		}
	}
	offsets, err := getters[0](ctx, tables, false)
	return offsets.Tables, err
}

// Had reports whether a table had a name at the moment.
func (sn *ReadSnapshot) Had(name string) bool {
	_, exists := sn.cut.after.Table(name)
	return exists
}

// At returns the offsets of the table that had a full name, which are the same each time. The caller must not change them.
func (sn *ReadSnapshot) At(ctx context.Context, name string) (TableAt, error) {
	at, isKnown := sn.tables[name]
	if !isKnown {
		offsets, err := sn.findOffsets(ctx, name)
		if err != nil {
			return TableAt{}, err
		}
		at = &TableAt{At: offsets}
		sn.tables[name] = at
	}
	if at == nil {
		return TableAt{}, ErrMomentUnknown
	}
	return *at, nil
}

// AtIfPossible is [ReadSnapshot.At] for a read that must not fail for the moment's sake: see [flightrpc.Selection.AtCommit].
func (sn *ReadSnapshot) AtIfPossible(ctx context.Context, name string) (_ TableAt, isKnown bool) {
	at, err := sn.At(ctx, name)
	if err != nil {
		warning.Add(ctx, "%s", missedMoment(name))
	}
	if ends, has := sn.cut.tables[name]; has && sn.cut.after.Level() >= meta.LevelRelease0120 {
		at.AtCommit = &ends.loads.lastCommit
	}
	return at, err == nil
}

// findOffsets goes by the commit times of a table that was not named at the moment.
func (sn *ReadSnapshot) findOffsets(ctx context.Context, name string) ([]protocol.BucketOffset, error) {
	s := sn.plans
	if at := sn.captured[name]; at != nil {
		s.includeClientWrites(ctx, flightrpc.CaptureOffsets{Tables: map[string][]protocol.BucketOffset{name: at}})
		return at, nil
	}
	t, existed := sn.cut.after.Table(name)
	if !existed {
		return []protocol.BucketOffset{}, nil
	}
	loads := s.access.loadStateOf(sn.cut.after, t.ID)
	if loads.isAppending || loads != s.access.loadStateOf(sn.cut.before, t.ID) {
		return nil, ErrMomentUnknown
	}
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	found, err := s.endsOf(ctx, sn.cut.after, t, true)
	if err == nil {
		err = s.moveBack(ctx, found.ends, sn.storedEnds(found.ends), sn.cut.ms)
	}
	if err != nil && KindOf(err) == NotFound {
		return nil, ErrRowsGone
	}
	if err != nil {
		return nil, err
	}
	return found.offsets(), sn.checkChangelogs(ctx, t, found.ends)
}

// storedEnds returns the ends that the metadata had for some buckets before the moment.
func (sn *ReadSnapshot) storedEnds(buckets []bucketEnd) []bucketEnd {
	stored := make([]bucketEnd, len(buckets))
	for i, each := range buckets {
		stored[i] = bucketEnd{id: each.id, offset: storedEnd(sn.cut.before, each.id)}
	}
	return stored
}

// checkChangelogs fails if a search by time has ended at the start of a changelog that has lost later changes.
func (sn *ReadSnapshot) checkChangelogs(ctx context.Context, t *meta.Table, ends []bucketEnd) error {
	view := sn.plans.meta.View()
	for _, end := range ends {
		start := view.LogStart(end.id)
		if t.Kind != meta.PrimaryKeyTable || end.offset > start || start == sn.cut.after.LogStart(end.id) {
			continue
		}
		state, err := sn.plans.buckets.BucketState(ctx, WireBucket(end.id))
		if err != nil {
			return err
		}
		if state.TrimmedMs >= sn.cut.ms {
			return ErrRowsGone
		}
	}
	return nil
}

// CheckRetained returns [ErrRowsGone] if a table that was asked for has lost rows of the moment. A log is read from wherever it
// starts, so call it after each read.
func (sn *ReadSnapshot) CheckRetained(ctx context.Context, name string) error {
	at := sn.tables[name]
	if at == nil || len(at.At) == 0 {
		return nil
	}
	s := sn.plans
	s.access.catchUp(ctx)
	view := s.meta.View()
	t, exists := view.Table(s.nameAt(name, at.At))
	if !exists || uint64(t.ID) != at.At[0].Bucket.Table {
		return ErrRowsGone
	}
	for _, each := range at.At {
		id := bucketID(each.Bucket)
		if _, exists := view.Bucket(id); !exists {
			return ErrRowsGone
		}
		if t.Kind == meta.PrimaryKeyTable {
			if view.LogStart(id) > each.Offset {
				return ErrRowsGone
			}
			continue
		}
		then, err := firstRow(sn.cut.after, id)
		if err != nil {
			return err
		}
		now, err := firstRow(view, id)
		if err != nil {
			return err
		}
		if min(now, each.Offset) > then {
			return ErrRowsGone
		}
	}
	return nil
}

// firstRow returns the offset of the oldest row of a log, which may be only in its lake.
func firstRow(view *meta.State, id meta.BucketID) (int64, error) {
	extent, err := tablethost.ExtentOf(view, id)
	if extent.NeedsLake() {
		return extent.Start, err
	}
	return max(extent.Start, view.LogStart(id)), err
}

// Changed returns one of the tables that were asked for if it may have other rows by now, and otherwise "".
func (sn *ReadSnapshot) Changed(ctx context.Context) (name string) {
	names := slices.Sorted(maps.Keys(sn.tables))
	now := sn.plans.readEnds(ctx, names, CallTimeout)
	for _, name := range names {
		at := sn.tables[name]
		current, isKnown := now.tables[name]
		if at == nil || !isKnown || sn.CheckRetained(ctx, name) != nil {
			return name
		}
		then := map[meta.BucketID]int64{}
		for _, each := range at.At {
			then[bucketID(each.Bucket)] = each.Offset
		}
		isReplaced := len(at.At) > 0 && at.At[0].Bucket.Table != uint64(current.id)
		if isReplaced || slices.ContainsFunc(current.ends, func(end bucketEnd) bool { return end.offset != then[end.id] }) {
			return name
		}
	}
	return ""
}

// ReliesOnClocks reports whether several nodes take part, so that the tables fit together only as far as their clocks agree.
func (sn *ReadSnapshot) ReliesOnClocks() bool { return sn.cut.after.Clustered() }

// HasOlderNodes reports whether a node of release 0.11.0 may be running. Its SQL workers ignore a snapshot.
func (sn *ReadSnapshot) HasOlderNodes() bool { return sn.cut.after.Level() < meta.LevelRelease0120 }
