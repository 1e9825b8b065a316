package arrowbatch

import (
	"bytes"
	"encoding/hex"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
)

func TestAKafkaBatchIsStoredWithEveryByteUnderAChecksum(t *testing.T) {
	body := batch.EndMarker(batch.EndMarkerOptions{BaseOffset: 12, ProducerID: 1})
	b, err := WrapKafka(Header{BaseOffset: 10, Rows: 4, Timestamp: 7, LeaderEpoch: 3}, 9, body)
	require.NoError(t, err)
	require.NoError(t, b.Verify())
	require.Equal(t, []byte(body), b.Kafka())
	require.Equal(t, "0000"+"09"+"03000000"+"ffffffffffffffff"+"ffffffff"+"04000000"+"0900000000000000", hex.EncodeToString(b[schemaAt:kafkaAt]))
	_, err = b.Message()
	require.ErrorIs(t, err, ErrCorrupt)

	for bit := 8 * crcAt; bit < 8*len(b); bit++ {
		damaged := Batch(bytes.Clone(b))
		damaged[bit/8] ^= 1 << (bit % 8)
		require.ErrorIs(t, damaged.Verify(), ErrCorrupt, "byte %d", bit/8)
	}
	for _, h := range []Header{{BaseOffset: 13, Rows: 1}, {BaseOffset: 10, Rows: 2}} {
		b.SealKafka(h, 9)
		require.ErrorContains(t, b.Verify(), "outside")
	}
	for size := range len(body) {
		b, err = WrapKafka(Header{BaseOffset: 12, Rows: 1}, 0, body[:size])
		require.NoError(t, err)
		require.Equal(t, size == 0, b.Verify() == nil, "only a filler has less than a whole batch")
	}
}
