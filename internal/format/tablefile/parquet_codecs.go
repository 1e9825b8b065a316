package tablefile

import (
	"bytes"
	"encoding/binary"
	"io"

	"github.com/apache/arrow-go/v18/parquet/compress"
	"github.com/pierrec/lz4/v4"
)

// arrow-go keeps its codecs in a map without a lock, so they can be replaced only before anything runs.
func init() {
	for _, id := range []compress.Compression{compress.Codecs.Snappy, compress.Codecs.Gzip, compress.Codecs.Brotli} {
		if codec, err := compress.GetCodec(id); err == nil {
			compress.RegisterCodec(id, emptyPages{codec})
		}
	}
	if raw, err := compress.GetCodec(compress.Codecs.Lz4Raw); err == nil {
		compress.RegisterCodec(compress.Codecs.Lz4, legacyLZ4{raw})
	}
}

// emptyPages accepts a page without values as zero bytes, as parquet-java writes it.
type emptyPages struct{ compress.Codec }

func (c emptyPages) DecodeWithError(dst, src []byte) ([]byte, error) {
	if len(src) == 0 {
		return dst[:0], nil
	}
	return compress.Decode(c.Codec, dst, src)
}

// legacyLZ4 reads Parquet's deprecated codec LZ4, under which writers have stored Hadoop's blocks, LZ4 frames and bare blocks.
type legacyLZ4 struct{ compress.Codec }

func (c legacyLZ4) DecodeWithError(dst, src []byte) ([]byte, error) {
	if decodeHadoopLZ4(dst, src) {
		return dst, nil
	}
	if bytes.HasPrefix(src, []byte("\x04\x22\x4d\x18")) {
		n, err := io.ReadFull(lz4.NewReader(bytes.NewReader(src)), dst)
		return dst[:n], err
	}
	return compress.Decode(c.Codec, dst, src)
}

// decodeHadoopLZ4 reports whether src fills dst exactly. Each of its blocks is a decoded size and then chunks, each with its
// encoded size.
func decodeHadoopLZ4(dst, src []byte) bool {
	size := func(limit int) (int, bool) {
		if len(src) < 4 {
			return 0, false
		}
		n := binary.BigEndian.Uint32(src)
		src = src[4:]
		return int(n), int64(n) <= int64(limit)
	}
	for len(src) > 0 {
		left, ok := size(len(dst))
		if !ok {
			return false
		}
		for left > 0 {
			encoded, ok := size(len(src) - 4)
			if !ok {
				return false
			}
			n, err := lz4.UncompressBlock(src[:encoded], dst[:left])
			if err != nil {
				return false
			}
			src, dst, left = src[encoded:], dst[n:], left-n
		}
	}
	return len(dst) == 0
}
