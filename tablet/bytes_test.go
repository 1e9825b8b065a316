package tablet_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/objstore/mem"
	"github.com/tidemark-io/tidemark/tablet"
)

func TestPlainBytesComeBackAtTheirOffsets(t *testing.T) {
	inBucket(t, func(b bucket) {
		p := b.open()
		log := p.log("log", tablet.Config{Schema: tablet.BytesSchema()})
		o := tablet.AppendOptions{Writer: must(p.NewWriterID(b.Context()))}
		require.EqualValues(b, 3, must(log.AppendBytes(b.Context(), o, []byte("first"), []byte{0xff, 0}, nil, []byte("last"))).Last)
		require.True(b, must(log.AppendBytes(b.Context(), o, []byte("a retry"))).Duplicate)
		must(log.AppendBytes(b.Context(), tablet.AppendOptions{}, nil))

		batches := b.batches(log, 1, tablet.ReadOptions{})
		require.Equal(b, [][]byte{{0xff, 0}, {}, []byte("last")}, must(batches[0].Bytes()))
		require.Equal(b, [][]byte{{}}, must(batches[1].Bytes()))

		trips := p.log("trips", tripConfig, "Athens")
		half := make([]byte, 16<<20)
		_, noValues := log.AppendBytes(b.Context(), tablet.AppendOptions{})
		_, tooLarge := log.AppendBytes(b.Context(), tablet.AppendOptions{}, half, half)
		_, appendToText := trips.AppendBytes(b.Context(), tablet.AppendOptions{}, []byte("Bergen"))
		_, readOfText := b.batches(trips, 0, tablet.ReadOptions{})[0].Bytes()
		_, readOfEncoded := b.batches(log, 0, tablet.ReadOptions{Encoded: true})[0].Bytes()
		for _, err := range []error{noValues, tooLarge, appendToText, readOfText, readOfEncoded} {
			require.ErrorIs(b, err, tablet.ErrInvalid)
		}
	})
}

func TestATabletKeepsItsIDUntilItIsMadeAgain(t *testing.T) {
	inBucket(t, func(b bucket) {
		inAnotherStore := bucket{T: b.T, objects: mem.New()}.open().log("log", tripConfig).ID()
		first := b.open().log("log", tripConfig, "Athens").ID()
		require.NotEqual(b, inAnotherStore, first)
		pass(time.Minute)
		p := b.open()
		log := p.log("log", widerConfig)
		reader, _ := b.reader(tablet.ReaderOptions{}, nil)
		follower := b.follow(reader, "log")
		require.Equal(b, first, log.ID())
		require.Equal(b, first, follower.ID())

		require.NoError(b, log.Destroy(b.Context()))
		second := p.log("log", tripConfig).ID()
		require.NotEqual(b, first, second)
		pass(2 * time.Second)
		require.Equal(b, first, follower.ID())
		require.Equal(b, second, b.follow(reader, "log").ID())
	})
}
