package view

import (
	"slices"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Positions tells how far the views of a table have read it. It goes by their checkpoints in the metadata, so it also knows of those
// that are paused or run on another node. It is safe for concurrent use.
type Positions struct {
	log *meta.Log

	mu    sync.Mutex
	state *meta.State
	// readers has the views by the names of their sources, as of state.
	readers map[string][]*sourceReader
	byTable map[meta.TableID]*sourceReader
}

// sourceReader is a view, and its checkpoint when that was last needed.
type sourceReader struct {
	table   meta.TableID
	sources []string
	// mayKeepExpired says that the view keeps what it has made of expired rows, if its source is a log.
	mayKeepExpired bool
	// readsRemoved says that the view runs, and takes out the rows that leave a log.
	readsRemoved bool
	// readsChanges says that the view runs, and that its rounds need not read all rows.
	readsChanges bool
	interval     time.Duration
	last         checkpoint
}

// NewPositions reads nothing yet.
func NewPositions(log *meta.Log) *Positions { return &Positions{log: log} }

// In returns, by the names of the views, the first offset of a bucket that each has yet to read.
func (ps *Positions) In(id meta.BucketID) map[string]int64 {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	state := ps.refreshLocked()
	t, exists := state.TableByID(id.Table)
	if !exists || len(ps.readers) == 0 {
		return nil
	}
	source, phase := ownerOf(state, t)
	offsets := map[string]int64{}
	for _, r := range ps.readers[source] {
		own, exists := state.TableByID(r.table)
		if !exists {
			continue
		}
		name, ownPhase := ownerOf(state, own)
		read := r.checkpoint(state).Sources[source]
		var next int64
		switch {
		case ownPhase == tablecatalog.Retired:
			continue
		case read.Table == t.ID:
			next = read.Buckets[bucket{partition: id.Partition, number: id.Bucket}].End
		case phase == tablecatalog.Retired && !r.checkpoint(state).carriesTotalsThrough(source, t.ID): // the view reads a later table
			continue
		}
		if other, isBuiltAnew := offsets[name]; isBuiltAnew {
			next = min(next, other)
		}
		offsets[name] = next
	}
	return offsets
}

// PublishedIn returns the offset at which SQL and other views read a bucket of a view. To get its rows they undo the later changes, of
// which a view that has stopped between two slices, or within a round, has some for as long as it stays so.
func (ps *Positions) PublishedIn(id meta.BucketID) (offset int64, isView bool) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	state := ps.refreshLocked()
	r := ps.byTable[id.Table]
	if r == nil {
		return 0, false
	}
	return r.checkpoint(state).View.Buckets[bucket{partition: id.Partition, number: id.Bucket}].End, true
}

// A view gets its interval and minRemovedWait to take out removed rows. Expired rows must leave the store soon, so one with an interval
// above maxRemovedInterval is computed again instead.
const (
	minRemovedWait     = 5 * time.Minute
	maxRemovedInterval = time.Hour
)

// removedWait returns how long the rows that leave a log stay for a view with a checkpoint, or 0 if it needs none.
func (r *sourceReader) removedWait(c checkpoint) time.Duration {
	switch {
	case !r.readsRemoved || c.IsStopped:
		return 0
	case r.interval <= maxRemovedInterval:
		return minRemovedWait + r.interval
	case !c.IsFilled: // its slices follow each other at once, and each expiry would make it begin again
		return minRemovedWait
	}
	return 0
}

// needsPartition reports whether the view is about to note that a primary-key bucket is empty, provided that it is.
func (r *sourceReader) needsPartition(state *meta.State, t *meta.Table, b bucket) bool {
	c := r.checkpoint(state)
	read := c.Sources[t.Name]
	runsSoon := r.readsChanges && !c.IsStopped && r.interval <= maxRemovedInterval && !hasEnded(state, r.table)
	return runsSoon && read.Table == t.ID && read.Buckets[b].EmptyAt != read.Buckets[b].End
}

