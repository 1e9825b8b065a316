package lakehost

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketable"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/lakestate"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const maxFindings = 100

// Repair examines the lake of a table that this node owns, and if asked to commits a version that is sound. It reads the files while
// rounds go on, and stops those only to rebuild.
func (h *Host) Repair(ctx context.Context, id meta.TableID, request flightrpc.RepairTable) (result protocol.Repair, err error) {
	findings, err := h.findDamage(ctx, id, request.Quick)
	if err != nil {
		return result, err
	}
	err = h.betweenRounds(ctx, id, func(ctx context.Context, r *round) error {
		work := &repair{round: r, execute: request.Execute}
		err := work.run(ctx, findings)
		result = work.result
		return err
	})
	return result, err
}

func (h *Host) findDamage(ctx context.Context, id meta.TableID, quick bool) (findings []laketable.Finding, err error) {
	state, err := lakestate.Get(h.o.Meta.View(), id)
	if err != nil || !state.Published() {
		return nil, err
	}
	t, err := h.o.Catalog.ByID(id)
	if err != nil {
		return nil, err
	}
	survey, err := h.examine(ctx, t, state, depthOf(!quick), nil)
	if err != nil {
		return nil, err
	}
	return survey.Findings, nil
}

func depthOf(deep bool) laketable.Depth {
	if deep {
		return laketable.Contents
	}
	return laketable.Footers
}

func (h *Host) examine(
	ctx context.Context, t *tablecatalog.Table, state lakestate.State, depth laketable.Depth, earlier []laketable.Finding,
) (*laketable.Survey, error) {
	storage, err := h.storage(ctx, state.Prefix)
	if err != nil {
		return nil, err
	}
	return laketable.Examine(ctx, storage, pointerOf(state), definitionOf(t), laketable.ExamineOptions{Depth: depth, Earlier: earlier, Admit: h.admitFile})
}

func pointerOf(s lakestate.State) string { return strings.TrimPrefix(s.MetadataKey, s.Prefix) }

// repair is the part of [Host.Repair] that runs in place of a round.
type repair struct {
	round   *round
	execute bool
	// unattended allows only the replacement of manifests, if that loses no row. It keeps the snapshots that can be read.
	unattended bool
	committed  bool
	survey     *laketable.Survey
	result     protocol.Repair
}

func (p *repair) run(ctx context.Context, earlier []laketable.Finding) (err error) {
	r := p.round
	if err := r.refresh(ctx); err != nil {
		return err
	}
	r.state, err = lakestate.Get(r.host.o.Meta.View(), r.table.ID)
	if err != nil || !r.state.Published() {
		return err
	}
	if p.survey, err = r.host.examine(ctx, r.table, r.state, laketable.Sizes, earlier); err != nil {
		return err
	}
	p.result.Damaged = len(p.survey.Findings)
	for _, f := range p.survey.Findings[:min(p.result.Damaged, maxFindings)] {
		p.result.Findings = append(p.result.Findings, f.String())
	}
	if p.unattended {
		if !p.survey.LacksOnlyManifests() {
			return nil
		}
		if err := p.survey.KeepHistory(ctx); err != nil {
			return err
		}
	}
	var rebuild rebuilder = &keyedRebuild{repair: p}
	if !r.table.Keyed() {
		rebuild = &logRebuild{repair: p}
	}
	rebuilds, err := rebuild.plan(ctx)
	if err != nil {
		return err
	}
	p.result.Needed = rebuilds || p.result.Damaged > 0
	p.result.ExpiredSnapshots = p.survey.SnapshotsToExpire(rebuilds)
	if !p.result.Needed || !p.execute || p.needsOperator() {
		return nil
	}
	if rebuilds {
		err = p.commitRebuild(ctx, rebuild)
	} else {
		err = p.expireUnsound(ctx)
	}
	if p.committed {
		r.owner.forgetFailures(r.table.Table)
	}
	return err
}

func (p *repair) needsOperator() bool { return p.unattended && len(p.result.Lost) > 0 }

// rebuilder makes the buckets of a lake anew.
type rebuilder interface {
	// plan fills in the repair's result, and reports whether the current snapshot has to be replaced. It writes nothing.
	plan(ctx context.Context) (bool, error)
	// write returns a change for each bucket that has rows.
	write(ctx context.Context) ([]laketable.Change, error)
}

