package mirrorfetch

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
)

// build makes a batch with one record for each letter of values; a dash is an offset that compaction has emptied.
func build(t testing.TB, base int64, values string) batch.Batch {
	builder := batch.NewBuilder(batch.BuilderOptions{
		BaseOffset: base, LastOffsetDelta: int32(len(values) - 1), Codec: batch.Snappy, HasProducer: true, ProducerID: 7, BaseSequence: int32(base),
	})
	for i, value := range []byte(values) {
		if value != '-' {
			builder.AddAt(base+int64(i), 1000, nil, []byte{value})
		}
	}
	b, err := builder.Build()
	require.NoError(t, err)
	return b
}

func TestLogsAgreeOnlyIfTheirLastCommonRecordsDo(t *testing.T) {
	ours := build(t, 10, "ab-d")
	for name, c := range map[string]struct {
		theirs             batch.Batch
		plain, ifCompacted bool
	}{
		"the same":            {build(t, 10, "ab-d"), true, true},
		"batched differently": {build(t, 13, "def"), true, true},
		"fewer records":       {build(t, 10, "-b--"), true, true},
		"no common record":    {build(t, 10, "--c-"), false, true},
		"an empty batch":      {batch.RetainEmpty(ours.Header()), false, true},
		"gone":                {build(t, 14, "e"), false, true},
		"another record":      {build(t, 10, "ab-x"), false, false},
		"other bounds":        {build(t, 12, "x-z"), false, false},
	} {
		require.Equal(t, c.plain, compare(ours, c.theirs, false) == nil, name)
		require.Equal(t, c.ifCompacted, compare(ours, c.theirs, true) == nil, name)
	}
}

func TestABatchThatBeginsBelowTheEndIsCut(t *testing.T) {
	later := build(t, 20, "x")
	got, err := from([]batch.Batch{build(t, 0, "old"), build(t, 10, "abc-"), later}, 12)
	require.NoError(t, err)
	require.Equal(t, []batch.Batch{build(t, 12, "c-"), later}, got)

	got, err = from([]batch.Batch{build(t, 10, "abc-")}, 13)
	require.NoError(t, err)
	require.Equal(t, []int64{13, 14, 0}, []int64{got[0].BaseOffset(), got[0].NextOffset(), int64(got[0].Count())})
}

func TestACutOffResponseIsUsedAndACorruptOneIsNot(t *testing.T) {
	first, second := build(t, 0, "ab"), build(t, 5, "c")
	got, err := split(bytes.Join([][]byte{first, second[:len(second)-1]}, nil))
	require.NoError(t, err)
	require.Equal(t, []batch.Batch{first}, got)

	_, err = split(bytes.Join([][]byte{second, first}, nil))
	require.ErrorContains(t, err, "offset 0 follows offset 5")
	first[len(first)-1]++
	_, err = split(first)
	require.ErrorContains(t, err, "corrupt")
}

func FuzzResponse(f *testing.F) {
	f.Add([]byte(build(f, 10, "ab-d")), int64(11))
	f.Fuzz(func(t *testing.T, data []byte, end int64) {
		batches, err := split(data)
		if err == nil {
			batches, _ = from(batches, end)
		}
		for _, b := range batches {
			require.GreaterOrEqual(t, b.BaseOffset(), end)
			require.NoError(t, b.VerifyCRC())
			end = b.NextOffset()
		}
	})
}
