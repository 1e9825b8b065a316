package format

import (
	"encoding/binary"
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/mem"
)

// The tests of this file are of rules of the specification that no other test comes across.

func TestREC2_ARecordWhosePayloadLengthIsWrong(t *testing.T) {
	for name, length := range map[string]uint32{"negative": math.MaxUint32, "one too many": 5, "very long": math.MaxInt32} {
		b := golden(t, "record")
		binary.BigEndian.PutUint32(b[29:], length)
		_, _, err := DecodeRecord("k", 100, b)
		var corrupt *CorruptError
		require.ErrorAs(t, err, &corrupt, name)
		require.Equal(t, []any{"k", int64(129)}, []any{corrupt.Object, corrupt.Position}, name)
		require.ErrorContains(t, err, "record's payload", name)
	}
}

func TestOBJ3_AnIndexLongerThanTheTailIsReadInTwoRequests(t *testing.T) {
	var records []Record
	for base := range int64(IndexTail/IndexEntrySize + 10) {
		records = append(records, Record{Stream: 1, Base: base, Count: 1, Payload: []byte("x")})
	}
	b, index := writeObject(t, 1, records...)
	require.Len(t, index, len(records), "each record is a block")
	store := faultstore.New(mem.New(), nil)
	require.NoError(t, store.Put(t.Context(), "k", b))
	got, err := LoadIndex(t.Context(), store, "k", int64(len(b)))
	require.NoError(t, err)
	require.Equal(t, index, got)
	require.Equal(t, 2, store.Count(objstore.OpReadRange))
}

// frameAround is a frame, whole by its checksums, around any body.
func frameAround(magic uint32, offset int64, body []byte) []byte {
	header := make([]byte, FrameHeaderSize)
	binary.BigEndian.PutUint32(header, magic)
	binary.BigEndian.PutUint32(header[4:], uint32(len(body)))
	binary.BigEndian.PutUint64(header[8:], uint64(offset+FrameHeaderSize))
	if magic == FrameMagic {
		binary.BigEndian.PutUint32(header[16:], CRC31(body))
	}
	binary.BigEndian.PutUint32(header[20:], CRC31(header[:20]))
	return append(header, body...)
}

func TestFRM1_AFrameHoldsOneRecordAndNoMore(t *testing.T) {
	record := golden(t, "record")
	_, _, err := DecodeFrame("k", 0, frameAround(FrameMagic, 0, record))
	require.NoError(t, err)
	for name, body := range map[string][]byte{
		"a byte behind it": append(golden(t, "record"), 0), "two records": append(golden(t, "record"), record...), "none": {},
	} {
		_, _, err := DecodeFrame("k", 0, frameAround(FrameMagic, 0, body))
		require.ErrorIs(t, err, ErrCorrupt, name)
	}
}
