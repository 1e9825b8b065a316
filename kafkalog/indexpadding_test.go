package kafkalog

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/kafka/logfile"
	"github.com/tidemark-io/tidemark/internal/format/kafka/logtest"
)

func TestZeroPaddingOfASealedIndexIsCutOffAndReported(t *testing.T) {
	for _, suffix := range []string{logfile.IndexSuffix, logfile.TimeIndexSuffix} {
		b := newBench(t)
		b.env.events.IndexTrimmed = func(e IndexTrimmedEvent) { b.note(e) }
		l := b.open(Options{Config: smallSegments()})
		fill(t, l, 8)
		require.NoError(t, l.Close())
		name := logfile.Path(testDir, 0, suffix)
		exact := logtest.StoredFile(t, b.fs, name)
		logtest.StoreFile(t, b.fs, name, slices.Concat(exact, make([]byte, 2400)))
		found, _, err := b.open(Options{Config: smallSegments(), Clean: true}).OffsetForTimestamp(epochMs + 20)
		require.NoError(t, err)
		require.EqualValues(t, 4, found.Offset)
		require.Equal(t, []IndexTrimmedEvent{{File: name, Bytes: 2400}}, eventsOf[IndexTrimmedEvent](b))
		require.Equal(t, exact, logtest.StoredFile(t, b.fs, name))
	}
}
