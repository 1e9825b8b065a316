package lakehost

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketable"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/lakestate"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	// callTimeout bounds a change of the metadata.
	callTimeout = time.Minute
	// stepTimeout bounds the reading and writing for one commit.
	stepTimeout = time.Hour
)

// round is one turn of an owner: it commits new rows, then trims and compactions.
type round struct {
	host  *Host
	owner *owner
	table *tablecatalog.Table
	state lakestate.State
	lake  *laketable.Table // that state names; nil if the table has none
	// incomplete names the buckets whose new rows the round could not commit.
	incomplete error
	sizes      map[meta.PartitionID]roundSize
	// outdated names the files that a purge rewrites for their dropped columns.
	outdated map[string]bool
	// isLoaded is set if engines have asked for the round.
	isLoaded bool
	// isWhole says that the commit which completes the round leaves all rows of each SQL statement or none.
	isWhole bool
	// isMaintained is set once trims and compaction have nothing left to do.
	isMaintained bool
}

// run returns an error that stops the whole round. Those of single buckets are reported as parts of the owner's job.
func (r *round) run(ctx context.Context, copyRows bool) error {
	began := r.host.o.Now()
	if err := r.open(ctx); err != nil {
		return err
	}
	if !r.table.Options.Lake {
		r.owner.copying.report(r.table.Table, nil, nil)
	}
	if r.lake == nil {
		r.owner.maintaining.report(r.table.Table, nil, nil)
		return nil
	}
	if !r.state.Published() { // so that engines find a table that has no rows
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		if err := r.commit(ctx, nil, time.Time{}); err != nil {
			return err
		}
	}
	if err := r.rewriteOutdated(ctx); err != nil {
		return err
	}
	if r.table.Options.Lake && (copyRows || r.hasAllRows()) { // without rows, it only commits what else is due
		if err := r.copyRows(ctx, began); err != nil {
			return err
		}
	}
	failed, err := r.trim(ctx)
	if err != nil {
		return err
	}
	r.owner.loads.finish(cmp.Or(r.incomplete, failed.join(r.table.Table)))
	if r.holdsUpWrites() {
		return nil
	}
	return r.maintain(ctx)
}

// holdsUpWrites reports whether a rebuild has paused the writes to a table until this one, its successor, has an exact lake.
func (r *round) holdsUpWrites() bool {
	if r.table.Lifecycle.Phase != tablecatalog.Staged {
		return false
	}
	owner, err := r.host.o.Catalog.Table(r.table.Lifecycle.Owner)
	return err == nil && owner.Lifecycle.Phase.IsPaused()
}

// refresh learns the table's options and all schemas that its rows can have by now.
func (r *round) refresh(ctx context.Context) (err error) {
	if err := jobrecord.CatchUp(ctx, r.host.o.Meta); err != nil {
		return err
	}
	r.table, err = r.host.o.Catalog.ByID(r.owner.id)
	return err
}

// open loads the committed state, after creating or dropping the lake as the table's options ask.
func (r *round) open(ctx context.Context) (err error) {
	if err := r.refresh(ctx); err != nil {
		return err
	}
	r.state, err = lakestate.Get(r.host.o.Meta.View(), r.table.ID)
	if err != nil {
		return err
	}
	switchedOff := r.state.Version != 0 && !r.table.Options.Lake
	if r.state.Dropped || switchedOff {
		if err := r.dropUnlessNeeded(ctx); err != nil {
			return err
		}
	}
	if r.state.Version == 0 && r.table.Options.Lake { // stored before any file is written, so that a drop finds them
		if err := r.swap(ctx, lakestate.State{Prefix: newPrefix(cmp.Or(r.table.Lifecycle.Owner, r.table.Name)), Backfilling: r.table.Lifecycle.LakeAdded}); err != nil {
			return err
		}
	}
	if r.state.Version != 0 {
		ctx, cancel := context.WithTimeout(ctx, stepTimeout)
		defer cancel()
		r.lake, err = r.host.load(ctx, r.table.ID, r.state)
	}
	return adviseRepair(err)
}

