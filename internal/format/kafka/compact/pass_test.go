package compact

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/format/kafka/index"
	"github.com/tidemark-io/tidemark/internal/format/kafka/producer"
)

// data builds a batch from words: "a" is a value of key a, "-a" its tombstone, and "_" a record without a key.
func data(t *testing.T, o batch.BuilderOptions, words string) batch.Batch {
	builder := batch.NewBuilder(o)
	for word := range strings.FieldsSeq(words) {
		key, tombstone := strings.CutPrefix(word, "-")
		switch {
		case tombstone:
			builder.Add(1, []byte(key), nil)
		case key == "_":
			builder.Add(1, nil, []byte("v"))
		default:
			builder.Add(1, []byte(key), []byte("v"))
		}
	}
	b, err := builder.Build()
	require.NoError(t, err)
	return b
}

func at(offset int64) batch.BuilderOptions { return batch.BuilderOptions{BaseOffset: offset} }

func header(t *testing.T, b batch.Batch) *batch.Header {
	h, err := batch.ParseHeader(b)
	require.NoError(t, err)
	return &h
}

// compact runs a pass, by default with enough memory, and returns the batches that remain.
func compact(t *testing.T, o Options, log ...batch.Batch) (p *Pass, left []batch.Batch) {
	if o.MapBytes == 0 {
		o.MapBytes = 1 << 20
	}
	p = NewPass(o)
	for _, b := range log {
		more, err := p.Index(b, header(t, b))
		require.NoError(t, err)
		if !more {
			break
		}
	}
	p.EndIndexing()
	for _, b := range log {
		out, err := p.Filter(b, header(t, b), false)
		require.NoError(t, err)
		if out.Batch != nil {
			left = append(left, slices.Clone(out.Batch))
		}
	}
	return p, left
}

// text names each record by its offset and key.
func text(t *testing.T, log []batch.Batch) string {
	var words []string
	for _, b := range log {
		switch h := header(t, b); {
		case h.Count == 0:
			words = append(words, fmt.Sprintf("%d:empty", h.BaseOffset))
		case h.IsControl():
			words = append(words, fmt.Sprintf("%d:marker", h.BaseOffset))
		default:
			require.NoError(t, b.Scan(batch.Limits{}, func(r batch.RecordInfo) bool {
				words = append(words, fmt.Sprintf("%d:%s", r.Offset, r.Key))
				return true
			}))
		}
	}
	return strings.Join(words, " ")
}

func TestPassesLeaveTheLastRecordOfEachKeyWithAnyMemory(t *testing.T) {
	for seed, mapBytes := range []int64{64, 400, 1 << 20} {
		random := rand.New(rand.NewPCG(uint64(seed), 0))
		var log []batch.Batch
		var keys []string
		for range 40 {
			base := len(keys)
			for range 1 + random.IntN(9) {
				keys = append(keys, strconv.Itoa(random.IntN(60)))
			}
			log = append(log, data(t, at(int64(base)), strings.Join(keys[base:], " ")))
		}
		var want []string
		for offset, key := range keys {
			if !slices.Contains(keys[offset+1:], key) {
				want = append(want, fmt.Sprintf("%d:%s", offset, key))
			}
		}
		for o := (Options{To: int64(len(keys)), MapBytes: mapBytes}); o.From < o.To; {
			var p *Pass
			p, log = compact(t, o, log...)
			require.Greater(t, p.End, o.From)
			o.From = p.End
		}
		require.Equal(t, strings.Join(want, " "), text(t, log))
	}
}

func TestTheOffsetMapKeepsItsKeysWhileItGrows(t *testing.T) {
	m := newOffsetMap(1 << 20)
	for offset := range int64(20_000) {
		require.True(t, m.put(m.hash(strconv.AppendInt(nil, offset, 10)), 1<<40+offset))
	}
	require.EqualValues(t, 1<<40+7, m.latest([]byte("7")))
	require.EqualValues(t, -1, m.latest([]byte("absent")))
	require.False(t, m.put(m.hash([]byte("far")), 1<<41), "the distance does not fit in a slot")
}

func TestATombstoneStaysUntilTheHorizonOfItsFirstPass(t *testing.T) {
	p, log := compact(t, Options{To: 4, Horizon: 100}, data(t, at(0), "a _ b"), data(t, at(3), "-a"))
	require.Equal(t, "2:b 3:a", text(t, log))
	require.EqualValues(t, 100, p.LastHorizon)
	p, log = compact(t, Options{From: 4, To: 4, Now: 99, Horizon: 199}, log...)
	require.Equal(t, "2:b 3:a", text(t, log))
	require.EqualValues(t, 100, p.LastHorizon)
	_, log = compact(t, Options{From: 4, To: 4, Now: 100, Horizon: 200}, log...)
	require.Equal(t, "2:b", text(t, log))
}

func TestAnAbortedWriteReplacesNothingAndItsMarkerOutlivesIt(t *testing.T) {
	aborted := data(t, batch.BuilderOptions{BaseOffset: 1, HasProducer: true, ProducerID: 7, Transactional: true}, "a")
	marker := batch.EndMarker(batch.EndMarkerOptions{BaseOffset: 2, ProducerID: 7})
	o := Options{To: 3, Horizon: 100, Aborted: []index.AbortedTxn{{ProducerID: 7, FirstOffset: 1, LastOffset: 2}}}
	_, log := compact(t, o, data(t, at(0), "a"), aborted, marker)
	for _, now := range []int64{0, 99, 100} {
		require.Equal(t, "0:a 2:marker", text(t, log))
		_, log = compact(t, Options{From: 3, To: 3, Now: now, Horizon: now + 100}, log...)
	}
	require.Equal(t, "0:a", text(t, log))
}

func TestTheLastBatchOfAnActiveProducerKeepsItsHeader(t *testing.T) {
	replaced := data(t, batch.BuilderOptions{HasProducer: true, ProducerID: 7, BaseSequence: 5}, "a")
	_, log := compact(t, Options{To: 2, Producers: []producer.ProducerSnapshotEntry{{ProducerID: 7}}}, replaced, data(t, at(1), "a"))
	require.Equal(t, "0:empty 1:a", text(t, log))
	require.EqualValues(t, 5, header(t, log[0]).BaseSequence)
	_, log = compact(t, Options{From: 2, To: 2}, log...)
	require.Equal(t, "1:a", text(t, log))
}
