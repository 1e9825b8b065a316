package partition

import (
	"errors"
	"math/rand/v2"

	"github.com/tidemark-io/tidemark/kafkalog"
)

// Compaction removes a tombstone or a marker some time after the records that it affects. A follower that has such a record, and
// fetches too late to get its tombstone or marker, would keep the record for good. So below [kafkalog.Log.CompleteFrom], a follower may
// only continue a copy that it began from the start of the same log, and only while that log has removed no further one.
//
// A generation names a log between two such removals. It is a random number, so no other log or process has the same.

// changing is the generation while a pass that removes tombstones or markers is being installed.
const changing = 0

func newGeneration() uint64 { return max(rand.Uint64(), 1) }

// withGeneration completes a follower's read, which began in the given generation. It looks at the log after the read: a pass raises
// CompleteFrom before it removes anything, so the read missed nothing at or above the present value.
func (r *Replica) withGeneration(read Read, fetch int64, began uint64) Read {
	l := r.log
	// The follower needs a watermark above the gaps that it gets, and a pass may have ended since the offsets were read.
	read.Offsets = l.Offsets()
	if l.files() == nil || fetch >= l.files().CompleteFrom() {
		return read
	}
	if began == changing || began != r.generation.Load() {
		read.Records.Release()
		return Read{Offsets: read.Offsets}
	}
	read.Generation = began
	return read
}

// beginInstall announces a pass to the followers' reads, until done is called. r may be nil.
func (r *Replica) beginInstall(job *kafkalog.CompactionJob) (done func()) {
	if r == nil || !job.RemovesDeletions() {
		return func() {}
	}
	r.generation.Store(changing)
	return func() { r.generation.Store(newGeneration()) }
}

// protectCopies keeps the tombstones and markers while a follower copies the log, which would otherwise begin again after each pass.
// A follower that has stopped does not count, so it cannot fill the disk. r may be nil.
func (r *Replica) protectCopies() {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	isCopied := r.tracker != nil && r.tracker.IsBeingCopied(r.log.hw.Load(), monotonic())
	r.log.files().KeepDeletions(isCopied)
}

// Continue must precede the [Replica.Append] of a response that has a [Read].Generation. Unless the log is a copy of that generation,
// it durably empties the log and restarts it at the leader's log start; the caller then drops the response. It returns the errors of
// [Replica.Append].
//
// The leader gives a generation only to a replica that lacks committed records. Releases before 0.10.0 could leave such a replica
// eligible. It then keeps its log, and fails until it has reported the loss; see [Replica.LacksCommitted].
func (r *Replica) Continue(at Position, generation uint64, logStart int64) (emptied bool, err error) {
	if generation == 0 || generation == r.copying.Load() {
		return false, nil
	}
	emptied = at.LogEnd > 0
	return emptied, r.change(at, func() error {
		if emptied && r.isCandidate {
			r.lacksCommitted.Store(true)
			return errCandidate
		}
		if emptied {
			if err := r.discardLocked(logStart); err != nil {
				return err
			}
		}
		r.copying.Store(generation)
		r.isFreshCopy = true
		return nil
	})
}

var errCandidate = errors.New("the replica must copy the log again, and waits until it is no longer in sync or eligible")

// LacksCommitted reports whether [Replica.Continue] has found, since the last call and in this leader epoch, that the replica lacks
// committed records although it is in sync or eligible. The caller then records that in the metadata.
func (r *Replica) LacksCommitted() bool { return r.lacksCommitted.Swap(false) }

// discardLocked empties a log whose committed records the leader has too, or has removed on purpose. Nothing has shown that the leader
// can still read its copy, so the records are set aside unless a third replica has them, or the leader has just sent them.
func (r *Replica) discardLocked(logStart int64) error {
	files := r.log.files()
	if r.options.Discarding != nil && files.LocalLogStart() < files.LogEnd() {
		if err := r.options.Discarding(files, r.isLeaderAlone && !r.isFreshCopy); err != nil {
			return err
		}
	}
	return r.cutLocked(func(files *kafkalog.Log) error { return files.ResetTo(logStart) })
}

// incompleteBelow returns how far the batches that follow a log's end, next, lack committed offsets, or 0.
//
// A follower cannot tell what was removed there. It may have been a tombstone, a marker, or the first records of a leader epoch.
// Gaps above the high watermark are not from compaction, but from the source of a mirror.
func incompleteBelow(items []kafkalog.GroupItem, next, highWatermark int64) (below int64) {
	for _, item := range items {
		b := item.Batch
		if next < highWatermark && b.NextOffset()-next != int64(b.Count()) {
			below = min(b.NextOffset(), highWatermark)
		}
		next = b.NextOffset()
	}
	return below
}