// newPrefix returns a prefix that a table which is created again, or in a copy of the cluster, does not get.
func newPrefix(name string) string {
	database, table := protocol.SplitName(name)
	return fmt.Sprintf("lake/%s/%s-%s/", database, table, strings.ToLower(rand.Text()[:10]))
}

// swap replaces the state that the round has read.
func (r *round) swap(ctx context.Context, next lakestate.State) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	next.Version = r.state.Version
	next, err := lakestate.Swap(ctx, r.host.o.Meta, r.table.ID, next)
	if err == nil {
		r.state = next
	}
	return err
}

// commit adds changes to the lake, and whatever else is due: the newest schema and the expiry of snapshots. complete is
// zero unless the lake then has all rows acknowledged before that time.
func (r *round) commit(ctx context.Context, changes []laketable.Change, complete time.Time) error {
	if len(changes) > 0 {
		if err := r.refresh(ctx); err != nil {
			return err
		}
	}
	definition := r.host.definition(r.table)
	definition.Incomplete = definition.Incomplete || r.state.Backfilling
	var err error
	if definition.Replaces, err = r.replacedLake(ctx); err != nil {
		return err
	}
	var next *laketable.Table
	err = r.host.committing(ctx, func() (err error) {
		next, err = r.lake.Commit(ctx, definition, changes, r.commitPolicy())
		return err
	})
	endsBackfill := r.state.Backfilling && !complete.IsZero()
	endsSplit := r.state.MaySplitLoad && r.isWhole && !complete.IsZero()
	if err != nil || (next == r.lake && !endsBackfill && !endsSplit) {
		return err
	}
	return r.publish(ctx, next, complete)
}

// replacedLake returns the identity that the lake of a rebuild's staged table takes over. It is zero for any other, and if the old
// lake is damaged, which a rebuild may be meant to end.
func (r *round) replacedLake(ctx context.Context) (none laketable.Identity, _ error) {
	if r.table.Lifecycle.Phase != tablecatalog.Staged {
		return none, nil
	}
	view := r.host.o.Meta.View()
	owner, exists := view.Table(r.table.Lifecycle.Owner)
	if !exists || owner.ID == r.table.ID { // the swap has just happened
		return none, nil
	}
	state, err := lakestate.Get(view, owner.ID)
	if err != nil || !state.Published() {
		return none, nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	storage, err := r.host.storage(ctx, state.Prefix)
	if err != nil {
		return none, err
	}
	identity, err := laketable.ReadIdentity(ctx, storage, pointerOf(state))
	if laketable.IsStoreFailure(err) {
		return none, err
	}
	return identity, nil
}

// publish makes the next version of the lake its current one.
func (r *round) publish(ctx context.Context, next *laketable.Table, complete time.Time) error {
	stats := next.Stats()
	s := r.state
	s.MetadataKey = s.Prefix + next.Pointer()
	s.MetadataLocation = next.MetadataURL()
	s.Files = stats.DataFiles + stats.DeleteFiles
	s.Bytes = stats.Bytes
	s.CommittedMs = r.host.o.Now().UnixMilli()
	if !complete.IsZero() {
		s.CompleteMs = complete.UnixMilli()
		s.Backfilling = false
	}
	switch {
	case r.isWhole && !complete.IsZero():
		s.MaySplitLoad = false
	case tablecatalog.LastCommit(r.host.o.Meta.View(), r.table.ID) != 0 && hasAdvanced(r.lake, next):
		s.MaySplitLoad = true
	}
	if err := r.swap(ctx, s); err != nil {
		return err
	}
	r.lake = next
	r.host.remember(r.table.ID, s, next)
	r.owner.mu.Lock()
	defer r.owner.mu.Unlock()
	r.owner.commits++
	return nil
}

// commitPolicy returns the host's policy, and notes for how long the lake has been ahead of the clock.
func (r *round) commitPolicy() laketable.Policy {
	policy := r.host.o.Policy
	switch {
	case !r.lake.IsAhead(policy):
		r.owner.aheadSince = time.Time{}
	case r.owner.aheadSince.IsZero():
		r.owner.aheadSince = time.Now()
	default:
		policy.AheadFor = time.Since(r.owner.aheadSince)
	}
	return policy
}