func (p *repair) commitRebuild(ctx context.Context, rebuild rebuilder) error {
	changes, err := rebuild.write(ctx)
	if err != nil || p.needsOperator() {
		return err
	}
	err = p.round.commitRebuilt(ctx, p.survey, changes)
	p.committed = err == nil
	return err
}

// commitRebuilt commits a version that consists of some changes alone.
func (r *round) commitRebuilt(ctx context.Context, survey *laketable.Survey, changes []laketable.Change) (err error) {
	if r.lake, err = survey.Emptied(ctx); err != nil {
		return err
	}
	return r.commit(ctx, changes, time.Time{})
}

// expireUnsound repairs a lake of which only earlier snapshots or metadata files are damaged.
func (p *repair) expireUnsound(ctx context.Context) error {
	r := p.round
	lake, err := r.host.load(ctx, r.table.ID, r.state)
	if err != nil {
		return err
	}
	r.lake = lake.WithoutUnsoundSnapshots(p.survey)
	err = r.commit(ctx, nil, time.Time{})
	p.committed = err == nil
	return err
}

// forgetFailures ends the backoff of the work that a repair has made possible again. The caller has the turn.
func (o *owner) forgetFailures(t *meta.Table) {
	o.copying.report(t, nil, nil)
	o.maintaining.report(t, nil, nil)
	o.sweeper = laketable.Sweeper{}
	o.job.Report(sweepPart, nil)
	o.job.Report(supervisor.Whole, nil)
	o.mu.Lock()
	defer o.mu.Unlock()
	o.altered = true
	supervisor.Wake(o.wake)
}

// highWatermarks sets the ends of some buckets.
func (p *repair) highWatermarks(ctx context.Context, buckets []target) error {
	h := p.round.host
	failed := h.eachBucket(buckets, func(i int) (err error) {
		buckets[i].end, err = h.leaders.HighWatermark(ctx, buckets[i].id)
		return err
	})
	return failed.join(p.round.table.Table)
}

// keyedRebuild writes the damaged buckets of a primary-key table anew from their current rows, which are always whole.
type keyedRebuild struct {
	repair *repair
	sound  []laketable.Bucket
	others []target
}

func (k *keyedRebuild) plan(ctx context.Context) (bool, error) {
	p := k.repair
	if p.survey.CurrentIsSound() {
		return false, nil
	}
	for _, b := range allBuckets(p.round.table.Table) {
		if p.survey.HasAllOf(bucketOf(b.id)) {
			k.sound = append(k.sound, bucketOf(b.id))
		} else {
			k.others = append(k.others, b)
		}
	}
	for b := range p.survey.Offsets() {
		if b.IsShared() && p.survey.HasAllOf(b) {
			k.sound = append(k.sound, b)
		}
	}
	p.result.Rewritten = len(k.others)
	return true, p.highWatermarks(ctx, k.others)
}

func (k *keyedRebuild) write(ctx context.Context) (changes []laketable.Change, err error) {
	r := k.repair.round
	for _, b := range k.sound {
		change, err := k.repair.survey.Keep(ctx, b)
		if err != nil {
			return nil, err
		}
		changes = append(changes, change)
	}
	written, failed := r.write(ctx, k.others, task{Rebuild: true})
	return append(changes, written...), failed.join(r.table.Table)
}

// logRebuild puts the buckets of a log table together from the files in the store and from the logs.
type logRebuild struct {
	repair  *repair
	buckets []salvagedBucket
}

type salvagedBucket struct {
	target   target
	salvage  *laketable.Salvage
	logStart int64
}

