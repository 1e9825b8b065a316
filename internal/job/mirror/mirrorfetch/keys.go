package mirrorfetch

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
)

// maxSuspects bounds the memory of a comparison to about 40 MB. With more, it goes through the logs once for each share of the keys.
const maxSuspects = 1 << 20

var errTooManySuspects = errors.New("too many keys to compare at once")

// keyComparison looks for a value that the source has compacted away, and that no later record of its key replaces on either side.
// The source has then deleted the key, with a tombstone that this log has missed. Both logs may grow and be compacted meanwhile.
type keyComparison struct {
	log         *partition.Log
	source      readFunc
	sourceStart int64
	maxSuspects int

	seed          maphash.Seed
	share, shares uint64
	// suspects has, by the hashes of their keys, the offsets of the values that only this log has.
	suspects map[uint64]int64
}

// compareKeys returns a [divergence] if the log has a key that the source has deleted, or other records than the source.
// It leaves out the held records below sourceStart, which the source cannot be asked for.
func compareKeys(ctx context.Context, log *partition.Log, source readFunc, sourceStart int64, maxSuspects int) error {
	k := &keyComparison{log: log, source: source, sourceStart: sourceStart, maxSuspects: maxSuspects, seed: maphash.MakeSeed(), shares: 1}
	for k.share < k.shares {
		err := k.compareShare(ctx)
		switch {
		case errors.Is(err, errTooManySuspects): // the shares so far are those below this one, also among the smaller ones
			k.share *= 4
			k.shares *= 4
		case err != nil:
			return err
		default:
			k.share++
		}
	}
	return nil
}

func (k *keyComparison) compareShare(ctx context.Context) error {
	k.suspects = map[uint64]int64{}
	at := k.log.Offsets()
	ours := &scanner{read: readLocal(k.log), maxBytes: partitionBytes}
	theirs := &scanner{read: k.source, maxBytes: partitionBytes}
	if err := k.findSuspects(ctx, ours, theirs, max(at.LogStart, k.sourceStart), at.LastStable); err != nil {
		return err
	}
	// The source comes first: a tombstone that leaves it meanwhile has been copied, or was missed.
	for _, side := range []*scanner{theirs, ours} {
		if err := k.clearReplaced(ctx, side, at.LastStable); err != nil {
			return err
		}
	}
	ours = &scanner{read: ours.read, maxBytes: probeBytes}
	for _, offset := range slices.Sorted(maps.Values(k.suspects)) {
		if offset < theirs.logStart {
			continue
		}
		r, err := ours.seek(ctx, offset)
		if err != nil {
			return err
		}
		if r != nil && r.Offset == offset { // otherwise compaction here has just applied the tombstone
			return diverged("the source has deleted the key of the record at offset %d, and removed the tombstone before it was copied: "+
				"the mirror was behind for too long (delete.retention.ms)", offset)
		}
	}
	return nil
}

// hash reports whether a record has a key of the present share.
func (k *keyComparison) hash(r *kgo.Record) (hash uint64, isInShare bool) {
	hash = maphash.Bytes(k.seed, r.Key)
	return hash, r.Key != nil && (hash>>32)*k.shares>>32 == k.share
}

func (k *keyComparison) findSuspects(ctx context.Context, ours, theirs *scanner, from, to int64) error {
	for {
		own, err := ours.seek(ctx, from)
		if err != nil || own == nil || own.Offset >= to {
			return err
		}
		from = own.Offset + 1
		other, err := theirs.seek(ctx, own.Offset)
		if err != nil {
			return err
		}
		if other == nil && theirs.lastStable <= own.Offset { // as just after an election there
			return fmt.Errorf("the source does not deliver offset %d yet", own.Offset)
		}
		isThere := other != nil && other.Offset == own.Offset
		if isThere && (!bytes.Equal(own.Key, other.Key) || !bytes.Equal(own.Value, other.Value)) {
			return otherRecords(own.Offset)
		}
		hash, isInShare := k.hash(own)
		switch {
		case !isInShare:
		case isThere || own.Value == nil:
			delete(k.suspects, hash)
		case len(k.suspects) >= k.maxSuspects:
			return errTooManySuspects
		default:
			k.suspects[hash] = own.Offset
		}
	}
}

// clearReplaced drops the suspects whose keys have a record from an offset on.
func (k *keyComparison) clearReplaced(ctx context.Context, side *scanner, from int64) error {
	for len(k.suspects) > 0 {
		r, err := side.seek(ctx, from)
		if err != nil || r == nil {
			return err
		}
		from = r.Offset + 1
		if hash, isInShare := k.hash(r); isInShare {
			delete(k.suspects, hash)
		}
	}
	return nil
}
