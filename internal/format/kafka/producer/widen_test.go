package producer

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
)

func TestWindowsAreWidenedOnlyByBatchesThatLeadUpToThem(t *testing.T) {
	window := func(p *State) (sequences []int32) {
		for _, b := range p.Producers[7].Window() {
			sequences = append(sequences, b.LastSequence)
		}
		return sequences
	}
	for name, test := range map[string]struct {
		log  []*batch.Header // before the remembered batch, which is sequence 10 to 19 of epoch 2 at offset 100
		want []int32
	}{
		"nothing":          {nil, []int32{19}},
		"the one before":   {[]*batch.Header{dataHeader(7, 2, 0, 50, 10)}, []int32{9, 19}},
		"a gap":            {[]*batch.Header{dataHeader(7, 2, 0, 50, 9)}, []int32{19}},
		"another epoch":    {[]*batch.Header{dataHeader(7, 1, 0, 50, 10)}, []int32{19}},
		"another producer": {[]*batch.Header{dataHeader(8, 2, 0, 50, 10)}, []int32{19}},
		"no sequences":     {[]*batch.Header{dataHeader(7, 2, -1, 50, 10)}, []int32{19}},
		"the batch itself": {[]*batch.Header{dataHeader(7, 2, 10, 100, 10)}, []int32{19}},
		"behind a gap":     {[]*batch.Header{dataHeader(7, 2, 0, 40, 2), dataHeader(7, 2, 5, 50, 5)}, []int32{9, 19}},
		"more than fit": {[]*batch.Header{
			dataHeader(7, 2, 0, 10, 2), dataHeader(7, 2, 2, 20, 2), dataHeader(7, 2, 4, 30, 2), dataHeader(7, 2, 6, 40, 2),
			dataHeader(7, 2, 8, 50, 1), dataHeader(7, 2, 9, 60, 1),
		}, []int32{5, 7, 8, 9, 19}},
	} {
		p := NewState()
		p.Load([]ProducerSnapshotEntry{{
			ProducerID: 7, ProducerEpoch: 2, LastSequence: 19, LastOffset: 109, OffsetDelta: 9, TxnFirstOffset: -1,
		}}, 0, math.MaxInt64)
		before := p.SnapshotEntries()
		narrow := p.NarrowWindows()
		for _, h := range test.log {
			if w := narrow[h.ProducerID]; w != nil {
				w.Add(h)
			}
		}
		p.Widen(narrow)
		require.Equal(t, test.want, window(p), name)
		require.Equal(t, before, p.SnapshotEntries(), "%s: what the producer did last stays", name)
		require.True(t, p.Widened)
	}
}

func TestF10_AnUndoneAppendLetsTheLogBeSearchedAgain(t *testing.T) {
	p := NewState()
	undo := mustTake(t, p, dataHeader(7, 0, 10, 100, 10))
	p.Widen(p.NarrowWindows())
	require.True(t, p.Widened)
	p.Undo(undo)
	require.False(t, p.Widened)
}
