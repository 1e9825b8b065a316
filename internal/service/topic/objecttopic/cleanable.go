package objecttopic

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/kafkalog"
)

const (
	// maxUncleanedBytes replaces a larger segment.bytes. A new leader of an internal topic reads the whole log from the store.
	maxUncleanedBytes = 8 << 20
	// lagSearches is how often in each min.compaction.lag.ms the end of the older records is looked for, which costs GETs.
	lagSearches = 20
)

// cleaning is what a backend keeps between two looks of the cleaner.
type cleaning struct {
	// pause is the least time between two passes, each of which costs PUTs and changes of the metadata.
	pause time.Duration
	// generation rises when records may have been replaced, which makes cached reads stale.
	generation atomic.Uint64

	mu         sync.Mutex // held over reads of the tablet, but not over a pass
	notBefore  time.Time
	planned    int64 // where the pass that was found due ends; 0 if none was
	firstDirty firstDirty
	aged       aged
}

// firstDirty has the times of the batch that ends the clean part of the log, in ms since 1970.
type firstDirty struct {
	known                bool
	offset               int64
	committed, timestamp int64
}

// aged says where the records that are older than lagMs ended at a time in ms since 1970.
type aged struct{ lagMs, at, below int64 }

// Cleanable is called by [partition.Log.Cleanable]. The newest records count as an active segment does: not before they are as
// large as segment.bytes, as old as segment.ms, or overdue.
func (b *tabletBackend) Cleanable(now time.Time) (kafkalog.Cleanable, error) {
	if b.readOnly() {
		return kafkalog.Cleanable{}, nil
	}
	c := &b.cleaning
	c.mu.Lock()
	defer c.mu.Unlock()
	found, to, err := b.measureLocked(context.Background(), b.log.Config(), now.UnixMilli())
	found.Due = found.Due && !now.Before(c.notBefore)
	c.planned = 0
	if found.Due {
		c.planned = to
	}
	b.tablet.ExpectReplace(c.planned)
	if err = b.translate("compact", err); overtaken(err) {
		err = nil
	}
	return found, err
}

// overtaken reports whether the log was trimmed or closed under the cleaner.
func overtaken(err error) bool {
	return errors.Is(err, partition.ErrOffsetOutOfRange) || errors.Is(err, partition.ErrNotLeader)
}

func (b *tabletBackend) measureLocked(ctx context.Context, c topicconfig.Config, now int64) (found kafkalog.Cleanable, to int64, err error) {
	last := b.tablet.Compaction()
	from, to, err := b.dirtyRangeLocked(ctx, c, now)
	if err != nil {
		return found, 0, err
	}
	found.CleanBytes = b.tablet.SizeBelow(from)
	found.Due = b.horizonPassed(last, now)
	if to == from {
		return found, to, nil
	}
	first, err := b.firstDirtyLocked(ctx, from)
	if err != nil {
		return found, 0, err
	}
	overdue := now-min(first.committed, first.timestamp) > c.MaxCompactionLagMs
	full := b.tablet.Size()-found.CleanBytes >= min(int64(c.SegmentBytes), maxUncleanedBytes)
	if overdue || full || now-first.committed >= c.SegmentMs {
		found.DirtyBytes = max(b.tablet.SizeBelow(to)-found.CleanBytes, 1)
		found.Due = found.Due || overdue || found.Ratio() > c.MinCleanableDirtyRatio
	}
	return found, to, nil
}

// horizonPassed reports whether the tombstones and markers that a pass kept have all expired.
func (b *tabletBackend) horizonPassed(last logtablet.Compaction, now int64) bool {
	return last.LastHorizon > 0 && last.LastHorizon <= now && last.CleanBelow > b.tablet.LogStart()
}

// dirtyRangeLocked returns the offsets that no pass has covered, below the last stable offset, the hold and min.compaction.lag.ms.
func (b *tabletBackend) dirtyRangeLocked(ctx context.Context, c topicconfig.Config, now int64) (from, to int64, err error) {
	from = max(b.tablet.Compaction().CleanBelow, b.tablet.LogStart())
	to = max(from, b.tablet.LastStable())
	hold := b.log.Hold()
	if held := b.tablet.HeldFrom(hold.From, hold.Bytes); held <= from {
		to = from
	} else if held < to {
		to, err = b.tablet.FirstCommittedWith(ctx, held) // a pass ends between batches
		if err != nil {
			return 0, 0, err
		}
		to = max(from, to)
	}
	lag := c.MinCompactionLagMs
	if lag == 0 || to == from {
		return from, to, nil
	}
	known := &b.cleaning.aged
	if known.lagMs != lag || now < known.at || now-known.at >= lag/lagSearches {
		below, err := b.searchCeiling(ctx, from, to, now-lag+1)
		if err != nil {
			return 0, 0, err
		}
		*known = aged{lagMs: lag, at: now, below: below}
	}
	return from, max(from, min(to, known.below)), nil
}

func (b *tabletBackend) firstDirtyLocked(ctx context.Context, offset int64) (firstDirty, error) {
	if first := b.cleaning.firstDirty; first.known && first.offset == offset {
		return first, nil
	}
	stored, _, err := b.probe(ctx, offset)
	if err != nil {
		return firstDirty{}, err
	}
	records, err := b.kafkaBatch(ctx, nil, stored)
	if err != nil {
		return firstDirty{}, err
	}
	committed := stored.Header().Timestamp
	first := firstDirty{known: true, offset: offset, committed: committed, timestamp: committed}
	if records != nil && records.MaxTimestamp() > 0 {
		first.timestamp = records.MaxTimestamp()
	}
	b.cleaning.firstDirty = first
	return first, nil
}