// OfRemovedRows returns what the views of a table need of the rows that leave one of its buckets. A view that is paused or stopped needs
// none, and is computed again.
func (ps *Positions) OfRemovedRows(id meta.BucketID) (hold tablethost.ViewHold) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	state := ps.refreshLocked()
	t, exists := state.TableByID(id.Table)
	if !exists || state.Level() < meta.LevelRelease0120 {
		return hold
	}
	b := bucket{partition: id.Partition, number: id.Bucket}
	if t.Kind != meta.LogTable {
		hold.NeedsPartition = slices.ContainsFunc(ps.readers[t.Name], func(r *sourceReader) bool { return r.needsPartition(state, t, b) })
		return hold
	}
	for _, r := range ps.readers[t.Name] {
		c := r.checkpoint(state)
		wait := r.removedWait(c)
		if wait == 0 || hasEnded(state, r.table) {
			continue
		}
		var from int64 // a view that is being computed from all rows needs whatever is removed meanwhile
		if read := c.Sources[t.Name]; read.Table == t.ID {
			from = read.Buckets[b].Start
		}
		if hold.Wait == 0 || from < hold.From {
			hold.From = from
		}
		hold.Wait = max(hold.Wait, wait)
	}
	return hold
}

// readerOf returns nil unless a table is a view. The caller must not use the result's checkpoint, which ps.mu guards.
func (ps *Positions) readerOf(id meta.TableID) *sourceReader {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.refreshLocked()
	return ps.byTable[id]
}

// CarriesTotalsThrough reports whether a view would lose what it has made of expired rows if a replaced table were dropped.
func (ps *Positions) CarriesTotalsThrough(id meta.TableID) bool {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	state := ps.refreshLocked()
	t, exists := state.TableByID(id)
	if !exists {
		return false
	}
	source, _ := ownerOf(state, t)
	return slices.ContainsFunc(ps.readers[source], func(r *sourceReader) bool {
		own, exists := state.TableByID(r.table)
		if !exists {
			return false
		}
		_, phase := ownerOf(state, own)
		return phase != tablecatalog.Retired && r.checkpoint(state).carriesTotalsThrough(source, id)
	})
}

// carriesTotalsThrough reports whether [worker.followRebuilds] has yet to pass a table. Each copy has a higher id than its original.
func (c checkpoint) carriesTotalsThrough(source string, id meta.TableID) bool {
	return c.Outlives && c.Sources[source].Table <= id
}

// ownerOf returns the name that users know of a table, which differs for the staged and the replaced table of a rebuild.
func ownerOf(state *meta.State, t *meta.Table) (string, tablecatalog.Phase) {
	lifecycle, _ := tablecatalog.LifecycleOf(state, t) // without it, the table is taken for an ordinary one
	if lifecycle.Owner == "" {
		return t.Name, lifecycle.Phase
	}
	return lifecycle.Owner, lifecycle.Phase
}

// checkpoint is empty if the stored one cannot be read, so that the view holds everything. Its View is the published one.
func (r *sourceReader) checkpoint(state *meta.State) checkpoint {
	if stored, _ := state.Get(checkpointKey(r.table)); stored.Version != r.last.stored {
		last, err := loadCheckpoint(state, r.table)
		r.last = checkpoint{stored: stored.Version}
		if err == nil {
			r.last.View = last.published().View
			r.last.Sources = last.Sources
			r.last.Outlives = last.Outlives
			r.last.IsStopped = last.IsStopped
			r.last.IsFilled = last.IsFilled
		}
	}
	return r.last
}

func (ps *Positions) refreshLocked() *meta.State {
	earlier := ps.state
	ps.state = ps.log.View()
	if earlier != nil && len(jobrecord.ChangedNames(earlier, ps.state, tablecatalog.ViewPrefix)) == 0 {
		return ps.state
	}
	ps.readers = map[string][]*sourceReader{}
	ps.byTable = map[meta.TableID]*sourceReader{}
	for id := range definedIDs(ps.state) {
		d, err := loadDefinition(ps.state, id)
		if err != nil { // it does not run, and reports that itself
			continue
		}
		r := &sourceReader{table: id, sources: d.Planned.Sources, mayKeepExpired: !d.DropsExpired && d.Planned.onlyReadsChanges()}
		r.readsRemoved = d.takesOutRemoved() && !d.Paused
		r.readsChanges = d.Planned.Kind != protocol.PlanFull && !d.Paused
		r.interval = d.interval()
		ps.byTable[id] = r
		for _, source := range d.Planned.Sources {
			ps.readers[source] = append(ps.readers[source], r)
		}
	}
	return ps.state
}
