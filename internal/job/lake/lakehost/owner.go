package lakehost

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketable"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/lakestate"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// maxPause is the longest time between two rounds, so that retention and deletions go on whatever the freshness.
const maxPause = 5 * time.Minute

// sweepPart is the part of an owner's job that deletes files. A round that fails is reported as [supervisor.Whole].
const sweepPart = "deleting unused files"

var errMoved = tableservice.Errorf(tableservice.Unavailable, "the lake has another owner now")

// owner is the worker that runs the rounds of one table.
type owner struct {
	host  *Host
	job   *supervisor.Job
	id    meta.TableID
	name  string
	wake  chan struct{}
	loads loadQueue
	holds holds
	// startDelay is the wait before the first round. Only Run uses it.
	startDelay time.Duration
	// replaced is nil before the first plan that looks for positions.
	replaced atomic.Pointer[replacedRows]

	// turn is held by a round, a repair or a purge, and guards the fields after it.
	turn        chan struct{}
	sweeper     laketable.Sweeper
	sweptPrefix string
	rewrite     *laketable.Rewrite // nil unless one is unfinished
	relisting   relisting
	aheadSince  time.Time // since when the lake's times lie in the future, on the monotonic clock; zero if they do not
	copying     *bucketParts
	maintaining *bucketParts

	mu        sync.Mutex
	freshness time.Duration // 0 if the lake is switched off
	altered   bool          // the owner or the freshness is new
	waiters   []chan<- error
	complete  time.Time // the lake has all rows that were acknowledged before it
	commits   int64
	sleep     sleep
}

func (h *Host) newOwner(t *tablecatalog.Table, job *supervisor.Job) *owner {
	job.Label("lake", t.Name)
	o := &owner{
		host:      h,
		job:       job,
		id:        t.ID,
		name:      t.Name,
		wake:      make(chan struct{}, 1),
		freshness: freshnessOf(t),
		altered:   true,
		complete:  h.o.Now(),
	}
	o.turn = make(chan struct{}, 1)
	o.copying = newBucketParts(job, "copying")
	o.maintaining = newBucketParts(job, "maintaining")
	state, _ := lakestate.Get(h.o.Meta.View(), t.ID) // the first round reports the error
	if state.CompleteMs > 0 {
		o.complete = time.UnixMilli(state.CompleteMs)
	}
	return o
}

func freshnessOf(t *tablecatalog.Table) time.Duration {
	return time.Duration(t.Options.LakeFreshnessMs) * time.Millisecond
}

// follow ends the sleep of an owner whose table, buckets or lake have changed. A new freshness takes effect at once.
func (o *owner) follow(t *tablecatalog.Table) {
	o.noteChange()
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.freshness != freshnessOf(t) {
		o.freshness = freshnessOf(t)
		o.altered = true
		o.rouse()
	}
}

// roundPlan is what a round is to do.
type roundPlan struct {
	waiters  []chan<- error
	copyRows bool
	isLoaded bool
	// interval is the time from the start of this round to that of the next.
	interval time.Duration
}

// plan takes the waiters of the next round.
func (o *owner) plan() roundPlan {
	failing := len(o.job.Failures()) > 0
	select {
	case <-o.wake: // this round does what that has asked for
	default:
	}
	loaded := o.loads.begin()
	o.mu.Lock()
	defer o.mu.Unlock()
	p := roundPlan{waiters: o.waiters, copyRows: true, isLoaded: loaded, interval: o.freshness}
	if o.freshness <= 0 || o.freshness > maxPause {
		staleByNextRound := o.host.o.Now().Sub(o.complete) > o.freshness-maxPause
		p.copyRows = o.altered || loaded || len(o.waiters) > 0 || failing || staleByNextRound
		p.interval = maxPause
	}
	o.waiters = nil
	o.altered = false
	o.sleep = sleep{lastRound: time.Now(), interval: p.interval}
	return p
}

// Run implements [supervisor.Worker].
func (o *owner) Run(ctx context.Context) error {
	o.endSleep()
	if delay := o.startDelay; delay > 0 && ctx.Err() == nil {
		o.startDelay = 0
		o.postpone(delay)
		return nil
	}
	for ctx.Err() == nil {
		if !o.mayRunRound() {
			o.postpone(roundRetry + rand.N(roundRetry))
			return nil
		}
		if o.takeTurn(ctx) != nil {
			break
		}
		began, now := time.Now(), o.host.o.Now()
		p := o.plan()
		r := &round{host: o.host, owner: o}
		err := o.runRound(ctx, r, p)
		if !laketable.IsStoreFailure(err) && o.replaceLostManifests(ctx) {
			r = &round{host: o.host, owner: o}
			err = o.runRound(ctx, r, p)
		}
		pause := o.copying.untilRetry(p.interval - time.Since(began))
		quietFor, isQuiet := r.quietTime(now)
		o.endTurn()
		if ctx.Err() != nil {
			return nil // the waiters see that the job is done
		}
		if err != nil {
			pause = o.job.Backoff(supervisor.Whole)
		} else if retry := o.job.Backoff(sweepPart); retry > 0 {
			pause = min(pause, retry)
		}
		p.answer(cmp.Or(err, r.incomplete))
		if isQuiet && o.fallAsleep(max(quietFor, pause)) {
			o.host.closeIfManyAreOpen(o.id)
			break
		}
		if !o.job.Wait(ctx, pause, o.wake) {
			break
		}
	}
	return nil
}

// runRound commits, and then deletes unused files. It returns the error of committing.
func (o *owner) runRound(ctx context.Context, r *round, p roundPlan) error {
	o.host.rounds.Add(1)
	defer o.host.rounds.Add(-1)
	r.isLoaded = p.isLoaded
	err := o.job.Try(ctx, supervisor.Whole, func(ctx context.Context) error {
		for {
			// If a column was widened or added during the round, the next try begins by rewriting the files.
			if err := r.run(ctx, p.copyRows); !errors.Is(err, laketable.ErrNeedsRewrite) {
				return err
			}
		}
	})
	if ctx.Err() == nil {
		o.loads.finish(err)
	}
	if err == nil && o.job.Backoff(sweepPart) == 0 {
		_ = o.job.Try(ctx, sweepPart, r.sweep) // Try has reported it
	}
	return err
}

// answer gives the waiters the result of their round.
func (p roundPlan) answer(err error) {
	for _, waiter := range p.waiters {
		waiter <- ownersError(err)
	}
}

// ownersError makes those who wait for a round ask again who the owner is, if it has lost against another commit.
func ownersError(err error) error {
	if errors.Is(err, lakestate.ErrConflict) || tableservice.KindOf(err) == tableservice.Aborted {
		return errMoved
	}
	return err
}

// failure returns why parts of the lake's work fail, or nil.
func (o *owner) failure() error {
	var errs []error
	for _, failure := range o.job.Failures() {
		errs = append(errs, failure)
	}
	return joinFirst(errs)
}

// Sync runs a round of a table that this node owns, and returns once the lake has all rows that were acknowledged before.
func (h *Host) Sync(ctx context.Context, id meta.TableID) error {
	o, err := h.ownerOf(ctx, id)
	if err != nil {
		return err
	}
	result := make(chan error, 1)
	o.mu.Lock()
	o.waiters = append(o.waiters, result)
	o.mu.Unlock()
	o.rouse()
	select {
	case err := <-result:
		return err
	case <-o.job.Done():
		return errMoved
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
