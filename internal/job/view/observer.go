package view

import (
	"context"
	"maps"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/jobapi"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
)

// observer finds how far tables have been written, and compares that with the checkpoints of views. It changes nothing.
type observer struct{ o *Options }

// observed is a table and its position.
type observed struct {
	table *tablecatalog.Table
	position
	// isOpen says that a bucket can get rows without a change of the metadata.
	isOpen bool
	// keptFrom has, for the buckets that may store rows below their starts, the first offset of those.
	keptFrom map[bucket]int64
	// For a view, inputs is what it has read at the position, and snapshots are the snapshots of its checkpoint.
	inputs    moment
	snapshots []snapshot
}

func (o observed) isReplaced() bool { return o.table.Lifecycle.Phase == tablecatalog.Retired }

// observe opens no bucket. The end of a closed one is as of this node's metadata.
func (ob *observer) observe(ctx context.Context, t *tablecatalog.Table) (observed, error) {
	ctx, cancel := context.WithTimeout(ctx, tableservice.CallTimeout)
	defer cancel()
	state := ob.o.Meta.View()
	o := observed{table: t, Table: t.ID, Buckets: map[bucket]span{}, keptFrom: map[bucket]int64{}}
	// The server removes a partition some time after its last row and its last change have gone.
	notesEmptied := t.Keyed() && t.Partitioned && t.Options.EffectiveRetentionMs() > 0 && state.Level() >= meta.LevelRelease0120
	for partition := range t.Partitions() {
		for number := range partition.Buckets() {
			b := bucket{partition: partition.ID, number: number}
			extent, err := tablethost.ExtentOf(state, o.id(b))
			if err != nil {
				return o, err
			}
			end, err := ob.o.Tables.Buckets.HighWatermark(ctx, o.id(b))
			if err != nil {
				return o, err
			}
			offsets := span{Start: min(extent.Start, end), End: end}
			if notesEmptied && tablethost.HasNoRows(ob.o.Meta, o.id(b), end) {
				offsets.EmptyAt = end
			}
			o.Buckets[b] = offsets
			if extent.KeptFrom() < extent.Start {
				o.keptFrom[b] = extent.KeptFrom()
			}
			placed, _ := state.Bucket(o.id(b))
			stream, _ := state.Stream(placed.Stream)
			o.isOpen = o.isOpen || stream.Opened
		}
	}
	return o, nil
}

// maxWholeTries is how often a view looks for a moment between two statements before it backs off.
const maxWholeTries = 100

// observeWhole returns a table at a position that has all rows of each statement or none. For that it waits while one appends.
// read is such a position of an earlier time, or empty.
func (ob *observer) observeWhole(ctx context.Context, t *tablecatalog.Table, read position) (observed, error) {
	for range maxWholeTries {
		isWhole, err := ob.o.Tables.Buckets.BeginWholeRead(ctx, t)
		if err != nil {
			return observed{}, err
		}
		t, err = ob.o.Catalog.ByID(t.ID) // which has the partitions of the statements that have ended
		if err != nil {
			return observed{}, err
		}
		lastCommit := tablecatalog.LastCommit(ob.o.Meta.View(), t.ID)
		o, err := ob.observe(ctx, t)
		if err != nil {
			return o, err
		}
		if o.hasSameEnds(read) { // so an idle view makes no request for the newest metadata
			o.LastCommit = read.LastCommit
			return o, nil
		}
		if isWhole(ctx) {
			o.LastCommit = lastCommit
			return o, nil
		}
	}
	return observed{}, tableservice.Errorf(tableservice.Unavailable, "found no moment between two statements at which to read table %q", t.Name)
}

// observeSources returns each source as far as it has been written. For a view, that is the end of its last round. isReady is false
// while such a view is being filled.
func (ob *observer) observeSources(ctx context.Context, d *definition) (sources map[string]observed, isReady bool, err error) {
	return ob.observeEachSource(d, func(t *tablecatalog.Table) (observed, error) { return ob.observe(ctx, t) })
}

// observeWholeSources is observeSources for a round, whose ends must lie between statements. read has those of the last round.
func (ob *observer) observeWholeSources(ctx context.Context, d *definition, read moment) (sources map[string]observed, isReady bool, err error) {
	return ob.observeEachSource(d, func(t *tablecatalog.Table) (observed, error) {
		if ob.o.Catalog.IsView(t.ID) { // no statement writes to it
			return ob.observe(ctx, t)
		}
		return ob.observeWhole(ctx, t, read[t.Name])
	})
}

func (ob *observer) observeEachSource(d *definition, observe func(*tablecatalog.Table) (observed, error)) (sources map[string]observed, isReady bool, err error) {
	sources = map[string]observed{}
	isReady = true
	for _, name := range d.Planned.Sources {
		t, err := ob.o.Catalog.Table(name)
		if tableservice.KindOf(err) == tableservice.NotFound {
			return nil, false, invalid("its source %q no longer exists; create that again, or give the view another query with 'tidemark view alter'", name)
		}
		if err != nil {
			return nil, false, err
		}
		if ob.o.Tables.Catalog.IsSourceDropped(name) {
			return nil, false, invalid("its source %q was dropped or renamed in PostgreSQL; give the view another query with 'tidemark view alter', or delete it", name)
		}
		upstream, err := loadCheckpoint(ob.o.Meta.View(), t.ID) // first, so that the buckets have reached it
		if err != nil {
			return nil, false, err
		}
		o, err := observe(t)
		if err != nil {
			return nil, false, err
		}
		o.Columns = hashColumns(o.table, d.Planned.Columns[name])
		if ob.o.Catalog.IsView(t.ID) {
			isReady = isReady && upstream.IsFilled
			o.isOpen = false
			o.snapshots = upstream.snapshots()
			o.position = o.endingAt(o.snapshots[0].View)
			o.inputs = o.snapshots[0].Inputs
		}
		sources[name] = o
	}
	return sources, isReady, nil
}

