package logtablet

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
)

// Compaction is how far the log of an object topic is compacted.
type Compaction struct {
	// CleanBelow is the first offset that no pass has covered.
	CleanBelow int64 `json:"clean_below"`
	// LastHorizon is when all tombstones and markers below it may go, in ms since 1970, or 0 if there are none.
	LastHorizon int64 `json:"last_horizon,omitempty"`
}

// Compaction returns what the last pass left.
func (t *Tablet) Compaction() Compaction {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.kafka == nil {
		return Compaction{}
	}
	return t.kafka.compaction
}

// SizeBelow estimates how much of [Tablet.Size] lies below an offset.
func (t *Tablet) SizeBelow(offset int64) int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.sizes.at(offset) - t.sizes[0].Bytes
}

// ExpectReplace is [stream.Stream.ExpectReplace].
func (t *Tablet) ExpectReplace(end int64) { t.stream.ExpectReplace(end) }

// PrepareReplace returns up to where, at most end, batches may be replaced. That is 0 until [Options.SnapshotRate] allows the snapshots
// of a pass. The first covers the batches, since a replay of replaced ones would lose producers and aborts. From then on the tablet
// [Tablet.TakesKafka], and may have gaps anywhere.
func (t *Tablet) PrepareReplace(ctx context.Context, end int64) (int64, error) {
	if !t.takeTurn() {
		return 0, nil
	}
	t.reserve(t.o.Now()) // for FinishCompaction
	// This also repeats a failed FinishCompaction: the pass may remove the markers of aborts that the stored snapshot still has.
	err := t.edit(ctx, func(k *kafkaState) bool {
		changed := k.gapsBelow != math.MaxInt64
		k.gapsBelow = math.MaxInt64
		return changed
	})
	if err == nil && t.SnapshotOffset() < end {
		err = t.Snapshot(ctx)
	}
	return min(end, t.SnapshotOffset()), err
}

// Filter returns the batch that takes the place of b, or nil to remove b. It covers the offsets from the given one to the end of b.
// A batch that is required must not be removed.
type Filter func(b arrowbatch.Batch, from int64, required bool) (arrowbatch.Batch, error)

// Replace filters the verified batches that begin below end, which is from [Tablet.PrepareReplace], and returns their bytes before
// and after. The last one is required. See [stream.Stream.Replace] for what readers and a crash find.
func (t *Tablet) Replace(ctx context.Context, end int64, filter Filter) (before, after int64, err error) {
	kept := sizes{{t.LogStart(), 0}}
	err = t.stream.Replace(ctx, end, func(record format.Record, from int64, required bool) ([]byte, error) {
		if record.Base >= end {
			return record.Payload, nil
		}
		b, err := t.load(record, nil)
		if err != nil {
			return nil, fmt.Errorf("%w: stream %d at offset %d: %s", ErrDataLoss, t.o.Stream, record.Base, err.Error())
		}
		before += int64(countedBytes(b))
		b, err = filter(b, from, required || record.End() >= end)
		if b != nil {
			kept.add(record.End(), countedBytes(b))
		}
		return b, err
	})
	if err != nil || len(kept) == 1 {
		return 0, 0, translate(err)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.sizes.replace(kept)
	t.sizes.trim(t.LogStart())
	return before, kept.end().Bytes, nil
}

// FinishCompaction durably records a pass, and forgets the aborted transactions that ended below its end. No reader may still get
// their records. Their markers may be removed by the next pass.
func (t *Tablet) FinishCompaction(ctx context.Context, c Compaction) error {
	return t.edit(ctx, func(k *kafkaState) bool {
		k.compaction = c
		k.forgetAborted(c.CleanBelow)
		return true
	})
}

// at estimates the bytes before an offset.
func (s sizes) at(offset int64) int64 {
	i := slices.IndexFunc(s, func(m mark) bool { return m.Offset > offset })
	switch i {
	case -1:
		return s.end().Bytes
	case 0:
		return s[0].Bytes
	}
	share := float64(offset-s[i-1].Offset) / float64(s[i].Offset-s[i-1].Offset)
	return s[i-1].Bytes + int64(share*float64(s[i].Bytes-s[i-1].Bytes))
}

// replace puts other marks in place of the first ones. The bytes at later marks stay, since a snapshot refers to them.
func (s *sizes) replace(head sizes) {
	end := head.end()
	shift := s.at(end.Offset) - end.Bytes
	var next sizes
	for _, m := range head {
		next = append(next, mark{m.Offset, m.Bytes + shift})
	}
	for _, m := range *s {
		if m.Offset > end.Offset {
			next = append(next, m)
		}
	}
	*s = next
}
