// Package lag defines how far a group is behind, for the metrics, the console and the command line alike.
package lag

import (
	"context"
	"slices"

	"github.com/tidemark-io/tidemark/batch"
)

// Partition names a partition of a topic.
type Partition struct {
	Topic string
	Index int32
}

// Position is a group's place in a partition.
type Position struct {
	Partition
	Committed  int64 // the next offset that the group will read; -1 is the log start
	Start, End int64 // the offsets that consumers can read
	Lag        int64 // set by Measure
}

// Reader returns whole batches from an offset of each partition on, about maxBytes of them. It leaves out what it cannot read
// in time, and may leave out a larger batch.
type Reader func(ctx context.Context, offsets map[Partition]int64, maxBytes int) map[Partition][]byte

// A consumer that has read everything may have committed an offset just before the markers that end transactions, and stay there
// forever. So what follows its offset is read.
const (
	// maxProbedLag spares the disk and the object store for groups that are far behind.
	maxProbedLag = 10_000

	firstProbeBytes = 2 << 10 // a marker takes 78
	laterProbeBytes = 64 << 10
)

// probe is a position before whose offset next there is no record to read.
type probe struct {
	*Position
	next int64
}

// Measure sets each lag: the number of offsets from the committed one, or the log start if retention has passed it, to the end.
// It is 0 if no record is among them. Offsets that cannot be read count as records.
func Measure(ctx context.Context, positions []*Position, read Reader) {
	var probes []*probe
	for _, p := range positions {
		from := max(p.Committed, p.Start)
		p.Lag = max(p.End-from, 0)
		if p.Lag > 0 && p.Lag <= maxProbedLag {
			probes = append(probes, &probe{p, from})
		}
	}
	for maxBytes := firstProbeBytes; len(probes) > 0 && ctx.Err() == nil; {
		// A read names one offset for each partition, so groups at other offsets wait for a later round.
		offsets := map[Partition]int64{}
		for _, p := range probes {
			if lowest, named := offsets[p.Partition]; !named || p.next < lowest {
				offsets[p.Partition] = p.next
			}
		}
		batches := read(ctx, offsets, maxBytes)
		probes = slices.DeleteFunc(probes, func(p *probe) bool {
			if p.next != offsets[p.Partition] {
				return false
			}
			more := p.advance(batches[p.Partition])
			if more {
				maxBytes = laterProbeBytes
			}
			return !more
		})
	}
}

// advance moves the probe past the batches that have no record for its group, and reports whether it needs further ones.
func (p *probe) advance(batches []byte) (more bool) {
	for p.next < p.End {
		b, rest, err := batch.Next(batches)
		if err != nil {
			return more
		}
		if b.BaseOffset() < p.End && hasRecordFrom(b, p.next) {
			return false
		}
		more = more || b.NextOffset() > p.next
		p.next, batches = max(p.next, b.NextOffset()), rest
	}
	p.Lag = 0
	return false
}

// hasRecordFrom reports whether a batch has a record for consumers at or above an offset.
func hasRecordFrom(b batch.Batch, offset int64) bool {
	h := b.Header()
	if h.IsControl() || h.Count == 0 || h.LastOffset() < offset {
		return false
	}
	if offset <= h.BaseOffset || h.Count > h.LastOffsetDelta {
		return true
	}
	found := false // compaction may have removed the last records
	err := b.Scan(batch.Limits{}, func(r batch.RecordInfo) bool {
		found = r.Offset >= offset
		return !found
	})
	return found || err != nil
}
