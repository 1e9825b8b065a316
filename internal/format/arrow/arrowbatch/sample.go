package arrowbatch

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
)

const (
	// A sample has samplePieces from all over a buffer, which together are one part in sampleFraction, or have minPieceBytes each.
	samplePieces, sampleFraction = 4, 16
	minPieceBytes                = 1 << 10
	pieceAlignment               = 8 // the widest integer
	// searchBytes is how much is searched for repetitions at once: twice the window of zstd.
	searchBytes = 2 << 20
)

// MaySave estimates from samples whether compressing an uncompressed message would save so many bytes. It stops once it has found
// them, so it takes little time either way. In case of doubt or an error, it reports true.
func (m Message) MaySave(schema *arrow.Schema, codec Codec, bytes int) bool {
	contents, err := m.integersOf(schema)
	if err != nil {
		return true
	}
	missing := int64(bytes)
	for i, raw := range m.buffers {
		if len(raw) == 0 {
			continue
		}
		sample, content := sampleOf(raw), contents[i]
		if content.count > 0 {
			content.count = min(content.count, len(sample)/content.width)
		}
		compressed, err := codec.compress(sample, content)
		if err != nil {
			return true
		}
		saved := max(len(sample)-len(compressed), 0)
		missing -= int64(saved) * int64(len(raw)) / int64(len(sample))
		if missing <= 0 {
			return true
		}
	}
	return m.hasRepetitions(bytes)
}

// hasRepetitions reports whether zstd alone saves so many bytes. Samples miss repetitions that are far apart, such as a large value in
// the old and the new row of an update. zstd passes over input without any at gigabytes a second, if it need not allocate.
func (m Message) hasRepetitions(bytes int) bool {
	space := borrowSpace(0)
	defer planeSpaces.Put(space)
	for _, raw := range m.buffers {
		for part := range slices.Chunk(raw, searchBytes) {
			compressed, err := appendZstd((*space)[:0], part)
			*space = compressed
			bytes -= max(len(part)-len(compressed), 0)
			if err != nil || bytes <= 0 {
				return true
			}
		}
	}
	return false
}

// sampleOf returns a small buffer itself.
func sampleOf(raw []byte) []byte {
	stride := len(raw) / samplePieces &^ (pieceAlignment - 1)
	size := max(stride/sampleFraction&^(pieceAlignment-1), minPieceBytes)
	if size >= stride {
		return raw
	}
	sample := make([]byte, 0, samplePieces*size)
	for piece := range samplePieces {
		start := (len(raw) - size) / (samplePieces - 1) * piece &^ (pieceAlignment - 1)
		sample = append(sample, raw[start:start+size]...)
	}
	return sample
}
