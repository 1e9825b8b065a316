package partition

import "context"

// Deletion says that a leader has deleted the records below an offset. The zero value deletes nothing.
type Deletion struct {
	Below       int64
	LeaderEpoch int32
}

// AwaitLogStart waits until no election can bring back the records below offset. Every in-sync replica has then deleted them. So
// have all others, or else the assignment has the [Deletion]. The error is [ErrNotLeader] or the context's.
func (r *Replica) AwaitLogStart(ctx context.Context, offset int64) error {
	w := NewWaker()
	r.log.front.Watch(w)
	defer r.log.front.Unwatch(w)
	for r.log.front.Leads() {
		done, mustStore := r.checkLogStart(offset)
		if done {
			return nil
		}
		if mustStore {
			r.options.CaughtUp()
		}
		select {
		case <-w.C():
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return ErrNotLeader
}

func (r *Replica) checkLogStart(offset int64) (done, mustStore bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.tracker == nil || r.tracker.LogStart(offset) < offset {
		return false, false
	}
	if r.tracker.AllStartAt(offset) || r.isStoredLocked(offset) {
		return true, false
	}
	mustStore = offset > r.wantedDeletion
	r.wantedDeletion = max(r.wantedDeletion, offset)
	return false, mustStore
}

// isStoredLocked disregards a deletion of an earlier epoch, since an unclean election may have assigned its offsets again.
func (r *Replica) isStoredLocked(offset int64) bool {
	return r.storedDeletion.LeaderEpoch == r.log.front.epoch.Load() && r.storedDeletion.Below >= offset
}

// ProposeDeletion returns what the leader must store in the assignment for [Replica.AwaitLogStart] to end, and false if nothing.
func (r *Replica) ProposeDeletion() (Deletion, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.wantedDeletion == 0 || r.isStoredLocked(r.wantedDeletion) {
		return Deletion{}, false
	}
	return Deletion{Below: r.wantedDeletion, LeaderEpoch: r.log.front.epoch.Load()}, true
}

// repeatDeletion makes a new leader, whose epoch has begun, delete what it may have missed as a follower. Records of epochs after
// the deletion stay: they can lie below its offset if an unclean election chose a shorter log.
func (r *Replica) repeatDeletion(d Deletion) error {
	l := r.log
	_, end := l.store.EndOffsetForEpoch(d.LeaderEpoch)
	start := min(d.Below, end)
	if start <= l.store.LogStart() {
		return nil
	}
	if reached, err := l.store.TrimTo(start); reached < start { // files that it fails to delete go with the next trim
		r.noteWriteFailure()
		return l.front.storageError("delete records", err, false)
	}
	l.scheduleUpkeep()
	return nil
}
