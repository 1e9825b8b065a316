// Package isr holds a partition leader's rules: which offsets are committed, and which followers are in sync. It does no
// I/O and reads no clock, so that a simulation can run the same code as the server.
package isr

import (
	"slices"
	"time"
)

// Fetch is what a follower's request says about it.
type Fetch struct {
	Node        int32
	BrokerEpoch uint64
	// Offset is the end of the follower's durable log, which does not diverge from the leader's.
	Offset   int64
	LogStart int64
}

// Log is where the leader's own log stands.
type Log struct{ Start, HighWatermark, End int64 }

// Assignment is one version of what the metadata says about a partition.
type Assignment struct {
	Version                    uint32
	Replicas, InSync, Eligible []int32
	// Watermark is the high watermark at which commits stopped because replicas are eligible, or nil if it is unknown.
	Watermark *int64
}

type follower struct {
	Fetch
	caughtUp  time.Time // it has everything that the leader had then
	fetched   time.Time
	moved     time.Time // its offset changed
	leaderEnd int64     // when it fetched
}

// Tracker is the leader's state for one leader epoch. It is not safe for concurrent use.
type Tracker struct {
	self       int32
	epochStart int64
	elected    time.Time
	version    uint32
	inSync     []int32
	eligible   []int32
	watermark  *int64 // see [Assignment]
	// joining were proposed for the in-sync set. The proposal may commit at any time until the version changes, so they
	// already hold back the high watermark.
	joining   []int32
	followers []follower
}

// New begins a leader epoch at the given log end. The caller calls [Tracker.Update] next.
func New(self int32, logEnd int64, now time.Time) *Tracker {
	return &Tracker{self: self, epochStart: logEnd, elected: now}
}

// Update applies a version of the partition's assignment. It keeps the slices.
func (t *Tracker) Update(a Assignment) {
	if a.Version <= t.version {
		return
	}
	t.version, t.inSync, t.joining = a.Version, a.InSync, nil
	t.eligible, t.watermark = a.Eligible, a.Watermark
	t.followers = slices.DeleteFunc(t.followers, func(f follower) bool { return !slices.Contains(a.Replicas, f.Node) })
	for _, node := range a.Replicas {
		if node != t.self && t.follower(node) == nil {
			t.followers = append(t.followers, follower{Node: node, Offset: -1, caughtUp: t.elected})
		}
	}
}

func (t *Tracker) follower(node int32) *follower {
	for i := range t.followers {
		if t.followers[i].Node == node {
			return &t.followers[i]
		}
	}
	return nil
}

// IsCurrent reports whether a high watermark is at least that of every earlier leader. They may have committed everything below
// the start of the epoch, unless one of them has stored where it stopped.
func (t *Tracker) IsCurrent(highWatermark int64) bool {
	if t.watermark != nil && highWatermark >= *t.watermark {
		return true
	}
	return highWatermark >= t.epochStart
}

// ShouldStore reports whether the high watermark belongs into the successor of a version of the assignment: it is current, and
// cannot rise while replicas are eligible.
func (t *Tracker) ShouldStore(version uint32, highWatermark int64) bool {
	return version == t.version && len(t.eligible) > 0 && t.watermark == nil && t.IsCurrent(highWatermark)
}

// Enough reports whether the in-sync set meets min.insync.replicas, which is capped at the number of replicas. It does not
// while replicas are eligible, whatever the setting says on this node.
func (t *Tracker) Enough(minInSync int) bool {
	return len(t.eligible) == 0 && len(t.inSync) >= min(minInSync, len(t.followers)+1)
}

// Fetched records a follower's progress. It returns false if the sender is not a replica, or was replaced by a newer process.
func (t *Tracker) Fetched(fetch Fetch, logEnd int64, now time.Time) bool {
	f := t.follower(fetch.Node)
	if f == nil || fetch.BrokerEpoch < f.BrokerEpoch {
		return false
	}
	switch {
	case fetch.Offset >= logEnd:
		f.caughtUp = now
	case fetch.Offset >= f.leaderEnd && f.fetched.After(f.caughtUp): // under steady writes no fetch is ever at the end
		f.caughtUp = f.fetched
	}
	if fetch.Offset != f.Offset {
		f.moved = now
	}
	f.Fetch, f.fetched, f.leaderEnd = fetch, now, logEnd
	return true
}

