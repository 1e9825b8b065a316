package lakehost

import (
	"math"
	"time"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
)

// An owner skips the rounds that would find nothing to do. A closed bucket gets no rows without a change of the metadata, so once the
// lake has all rows of closed buckets, the owner sleeps until the metadata of its table changes, or until snapshots or files expire.

// startsPerSecond paces the first rounds of idle lakes after a start or a failover, each of which reads the store.
const startsPerSecond = 200

// maxRounds bounds the memory of rounds when thousands are due. The others try again after roundRetry, or up to twice as long.
const (
	maxRounds  = 128
	roundRetry = time.Second
)

// forever is the time to sleep if nothing will expire.
const forever time.Duration = math.MaxInt64

// sleep is the state of an owner between the start of one round and that of the next. owner.mu guards it.
type sleep struct {
	lastRound time.Time
	interval  time.Duration
	// hasChanged is set once the metadata of the table has changed after lastRound.
	hasChanged bool
	// isQuiet is set while the owner sleeps and the lake has all rows.
	isQuiet bool
	// alarm is set while the owner's job is suspended. It is due at alarmAt.
	alarm   *time.Timer
	alarmAt time.Time
}

// isClosed reports whether no bucket of a table is open on any node.
func isClosed(view *meta.State, t *meta.Table) bool {
	for p := range t.Partitions() {
		for _, b := range p.Buckets() {
			if s, _ := view.Stream(b.Stream); s.Opened {
				return false
			}
		}
	}
	return true
}

// hasAllRows reports whether all buckets are closed, and the lake has their rows.
func (r *round) hasAllRows() bool {
	view := r.host.o.Meta.View()
	t, exists := view.TableByID(r.table.ID)
	if !exists || !isClosed(view, t) {
		return false
	}
	for _, b := range allBuckets(t) {
		bucket, _ := view.Bucket(b.id)
		s, _ := view.Stream(bucket.Stream)
		from, err := r.host.missingFrom(t, r.lake, b.id)
		if err != nil || from < s.End {
			return false
		}
	}
	return true
}

// quietTime returns for how long later rounds would do nothing unless the metadata changes, and false if the next one has work. began
// is the start of the round by the host's clock. The caller has the turn.
func (r *round) quietTime(began time.Time) (_ time.Duration, isQuiet bool) {
	if !r.isMaintained || r.owner.rewrite != nil || r.owner.failure() != nil || !r.hasAllRows() {
		return 0, false
	}
	if policy := r.host.o.Policy; policy.IsExpiryPaused() || r.lake.IsAhead(policy) { // nothing would wake it when that ends
		return 0, false
	}
	if lacksTrims(r.host.o.Meta.View(), r.table.Table, r.lake) { // nor when the views have passed the rows that it keeps for them
		return 0, false
	}
	if r.table.Options.RetentionMs > 0 {
		if expiring, failed := r.evicted(); len(expiring)+len(failed) > 0 {
			return 0, false
		}
	}
	quietFor, now := forever, r.host.o.Now()
	if due, exists := r.lake.NextUpkeep(r.host.definition(r.table), r.host.o.Policy, began); exists {
		quietFor = due.Sub(now)
	}
	if due, exists := r.owner.sweeper.Next(r.lake, r.host.o.Policy); exists {
		quietFor = min(quietFor, due.Sub(now))
	}
	return quietFor, true
}

// fallAsleep suspends the job for at most some time, unless the metadata has changed during the round. After true, Run must return.
func (o *owner) fallAsleep(d time.Duration) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.sleep.hasChanged {
		return false
	}
	o.sleep.isQuiet = true
	o.suspendLocked(d)
	return true
}

// mayRunRound reports whether there is memory for one more round, or somebody waits for it.
func (o *owner) mayRunRound() bool {
	if o.host.rounds.Load() < maxRounds {
		return true
	}
	select {
	case <-o.wake: // it would end the postponement at once
	default:
	}
	isLoading := o.loads.waiting()
	o.mu.Lock()
	defer o.mu.Unlock()
	return isLoading || len(o.waiters) > 0
}

// postpone suspends the job before a round. Run must then return.
func (o *owner) postpone(d time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.sleep = sleep{lastRound: time.Now(), interval: time.Second}
	o.suspendLocked(d)
}

func (o *owner) suspendLocked(d time.Duration) {
	o.sleep.alarm = time.AfterFunc(d, o.rouse)
	o.sleep.alarmAt = time.Now().Add(d)
	o.job.Suspend()
	if len(o.wake) > 0 { // the Resume of that call came too early
		o.job.Resume()
	}
}

// noteChange makes the next round take place at its usual time, as if the owner had never slept.
func (o *owner) noteChange() {
	o.mu.Lock()
	defer o.mu.Unlock()
	s := &o.sleep
	s.hasChanged = true
	if s.isQuiet {
		s.isQuiet = false
		o.complete = o.host.o.Now()
	}
	if s.alarm == nil {
		return
	}
	if next := s.interval - time.Since(s.lastRound)%s.interval; next < time.Until(s.alarmAt) {
		s.alarm.Reset(next)
		s.alarmAt = time.Now().Add(next)
	}
}

// rouse starts a round now, or after the one under way. It does not block.
func (o *owner) rouse() {
	supervisor.Wake(o.wake)
	o.job.Resume()
}

func (o *owner) endSleep() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.sleep.alarm != nil {
		o.sleep.alarm.Stop()
	}
	if o.sleep.isQuiet {
		o.complete = o.host.o.Now()
	}
	o.sleep = sleep{}
}

// lagLocked returns the time since the lake last had all rows.
func (o *owner) lagLocked() time.Duration {
	if o.sleep.isQuiet {
		return 0
	}
	return max(o.host.o.Now().Sub(o.complete), 0)
}