// outlives is [checkpoint.Outlives], and also counts the rows that a source has lost since the checkpoint.
func (ob *observer) outlives(d *definition, c checkpoint) bool {
	if d.DropsExpired {
		return false
	}
	if c.Outlives {
		return true
	}
	state := ob.o.Meta.View()
	for _, was := range c.Sources {
		t, err := ob.o.Catalog.ByID(was.Table)
		if err != nil || !d.accumulates(t) {
			continue
		}
		for b, before := range was.Buckets {
			_, exists := state.Bucket(was.id(b))
			hasExpired := !exists && t.Options.RetentionMs > 0 && !d.wasDropped(was.id(b))
			extent, _ := tablethost.ExtentOf(state, was.id(b)) // a round reports an error
			if before.End > before.Start && (hasExpired || extent.Start > before.Start) {
				return true
			}
		}
	}
	return false
}

// endAtCommits moves the ends of captured tables back to where they have the same, whole transactions. The offsets of a capture
// can be older than those that the view has read while its owner is down, and those then stay.
func (ob *observer) endAtCommits(ctx context.Context, sources map[string]observed, read moment) error {
	var names []string
	for name, o := range sources {
		if o.table.Keyed() && !ob.o.Catalog.IsView(o.Table) {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	commits, err := ob.o.Tables.Plans.CaptureOffsets(ctx, flightrpc.OnTables{Names: names})
	if err != nil {
		return err
	}
	for name, offsets := range commits.Tables {
		o := sources[name]
		for _, at := range offsets {
			if meta.TableID(at.Bucket.Table) != o.Table {
				return tableservice.Errorf(tableservice.Aborted, "table %q has just been replaced", name)
			}
			b := bucket{partition: meta.NoPartition, number: at.Bucket.Bucket}
			now := o.Buckets[b]
			var reached int64
			if read[name].Table == o.Table {
				reached = min(read[name].Buckets[b].End, now.End)
			}
			now.End = max(at.Offset, reached)
			o.Buckets[b] = now
		}
	}
	return nil
}

// remaining leaves out the buckets of partitions that are gone.
func (ob *observer) remaining(p position) position {
	state := ob.o.Meta.View()
	p.Buckets = maps.Clone(p.Buckets)
	maps.DeleteFunc(p.Buckets, func(b bucket, _ span) bool {
		_, exists := state.Bucket(p.id(b))
		return !exists
	})
	return p
}

// hasLostPartition reports whether a partition of a moment is gone. A scan at that moment then fails, and DuckDB calls that invalid input.
func (ob *observer) hasLostPartition(ctx context.Context, at moment) bool {
	_ = ob.o.CatchUp(ctx) // an older state only leaves the failure unexplained
	for _, p := range at {
		if len(ob.remaining(p).Buckets) < len(p.Buckets) {
			return true
		}
	}
	return false
}

// hasReached reports whether a checkpoint reflects all that had happened to the sources when they were observed.
func (ob *observer) hasReached(d *definition, c checkpoint, targets map[string]observed) bool {
	if !c.IsFilled || c.Repairs != d.Repairs || c.Failing > 0 {
		return false
	}
	state := ob.o.Meta.View()
	for name, target := range targets {
		reached := c.Sources[name]
		if reached.Table != target.Table || reached.Columns != target.Columns {
			return false
		}
		for input, want := range target.inputs {
			have, isKnown := c.Upstream[input] // release 0.6.0 records none
			if isKnown && (have.Table < want.Table || (have.Table == want.Table && ob.remaining(want).exceeds(have))) {
				return false
			}
		}
		for b := range reached.Buckets {
			_, wasThere := target.Buckets[b]
			if _, exists := state.Bucket(reached.id(b)); !exists && !wasThere {
				return false
			}
		}
		for b, want := range target.Buckets {
			if _, exists := state.Bucket(target.id(b)); exists && !covers(target.table, reached.Buckets[b], want) {
				return false
			}
		}
	}
	return true
}

func covers(t *tablecatalog.Table, have, want span) bool {
	return have.End >= want.End && (t.Keyed() || have.Start >= want.Start)
}

// lag counts the rows and changes of its sources that a view lacks. It is not 0 while a round is due.
func (ob *observer) lag(ctx context.Context, d *definition) (rows int64, _ error) {
	c, err := loadCheckpoint(ob.o.Meta.View(), d.table)
	if err != nil {
		return 0, err
	}
	sources, _, err := ob.observeSources(ctx, d)
	if err != nil {
		return 0, err
	}
	for name, now := range sources {
		rows += now.since(c.Sources[name])
	}
	if !ob.hasReached(d, c, sources) {
		rows = max(rows, 1)
	}
	return rows, nil
}

func (ob *observer) measure(ctx context.Context, d *definition) jobapi.Lag {
	lag, err := ob.lag(ctx, d)
	if err != nil {
		return jobapi.Lag{}
	}
	return jobapi.Lag{Records: &lag}
}
