package relay

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/topic/objecttopic"
)

func TestMessagesComeBackWholeOrAreRefused(t *testing.T) {
	in := term{id: backend.PartitionID{Topic: backend.TopicID{1, 15: 2}, Index: 7}, epoch: 3}
	known := []watched{{in, unknown}, {in, position{start: 1, stable: 2, highWatermark: 1 << 40, due: 3}}}
	reads := []read{{term: in, from: 5, to: 9, isolation: partition.ReadCommitted, maxBytes: maxReadBytes}}
	changes := []change{{place: 1, position: gone}}
	located := []*objecttopic.Located{nil, {
		Stream: 4, End: 9, Index: 8, WAL: []stream.WALObject{{Node: catalog.Node{ID: 2, Epoch: 6}, Window: format.Window, Size: 70}},
		Aborted: []partition.AbortedTxn{{ProducerID: 11, FirstOffset: 6}},
	}}
	for _, c := range []struct {
		want    any
		encoded []byte
		decode  func([]byte) (any, error)
	}{
		{known, encodeWatch(known), func(b []byte) (any, error) { got, _, err := decodeRequest(b); return got, err }},
		{reads, encodeLocate(reads), func(b []byte) (any, error) { _, got, err := decodeRequest(b); return got, err }},
		{changes, encodeChanges(changes), func(b []byte) (any, error) { return decodeChanges(b, 2) }},
		{located, encodeLocations(located), func(b []byte) (any, error) { return decodeLocations(b, 2) }},
	} {
		got, err := c.decode(c.encoded)
		require.NoError(t, err)
		require.Equal(t, c.want, got)
		for n := range c.encoded {
			_, err := c.decode(c.encoded[:n])
			require.ErrorIs(t, err, errMalformed)
		}
	}
	_, err := decodeChanges(encodeChanges(changes), 1)
	require.ErrorIs(t, err, errMalformed, "a place outside the request")
	_, _, err = decodeRequest(appendNumbers(nil, kindWatch, 1<<40))
	require.ErrorIs(t, err, errMalformed)
}
