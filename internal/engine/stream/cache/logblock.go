package cache

import (
	"fmt"
	"maps"
	"slices"
	"sort"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
)

// recordBookkeeping is what a record costs in memory besides its bytes (LC-3): many tiny records are mostly this (F-62).
const recordBookkeeping = 64

// RecordCost is what a record costs in the log cache, in bytes (LC-3).
func RecordCost(r format.Record) int64 { return int64(r.EncodedLen()) + recordBookkeeping }

// DiscontinuityError is a record that does not begin where its stream ended in the log cache (LC-2). It is a defect of
// the engine, which accepts no appends after it.
type DiscontinuityError struct {
	Stream catalog.StreamID
	// Want is the offset at which the record must begin, Got the one at which it does.
	Want, Got int64
}

func (e *DiscontinuityError) Error() string {
	return fmt.Sprintf("stream %d continues at %d in the log cache, but a record at %d was acknowledged", e.Stream, e.Want, e.Got)
}

// blockState is the state of a block of the log cache. It only advances.
type blockState uint8

const (
	blockActive blockState = iota // takes records
	blockSealed                   // on its way to the data bucket
	blockFree                     // committed: may be evicted (LC-5)
)

// Block holds the records of one upload: one run without a gap for each stream. Once it is sealed it never changes;
// before that the lock of its cache guards it.
type Block struct {
	Runs  map[catalog.StreamID]*LogRun
	Cost  int64 // of all records (LC-3)
	Size  int64 // of all payloads (REC-3)
	Began time.Time
	// LastOffset is the logical WAL offset of the record that came last; others may have greater ones (WAL-4).
	LastOffset int64
	state      blockState // guarded by the cache
	// Hurried is a block that does not wait for the rate limit (UP-9): somebody waits for it.
	Hurried bool
}

// LogRun is consecutive records of one stream.
type LogRun struct {
	Records []format.Record
	Size    int64 // of the payloads
}

// NewCacheBlock returns an empty, active block.
func NewCacheBlock(now time.Time) *Block {
	return &Block{Runs: map[catalog.StreamID]*LogRun{}, Began: now, LastOffset: -1}
}

// NewSealedBlock returns a block of records in any order between streams, with those of each stream in order. An error is
// a [*DiscontinuityError].
func NewSealedBlock(now time.Time, records []format.Record) (*Block, error) {
	b := NewCacheBlock(now)
	for _, r := range records {
		if err := b.checkNext(r); err != nil {
			return nil, err
		}
		b.Add(r)
	}
	b.state = blockSealed
	return b, nil
}

// checkNext checks that a record follows its stream's last one in the block (LC-2).
func (b *Block) checkNext(r format.Record) error {
	if run := b.Runs[r.Stream]; run != nil && run.end() != r.Base {
		return &DiscontinuityError{Stream: r.Stream, Want: run.end(), Got: r.Base}
	}
	return nil
}

// takes reports whether the record can be in the same block as its stream's others: same epoch, and offsets that an index
// entry and a commit can span (LC-1, F-06).
func (b *Block) takes(r format.Record) bool {
	run := b.Runs[r.Stream]
	return run == nil || run.Records[0].Epoch == r.Epoch && format.Spans(run.start(), r.End())
}

// Add appends a record to its stream's run.
func (b *Block) Add(r format.Record) {
	run := b.Runs[r.Stream]
	if run == nil {
		run = &LogRun{}
		b.Runs[r.Stream] = run
	}
	run.Records = append(run.Records, r)
	run.Size += int64(len(r.Payload))
	b.Size += int64(len(r.Payload))
	b.Cost += RecordCost(r)
}

// Streams returns the ids of the block's streams in order.
func (b *Block) Streams() []catalog.StreamID { return slices.Sorted(maps.Keys(b.Runs)) }

// Records returns a stream's records in order, nil if there are none. They are shared.
func (b *Block) Records(id catalog.StreamID) []format.Record {
	if run := b.Runs[id]; run != nil {
		return run.Records
	}
	return nil
}

func (r *LogRun) start() int64 { return r.Records[0].Base }

func (r *LogRun) end() int64 { return r.Records[len(r.Records)-1].End() }

// From returns the records from the one that covers the offset, or all if the run begins above it.
func (r *LogRun) From(offset int64) []format.Record {
	first := sort.Search(len(r.Records), func(i int) bool { return r.Records[i].End() > offset })
	return r.Records[first:]
}

// joins reports whether the runs of b continue those of the same streams that end as given.
func (b *Block) joins(ends map[catalog.StreamID]int64) bool {
	for id, run := range b.Runs {
		if end, both := ends[id]; both && end != run.start() {
			return false
		}
	}
	return true
}

// mergeBlocks merges several free blocks that follow each other and join into one (LC-6).
func mergeBlocks(blocks []*Block) *Block {
	m := NewCacheBlock(blocks[0].Began)
	counts := map[catalog.StreamID]int{}
	for _, b := range blocks {
		for id, run := range b.Runs {
			counts[id] += len(run.Records)
		}
	}
	for id, n := range counts {
		m.Runs[id] = &LogRun{Records: make([]format.Record, 0, n)}
	}
	for _, b := range blocks {
		for id, run := range b.Runs {
			m.Runs[id].Records = append(m.Runs[id].Records, run.Records...)
			m.Runs[id].Size += run.Size
		}
		m.Cost, m.Size, m.LastOffset = m.Cost+b.Cost, m.Size+b.Size, b.LastOffset
	}
	m.state = blockFree
	return m
}
