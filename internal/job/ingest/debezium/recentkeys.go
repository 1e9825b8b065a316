package debezium

import (
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
)

// recentKeysKept is how many keys a run remembers at least. It keeps up to twice as many.
const recentKeysKept = 16 << 10

// recentKeys has the latest change of the keys that a run has stored last, by their hash.
//
// Merging partitions by time is not enough at the moment when a key moves: its two records can have one timestamp, and the producer
// may deliver the older one later. Such a record is recognised here.
type recentKeys struct {
	young, old map[uint64]lastChange
	// forgottenMs is the latest known timestamp of a stored change that they no longer have.
	forgottenMs int64
}

type lastChange struct {
	partition int32
	order     convert.Order
	timeMs    int64
	// hadPlaceholder means that the change has kept a value of the row before it.
	hadPlaceholder bool
	// overtaken is set while the key's latest record in the partition overtakenIn was outdated.
	overtaken   bool
	overtakenIn int32

	// These are set only with versioned deletes. skipsTombstone means that the key's latest record is a delete that may have left
	// the row, which its tombstone must then do too.
	deletes, isSnapshot, skipsTombstone bool

	// These are set only for flattened events that are rewritten. row is zero after a delete, and replaced is the row before it, if
	// knowsReplaced is set.
	row, replaced convert.Fingerprint
	knowsReplaced bool
}

func (k *recentKeys) get(key uint64) (lastChange, bool) {
	if change, found := k.young[key]; found {
		return change, true
	}
	change, found := k.old[key]
	return change, found
}

func (k *recentKeys) add(changes map[uint64]lastChange) {
	for key, change := range changes {
		if k.young == nil || len(k.young) >= recentKeysKept {
			for _, forgotten := range k.old {
				k.forgottenMs = max(k.forgottenMs, forgotten.timeMs)
			}
			k.old = k.young
			k.young = map[uint64]lastChange{}
		}
		k.young[key] = change
	}
}

// outdates reports whether a change is newer than a later record of its key. Within a partition the offsets decide, also where a
// connector that has restarted sends older changes again: it sends the newer ones after them.
func (c lastChange) outdates(next lastChange) bool {
	var none convert.Order
	switch {
	case next.partition == c.partition:
		return false
	case next.order == none && c.overtaken && c.overtakenIn == next.partition: // the tombstone of an outdated delete
		return true
	case next.order == none || c.order == none:
		return next.timeMs < c.timeMs
	}
	// The time of a snapshot's row is when it was read, so the log's position has to agree.
	position := next.order
	position.TimeMs = c.order.TimeMs
	return next.order.Before(c.order) && !c.order.Before(position)
}
