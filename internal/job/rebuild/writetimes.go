package rebuild

import (
	"cmp"
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// A row that expires by its last write stores the time of that. The commit time of its copy can be much later: the changelog may have lost
// the write, and commit times never decrease within a new bucket. So the batches of the copy also say when their rows were written.

// writeTimeSteps is how many different times there are within a TTL. Each needs a batch of its own.
const writeTimeSteps = 128

// keepsWriteTimes reports whether the rows of the old table expire by their last write.
func (a *attempt) keepsWriteTimes() bool {
	return a.old.Options.RowTTLMs > 0 && a.old.Options.RowTTLColumn == ""
}

// roundWriteTime rounds up to a fixed grid, so that a further rebuild does not move the time again.
func (a *attempt) roundWriteTime(ms int64) int64 {
	stepMs := max(a.old.Options.RowTTLMs/writeTimeSteps, 1)
	return (ms + stepMs - 1) / stepMs * stepMs
}

// writeTimeOf returns [origin.writtenMs] for a stored batch of the changelog.
func (a *attempt) writeTimeOf(info protocol.Batch) int64 {
	switch {
	case !a.keepsWriteTimes():
		return 0
	case len(info.WrittenMs) > 0:
		return a.roundWriteTime(info.WrittenMs[0])
	}
	return a.roundWriteTime(info.CommitTimestamp)
}

// numberCurrentRows returns the rows at some positions of a chunk with a commit time, in the order of their write times. It reorders positions.
func (b *bucketCopy) numberCurrentRows(c *chunk, positions []int32, commitMs int64) (numberedRows, error) {
	a := b.copier.attempt
	if c.writtenMs == nil || len(positions) == 0 {
		rows, err := take(c.rows(), positions)
		if err != nil {
			return numberedRows{}, err
		}
		return b.number(rows, commitMs), nil
	}
	timeOf := func(at int32) int64 { return a.roundWriteTime(c.writtenMs[at]) }
	slices.SortStableFunc(positions, func(i, j int32) int { return cmp.Compare(timeOf(i), timeOf(j)) })
	rows, err := arrowcast.Take(c.rows(), positions)
	if err != nil {
		return numberedRows{}, err
	}
	numbered := b.number(rows, commitMs)
	for i, at := range positions {
		numbered.origins[i].writtenMs = timeOf(at)
	}
	return numbered, nil
}