func (l *logRebuild) plan(ctx context.Context) (bool, error) {
	p := l.repair
	r := p.round
	view := r.host.o.Meta.View()
	offsets := p.survey.Offsets()
	buckets := allBuckets(r.table.Table)
	if offsets == nil { // engines must not see fewer rows than before
		if err := p.highWatermarks(ctx, buckets); err != nil {
			return false, err
		}
	}
	rebuilds := !p.survey.CurrentIsSound()
	for _, b := range buckets {
		needs, err := needsOf(view, b.id)
		if err != nil {
			return false, err
		}
		offset := offsets[bucketOf(b.id)]
		b.end = max(b.end, offset, needs.onlyInLake.To, needs.onlyInLake.From)
		wanted := laketable.Range{From: needs.onlyInLake.From, To: b.end}
		salvage, err := p.survey.Salvage(ctx, bucketOf(b.id), wanted)
		if err != nil {
			return false, err
		}
		l.buckets = append(l.buckets, salvagedBucket{target: b, salvage: salvage, logStart: needs.logStart})
		lost := l.account(l.buckets[len(l.buckets)-1])
		listed := p.survey.Gaps(bucketOf(b.id), wanted)
		behindLog := needs.onlyInLake.Rows() > 0 && offset < needs.onlyInLake.To
		rebuilds = rebuilds || behindLog || lost < rowsIn(listed)
	}
	if !rebuilds {
		p.result.RowsFromFiles = 0 // those of trims that the next round applies
	}
	return rebuilds, nil
}

// account adds a bucket to the repair's result, and returns how many of its rows are lost.
func (l *logRebuild) account(b salvagedBucket) (lost int64) {
	result := &l.repair.result
	result.RowsFromFiles += b.salvage.RecoveredRows()
	for _, gap := range b.salvage.Gaps {
		gone := laketable.Range{From: gap.From, To: min(gap.To, b.logStart)}
		l.addLost(b.target.id, gone)
		lost += gone.Rows()
		result.RowsFromLog += gap.Rows() - gone.Rows()
	}
	return lost
}

func (l *logRebuild) addLost(id meta.BucketID, lost laketable.Range) {
	if lost.Rows() == 0 {
		return
	}
	var key string
	if partition, exists := l.repair.round.table.Partition(id.Partition); exists {
		key = partition.Key
	}
	result := &l.repair.result
	result.Lost = append(result.Lost, protocol.LostRange{Partition: key, Bucket: id.Bucket, From: lost.From, To: lost.To})
}

func rowsIn(ranges []laketable.Range) (rows int64) {
	for _, r := range ranges {
		rows += r.Rows()
	}
	return rows
}

func (l *logRebuild) write(ctx context.Context) (changes []laketable.Change, err error) {
	r := l.repair.round
	l.repair.result.Lost = nil // rows may have left the log since the plan
	for _, b := range l.buckets {
		change, err := l.writeBucket(ctx, b)
		if _, exists := r.host.o.Meta.View().Bucket(b.target.id); !exists {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", bucketName(r.table.Table, b.target.id), err)
		}
		changes = append(changes, change)
	}
	return changes, nil
}

func (l *logRebuild) writeBucket(ctx context.Context, b salvagedBucket) (change laketable.Change, err error) {
	p := l.repair
	err = p.round.host.admitted(ctx, taskBytes, func() (err error) {
		change, err = b.salvage.Write(ctx, b.target.end)
		return err
	})
	if err != nil {
		return change, err
	}
	lostBefore := len(p.result.Lost)
	for _, gap := range b.salvage.Gaps {
		var copied []laketable.Range
		if gap.To > b.logStart {
			if copied, err = l.copyFromLog(ctx, b.target.id, gap, &change); err != nil {
				return change, err
			}
		}
		for _, lost := range gap.Without(copied) {
			l.addLost(b.target.id, lost)
		}
	}
	if len(p.result.Lost) == lostBefore {
		return change, nil
	}
	keys, err := b.salvage.Quarantine(ctx)
	p.result.Quarantined = append(p.result.Quarantined, keys...)
	return change, err
}

// copyFromLog adds to a change what a bucket's log has of some offsets, and returns those.
func (l *logRebuild) copyFromLog(ctx context.Context, id meta.BucketID, wanted laketable.Range, into *laketable.Change) (copied []laketable.Range, err error) {
	for wanted.Rows() > 0 {
		part, err := askLeader[laketable.Change](ctx, l.repair.round.host, l.repair.round.state, id, task{Rebuild: true, From: wanted.From, End: wanted.To})
		if err != nil || part == nil {
			return copied, err
		}
		if part.To <= wanted.From {
			return nil, tableservice.Errorf(tableservice.Internal, "no rows were written from offset %d", wanted.From)
		}
		written := laketable.Range{From: part.To, To: part.To}
		for _, f := range part.Added {
			written.From -= f.Rows
		}
		into.Added = append(into.Added, part.Added...)
		copied = append(copied, written)
		wanted.From = part.To
	}
	return copied, nil
}
