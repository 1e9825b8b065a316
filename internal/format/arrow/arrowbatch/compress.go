package arrowbatch

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"

	"github.com/tidemark-io/tidemark/internal/base/parallel"
)

// Codec is the compression of a message's buffers.
type Codec uint8

// The codecs of Arrow IPC, and our own.
const (
	None Codec = iota
	LZ4
	Zstd
	// Planes splits integers into byte planes before zstd. No Arrow
	// library reads it, so it is sent only to a peer that has said that it can, and [ParseMessage] refuses it.
	Planes
	// Packed is Planes with further methods, which pack numbers into bits and texts into dictionaries. Those arrays are valid by
	// construction; see [Message.CheckPacked]. Releases before 0.12.0 cannot read it.
	Packed
)

// IsOwn reports whether no Arrow library reads a codec.
func (c Codec) IsOwn() bool { return c >= Planes }

// MinCompressedBytes is the size below which a message is not compressed unless that was asked for: the frames of its buffers
// would take most of what is saved.
const MinCompressedBytes = 4 << 10

// storedRaw replaces the length before a buffer that did not compress.
const storedRaw = math.MaxUint64

// ParseCodec returns the codec with a name. The empty name is [None].
func ParseCodec(name string) (Codec, error) {
	switch name {
	case "", "none":
		return None, nil
	case "lz4":
		return LZ4, nil
	case "zstd":
		return Zstd, nil
	}
	return None, fmt.Errorf("unknown compression %q: use none, lz4 or zstd", name)
}

// The codecs are shared here because arrow-go builds new ones for every message, and does not bound their windows.
var (
	zstdEncoder = sync.OnceValues(func() (*zstd.Encoder, error) {
		return zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderCRC(false), zstd.WithWindowSize(1<<20))
	})
	zstdDecoder = sync.OnceValues(func() (*zstd.Decoder, error) {
		return zstd.NewReader(nil, zstd.WithDecoderConcurrency(0), zstd.WithDecodeAllCapLimit(true), zstd.WithDecoderMaxMemory(MaxDecodedBytes))
	})
	lz4Writers = sync.Pool{New: func() any { return lz4.NewWriter(nil) }}
	lz4Readers = sync.Pool{New: func() any { return lz4.NewReader(nil) }}
)

// InitCodecs creates the shared codecs now instead of at their first use. They hold channels, which would otherwise belong to the
// bubble of package synctest in which that happens.
func InitCodecs() {
	_, _ = zstdDecoder() // each use reports the error
	for _, shared := range []func() (*zstd.Encoder, error){zstdEncoder, planeEncoder} {
		if encoder, err := shared(); err == nil {
			encoder.EncodeAll(nil, nil)
		}
	}
}

// The decoded size from which a spare processor takes some of a message's buffers. Packing is so fast that waking one pays only later.
const parallelBytes, parallelPackedBytes = 256 << 10, 2 << 20

// Recompress returns the message with another codec of Arrow IPC.
func (m Message) Recompress(codec Codec) (Message, error) { return m.Compress(nil, codec) }

// Compress returns the message with another codec. Only one of our own needs its schema.
func (m Message) Compress(schema *arrow.Schema, codec Codec) (_ Message, err error) {
	if m.Codec == codec {
		return m, nil
	}
	if codec == Packed {
		if m, err = m.Recompress(None); err != nil {
			return Message{}, err
		}
	}
	r := recompression{from: m, to: codec, buffers: make([][]byte, len(m.buffers))}
	if codec.IsOwn() {
		if r.contents, err = m.integersOf(schema); err != nil {
			return Message{}, err
		}
	}
	if codec == Packed {
		r.arrays, r.spans = m.arraysToPack(schema)
	}
	return r.finish()
}

// recompression hands out the buffers of a message to the goroutines that call run.
type recompression struct {
	from     Message
	to       Codec
	contents []integers // of each buffer, for our own codecs
	arrays   []packable // likewise, for Packed
	// spans has for the first buffer of a packed array how many go together, and 0 for its others. It is nil without packed arrays.
	spans []uint8
	taken atomic.Int64
	// buffers has the space to decompress each buffer into, or nil, and then the result.
	buffers [][]byte
}

func (r *recompression) finish() (Message, error) {
	m := r.from
	threshold := int64(parallelBytes)
	if m.Codec == Packed {
		r.spans = m.packedSpans()
	}
	if r.spans != nil && (m.Codec == None || r.to == None) {
		threshold = parallelPackedBytes
	}
	wait := func() {}
	var otherErr error
	equal := r.from.emptyEqualBuffers(r.spans)
	if r.from.DecodedSize() >= threshold {
		wait = parallel.TryGo(func() { otherErr = r.run() })
	}
	err := r.run()
	wait()
	if err := cmp.Or(err, otherErr); err != nil {
		return Message{}, err
	}
	for _, each := range equal {
		r.buffers[each.at] = r.buffers[each.first]
	}
	m.Codec, m.buffers = r.to, r.buffers
	return m, nil
}

func (r *recompression) run() (err error) {
	for err == nil {
		i := int(r.taken.Add(1)) - 1
		switch {
		case i >= len(r.buffers):
			return nil
		case r.spans == nil || r.spans[i] == 1:
			err = r.convert(i)
		case r.spans[i] == 0:
		case r.to == Packed:
			err = r.pack(i, i+int(r.spans[i]))
		default:
			err = r.unpack(i, i+int(r.spans[i]))
		}
	}
	return err
}

