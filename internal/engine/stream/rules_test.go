package stream

import (
	"encoding/binary"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
)

func TestFRM3_PaddingIsPassedOverByRecovery(t *testing.T) {
	runCluster(t, func(c *cluster) {
		p := c.start(5)
		s := p.stream()
		p.kill()
		at := func(base int64) format.Record {
			return format.Record{Stream: s.ID(), Epoch: s.Epoch(), Base: base, Count: 1, Payload: []byte(named(s, base, base+1)[0])}
		}
		var frames []byte
		frames = format.AppendFrame(frames, 0, at(0))
		frames = append(frames, bodyFrame(format.PaddingMagic, int64(len(frames)), make([]byte, 100))...)
		frames = format.AppendFrame(frames, int64(len(frames)), at(1))
		frames = append(frames, bodyFrame(format.PaddingMagic, int64(len(frames)), nil)...)
		h := format.WALHeader{Version: 1, Start: 0, BodyLen: int64(len(frames)), Node: 5, Epoch: 1, Trim: -1}
		require.NoError(c, c.wal.Open().Put(c.Context(), walKey(5, 1, 0), append(h.AppendTo(nil), frames...)))
		next := c.start(5)
		require.Equal(c, 2, next.events.recovered().Records)
		require.Equal(c, named(s, 0, 2), c.rows(next.reopen(s.ID())))
		next.close()
	})
}

// bodyFrame is a frame, whole by its checksums, around any body.
func bodyFrame(magic uint32, offset int64, body []byte) []byte {
	header := make([]byte, format.FrameHeaderSize)
	binary.BigEndian.PutUint32(header, magic)
	binary.BigEndian.PutUint32(header[4:], uint32(len(body)))
	binary.BigEndian.PutUint64(header[8:], uint64(offset+format.FrameHeaderSize))
	if magic == format.FrameMagic {
		binary.BigEndian.PutUint32(header[16:], format.CRC31(body))
	}
	binary.BigEndian.PutUint32(header[20:], format.CRC31(header[:20]))
	return append(header, body...)
}
