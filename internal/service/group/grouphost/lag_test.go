package grouphost_test

import (
	"context"
	"encoding/binary"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/engine/group/lag"
)

// logOf reads a log with one offset for each letter: a record, a marker, an emptied batch, or a gap. It returns two batches at most.
func logOf(t *testing.T, script string) lag.Reader {
	builder := batch.NewBuilder(batch.BuilderOptions{})
	builder.Add(1, nil, []byte("v"))
	record, err := builder.Build()
	require.NoError(t, err)
	kinds := map[byte]batch.Batch{'r': record, 'm': batch.EndMarker(batch.EndMarkerOptions{ProducerID: 1}), 'e': batch.RetainEmpty(record.Header())}
	return func(_ context.Context, offsets map[lag.Partition]int64, _ int) map[lag.Partition][]byte {
		var data []byte
		for offset, n := offsets[lag.Partition{}], 0; int(offset) < len(script) && n < 2; offset++ {
			if b := kinds[script[offset]]; b != nil {
				data = append(binary.BigEndian.AppendUint64(data, uint64(offset)), b[8:]...)
				n++
			}
		}
		return map[lag.Partition][]byte{{}: data}
	}
}

func TestLagCountsRetainedOffsetsUnlessNoneIsARecord(t *testing.T) {
	const script = "rrrmrm.emmmmr"
	tests := map[*lag.Position]int64{
		{Committed: 1, Start: 0, End: 12}:   11,
		{Committed: 1, Start: 3, End: 12}:   9,
		{Committed: -1, Start: 3, End: 12}:  9,
		{Committed: 1, Start: 12, End: 12}:  0,
		{Committed: 1, Start: 5, End: 12}:   0,
		{Committed: 5, Start: 0, End: 12}:   0,
		{Committed: 9, Start: 0, End: 12}:   0,
		{Committed: 5, Start: 0, End: 13}:   8,
		{Committed: 20, Start: 0, End: 13}:  0,
		{Committed: 13, Start: 13, End: 15}: 2, // unreadable
	}
	var positions []*lag.Position
	for p := range tests {
		positions = append(positions, p)
	}
	lag.Measure(t.Context(), positions, logOf(t, script))
	for p, want := range tests {
		require.Equal(t, want, p.Lag, "%+v", p)
	}
}
