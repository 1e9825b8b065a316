package zstdblock

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"
)

// decodeBlocks decodes up to the last block of a frame, or until there are more than limit bytes.
func decodeBlocks(d *Decoder, p []byte, window int64, limit int) (out, rest []byte, err error) {
	d.Reset(window)
	for last := false; !last && len(out) <= limit; {
		last = bitsAt(p, 0, 1) == 1
		var content []byte
		if content, p, err = d.Decode(p); err != nil {
			return nil, nil, err
		}
		out = append(out, content...)
	}
	return out, p, nil
}

func encodeBlocks(t testing.TB, content []byte, window int, level zstd.EncoderLevel) []byte {
	z, err := zstd.NewWriter(nil, zstd.WithWindowSize(window), zstd.WithEncoderLevel(level), zstd.WithEncoderConcurrency(1),
		zstd.WithEncoderCRC(false), zstd.WithZeroFrames(true), zstd.WithAllLitEntropyCompression(true))
	require.NoError(t, err)
	frame := z.EncodeAll(content, nil)
	var h zstd.Header
	require.NoError(t, h.Decode(frame))
	return frame[h.HeaderSize:]
}

// mixed returns noise, text, runs and copies of earlier parts.
func mixed(seed uint64, size int) (p []byte) {
	random := rand.New(rand.NewPCG(seed, 0))
	for len(p) < size {
		n := 1 + random.IntN(1<<random.IntN(18))
		switch kind := random.IntN(6); kind {
		case 0, 1:
			for range n {
				p = append(p, byte(random.IntN(256>>(4*kind))))
			}
		case 2:
			for range n / 20 {
				p = fmt.Appendf(p, `{"id":%d,"n":%d}`, len(p), random.IntN(50))
			}
		case 3:
			p = append(p, bytes.Repeat([]byte{byte(n)}, n)...)
		default:
			from := random.IntN(len(p) + 1)
			p = append(p, p[from:min(from+n, len(p))]...)
		}
	}
	return p[:size]
}

func TestWhatTheLibraryEncodesIsDecoded(t *testing.T) {
	var d Decoder
	defer d.Close()
	for seed := range uint64(88) {
		content := mixed(seed, 1<<(seed/4)-1)
		blocks := encodeBlocks(t, content, 1<<20, zstd.SpeedFastest+zstd.EncoderLevel(seed%4))
		got, rest, err := decodeBlocks(&d, blocks, 1<<20, len(content))
		require.NoError(t, err, "seed %d", seed)
		require.Empty(t, rest)
		require.True(t, bytes.Equal(content, got), "seed %d", seed)
	}
}

func TestDistantMatchesAreDecodedWithAndWithoutATemporaryDirectory(t *testing.T) {
	const window = 16 << 20
	content := mixed(1, 1<<20)
	for len(content) < 3*window { // wraps around the ring
		content = slices.Concat(content, make([]byte, 13<<20), content[len(content)-1<<20:])
	}
	blocks := encodeBlocks(t, content, window, zstd.SpeedBetterCompression)
	dir := t.TempDir()
	for tmp, spills := range map[string]bool{dir: true, filepath.Join(dir, "missing"): false} {
		t.Setenv("TMPDIR", tmp)
		var d Decoder
		got, _, err := decodeBlocks(&d, blocks, window, len(content))
		require.NoError(t, err)
		require.True(t, bytes.Equal(content, got))
		require.Equal(t, spills, len(d.window.lines) > 0)
		if spills {
			info, err := d.window.file.Stat()
			require.NoError(t, err)
			require.LessOrEqual(t, info.Size(), int64(window+2*pageBytes))
		}
		_, _, err = decodeBlocks(&d, blocks, 12<<20, len(content))
		require.ErrorContains(t, err, "outside the window")
		d.Close()
	}
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, left)
}

func FuzzDecodeAgreesWithTheLibrary(f *testing.F) {
	for seed := range uint64(40) {
		f.Add(encodeBlocks(f, mixed(seed, 50<<(seed%8)), 1<<20, zstd.SpeedFastest+zstd.EncoderLevel(seed%3)))
	}
	library, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(2<<20))
	require.NoError(f, err)
	f.Cleanup(library.Close)
	var d Decoder
	f.Fuzz(func(t *testing.T, blocks []byte) {
		got, rest, err := decodeBlocks(&d, blocks, 1<<20, 1<<20)
		if len(got) > 1<<20 {
			return
		}
		header := []byte{0x28, 0xb5, 0x2f, 0xfd, 0, 10 << 3} // a window of 1 MiB
		want, wantErr := library.DecodeAll(append(header, blocks[:len(blocks)-len(rest)]...), nil)
		require.Equal(t, wantErr == nil, err == nil, "%v, and the library: %v", err, wantErr)
		require.True(t, err != nil || bytes.Equal(want, got))
	})
}