func (t *Tracker) counts(node int32) bool {
	return slices.Contains(t.inSync, node) || slices.Contains(t.joining, node)
}

// isCandidate reports whether a clean election may choose the node.
func (t *Tracker) isCandidate(node int32) bool {
	return t.counts(node) || slices.Contains(t.eligible, node)
}

// Committed returns the offset below which every replica that a clean election may choose has the log, given the leader's own.
// It is -1 until all of them have fetched, unless the assignment has the watermark. Without [Tracker.Enough] replicas, no record
// of this epoch is committed.
func (t *Tracker) Committed(local int64, minInSync int) int64 {
	if !t.Enough(minInSync) {
		local = min(local, t.epochStart)
	}
	if t.watermark != nil {
		return min(local, *t.watermark)
	}
	for i := range t.followers {
		if f := &t.followers[i]; t.isCandidate(f.Node) {
			local = min(local, f.Offset)
		}
	}
	return local
}

// LogStart returns the lowest log start of the in-sync replicas, given the leader's own.
func (t *Tracker) LogStart(local int64) int64 {
	for _, f := range t.followers {
		if t.counts(f.Node) {
			local = min(local, f.LogStart)
		}
	}
	return local
}

// AllStartAt reports whether every follower, in sync or not, has deleted the records below an offset.
func (t *Tracker) AllStartAt(offset int64) bool {
	return !slices.ContainsFunc(t.followers, func(f follower) bool { return f.LogStart < offset })
}

// A follower counts as copying while it fetches and its log grows. Its log may stand still for longer, since one connection serves
// its partitions in turn.
const (
	copyingFetchedWithin = 30 * time.Second
	copyingGrewWithin    = 10 * time.Minute
)

// IsBeingCopied reports whether a follower that lacks committed records is making progress.
func (t *Tracker) IsBeingCopied(highWatermark int64, now time.Time) bool {
	return slices.ContainsFunc(t.followers, func(f follower) bool {
		return f.Offset < highWatermark && now.Sub(f.fetched) <= copyingFetchedWithin && now.Sub(f.moved) <= copyingGrewWithin
	})
}

// CanJoin reports whether a follower outside the in-sync set may enter it.
func (t *Tracker) CanJoin(fetch Fetch, log Log) bool {
	return !t.counts(fetch.Node) && t.couldLead(fetch, log)
}

// couldLead reports whether a follower has every committed record, and none that the leader has deleted.
func (t *Tracker) couldLead(fetch Fetch, log Log) bool {
	return fetch.Offset >= max(log.HighWatermark, t.epochStart) && fetch.LogStart >= log.Start
}

// Review is the metadata against which the in-sync set is checked.
type Review struct {
	// Version and Verified are copied from the assignment.
	Version  uint32
	Verified uint64
	// Broker returns a node's broker epoch and whether it is active.
	Broker func(node int32) (epoch uint64, active bool)
	Now    time.Time
	MaxLag time.Duration
}

// Propose returns the in-sync set that the leader must store as the successor of r.Version, or nil if the stored one is right.
func (t *Tracker) Propose(r Review, log Log) []int32 {
	if r.Version != t.version {
		return nil
	}
	next, changed := []int32{t.self}, len(t.joining) > 0
	for _, f := range t.followers {
		epoch, active := r.Broker(f.Node)
		member := slices.Contains(t.inSync, f.Node)
		trusted := member && epoch <= r.Verified
		proven := f.BrokerEpoch == epoch && t.couldLead(f.Fetch, log)
		timely := r.Now.Sub(f.caughtUp) <= r.MaxLag || (member && f.Offset >= log.End)
		keep := active && timely && (trusted || proven)
		if keep {
			next = append(next, f.Node)
			if !t.counts(f.Node) {
				t.joining = append(t.joining, f.Node)
			}
		}
		changed = changed || keep != member || (member && !trusted)
	}
	if !changed {
		return nil
	}
	return next
}