func (r *recompression) convert(i int) error {
	if b := r.from.buffers[i]; r.from.Codec.IsOwn() && r.to == Zstd && isPlainZstd(b) {
		r.buffers[i] = appendPlainZstd(make([]byte, 0, len(b)), b)
		return nil
	}
	raw, err := r.from.Codec.decompress(r.from.buffers[i], r.buffers[i])
	if err != nil {
		return corrupt("decompressing buffer %d: %v", i, err)
	}
	return r.compress(i, raw)
}

func (r *recompression) compress(i int, raw []byte) (err error) {
	var content integers
	if r.contents != nil {
		content = r.contents[i]
	}
	r.buffers[i], err = r.to.compress(raw, content)
	return err
}

func (r *recompression) pack(first, end int) error {
	err := packArray(r.arrays[first], r.from.buffers[first:end], r.buffers[first:end])
	for i := first; i < end && err == nil; i++ {
		if r.buffers[i] == nil {
			err = r.compress(i, r.from.buffers[i])
		}
	}
	return err
}

func (r *recompression) unpack(first, end int) (err error) {
	if err := unpackArray(r.from.buffers[first:end], r.buffers[first:end]); err != nil {
		return corrupt("unpacking buffer %d: %v", first+1, err)
	}
	for i := first; i < end && err == nil; i++ {
		err = r.compress(i, r.buffers[i])
	}
	return err
}

// decodedSize returns the size that a buffer declares, which is negative if it is malformed.
func (c Codec) decodedSize(b []byte) int64 {
	switch {
	case c == None || len(b) == 0:
		return int64(len(b))
	case len(b) < 8 || le.Uint64(b) == storedRaw:
		return int64(len(b) - 8)
	}
	return int64(le.Uint64(b))
}

func (c Codec) compress(raw []byte, content integers) (out []byte, err error) {
	if c == None || len(raw) == 0 {
		return raw, nil
	}
	// The size of the result is not known, and growing a new buffer to it can take longer than compressing.
	space := borrowSpace(64 + cmp.Or(min(content.count, len(raw)), len(raw)/2))
	defer planeSpaces.Put(space)
	out = le.AppendUint64((*space)[:0], uint64(len(raw)))
	switch c {
	case Planes, Packed:
		out, err = compressPlanes(out, raw, content)
	case Zstd:
		out, err = appendZstd(out, raw)
	default:
		out, err = appendLZ4(out, raw)
	}
	if err != nil {
		return nil, err
	}
	*space = out
	if len(out) >= 8+len(raw) {
		out = append(le.AppendUint64(out[:0], storedRaw), raw...)
	}
	return bytes.Clone(out), nil
}

func appendZstd(out, raw []byte) ([]byte, error) {
	encoder, err := zstdEncoder()
	if err != nil {
		return nil, err
	}
	return encoder.EncodeAll(raw, out), nil
}

func appendLZ4(out, raw []byte) ([]byte, error) {
	w, buffer := lz4Writers.Get().(*lz4.Writer), bytes.NewBuffer(out)
	defer lz4Writers.Put(w)
	w.Reset(buffer)
	if err := w.Apply(lz4.BlockSizeOption(lz4.Block64Kb), lz4.ChecksumOption(false)); err != nil {
		return nil, err
	}
	_, err := w.Write(raw)
	err = errors.Join(err, w.Close())
	return buffer.Bytes(), err
}

// zstdSlack is spare capacity that lets zstd copy in whole words, which is faster.
const zstdSlack = 32

// spaceFor returns the bytes that decompressing a buffer needs, a multiple of Arrow's alignment.
func (c Codec) spaceFor(b []byte) int {
	if c == None || len(b) == 0 || le.Uint64(b) == storedRaw {
		return 0
	}
	return (int(c.decodedSize(b)) + zstdSlack + 7) &^ 7
}

// decompress returns a part of b or of space, which is nil or has the capacity that spaceFor asks for.
func (c Codec) decompress(b, space []byte) ([]byte, error) {
	switch {
	case c == None || len(b) == 0:
		return b, nil
	case le.Uint64(b) == storedRaw:
		return b[8:], nil
	}
	if space == nil {
		space = make([]byte, c.spaceFor(b))
	}
	raw := space[:c.decodedSize(b)]
	if c == LZ4 {
		r := lz4Readers.Get().(*lz4.Reader)
		defer lz4Readers.Put(r)
		r.Reset(bytes.NewReader(b[8:]))
		if _, err := io.ReadFull(r, raw); err != nil {
			return nil, err
		}
		if n, err := r.Read(make([]byte, 1)); n > 0 || !errors.Is(err, io.EOF) {
			return nil, fmt.Errorf("the frame does not end after the declared %d bytes", len(raw))
		}
		return slices.Clip(raw), nil
	}
	if c == Packed && methodOf(b) == hexRecords {
		return slices.Clip(raw), unpackHexRecords(raw, b[9:])
	}
	if c.IsOwn() {
		return slices.Clip(raw), decompressPlanes(raw, b[8:])
	}
	return slices.Clip(raw), decompressZstd(raw, b[8:])
}

// decompressZstd fills raw, and may overwrite its spare capacity.
func decompressZstd(raw, frames []byte) error {
	decoder, err := zstdDecoder()
	if err != nil {
		return err
	}
	out, err := decoder.DecodeAll(frames, raw[:0])
	if err != nil {
		return err
	}
	if len(out) != len(raw) {
		return fmt.Errorf("%d bytes instead of the declared %d", len(out), len(raw))
	}
	if len(out) > 0 && &out[0] != &raw[0] { // the library may grow the slice although it fits
		copy(raw, out)
	}
	return nil
}
