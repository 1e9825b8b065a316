package batch

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
	"github.com/stretchr/testify/require"
)

func scanned(t *testing.T, b Batch) (all []RecordInfo) {
	t.Helper()
	require.NoError(t, b.Scan(Limits{}, func(r RecordInfo) bool {
		r.Key = bytes.Clone(r.Key)
		all = append(all, r)
		return true
	}))
	return all
}

func oneRecord(t *testing.T, codec Codec, key, value []byte, headers ...RecordHeader) Batch {
	t.Helper()
	builder := NewBuilder(BuilderOptions{Codec: codec})
	builder.Add(7, key, value, headers...)
	b, err := builder.Build()
	require.NoError(t, err)
	return b
}

// recompressed is an uncompressed batch with a payload from another writer.
func recompressed(plain Batch, codec Codec, payload []byte) Batch {
	h := plain.Header()
	h.Attributes = Attributes(codec)
	return withPayload(h, payload)
}

// wideZstd declares a window of 128 MiB, or a single segment, for matches that reach no further than given.
func wideZstd(t *testing.T, plain Batch, reach int, singleSegment bool) Batch {
	t.Helper()
	z, err := zstd.NewWriter(nil, zstd.WithWindowSize(reach), zstd.WithSingleSegment(singleSegment), zstd.WithEncoderConcurrency(1))
	require.NoError(t, err)
	frame := z.EncodeAll(plain.Payload(), nil)
	if !singleSegment {
		frame[5], _ = zstdWindowDescriptor(zstdMaxWindow)
	}
	return recompressed(plain, Zstd, frame)
}

func TestDistantAndOverlappingMatchesOfLargePayloadsAreDecoded(t *testing.T) {
	noise := make([]byte, 4096)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	far := oneRecord(t, None, nil, slices.Concat(noise, make([]byte, 12<<20), noise))
	wide := wideZstd(t, far, 16<<20, false)
	require.Less(t, len(wide), 2*len(noise), "the second copy refers to the first")
	near := oneRecord(t, None, nil, bytes.Repeat(slices.Concat(noise, bytes.Repeat([]byte("abc"), 100)), 1200))
	for _, test := range [][2]Batch{{far, wide}, {near, recompressed(near, Snappy, s2.EncodeSnappy(nil, near.Payload()))}} {
		got, err := Validate(test[1], Rules{NowMs: 7, ProduceVersion: 7, Recompress: true})
		require.NoError(t, err)
		require.True(t, bytes.Equal(test[0], got.Batch))
	}
}

func TestFramesAroundADistantZstdMatchAreStillChecked(t *testing.T) {
	noise := make([]byte, 4096)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	far := slices.Concat(noise, make([]byte, 9<<20), noise)
	plain := oneRecord(t, None, nil, slices.Concat(far, far, noise))
	raw, wide := plain.Payload(), zstd.WithWindowSize(16<<20)
	cut := len(raw) - len(far) - len(noise)
	parts := [][]byte{
		zstdFrame(t, raw[:cut], wide, zstd.WithSingleSegment(true)),
		{0x50, 0x2a, 0x4d, 0x18, 1, 0, 0, 0, 9}, // skippable
		zstdStream(t, raw[cut:len(raw)-100], wide, zstd.WithEncoderCRC(false)),
		zstdFrame(t, raw[len(raw)-100:]),
	}
	rules := Rules{NowMs: 7, ProduceVersion: 7, Recompress: true}
	got, err := Validate(recompressed(plain, Zstd, slices.Concat(parts...)), rules)
	require.NoError(t, err)
	require.True(t, bytes.Equal(plain, got.Batch))

	parts[0][len(parts[0])-1]++
	_, err = Validate(recompressed(plain, Zstd, slices.Concat(parts...)), rules)
	require.ErrorIs(t, err, zstd.ErrCRCMismatch)
}

func TestLongKeysStayDistinctInAScan(t *testing.T) {
	key := func(codec Codec, last byte) []byte {
		return scanned(t, oneRecord(t, codec, append(make([]byte, 2*MaxScannedKey), last), nil))[0].Key
	}
	require.Equal(t, key(None, 1), key(Gzip, 1))
	require.NotEqual(t, key(Gzip, 1), key(Gzip, 2))
}

func TestScanAndRecordsAgreeOnCorruptLargeRecords(t *testing.T) {
	b := oneRecord(t, None, []byte("k"), make([]byte, MaxScannedKey), RecordHeader{Key: "a"}, RecordHeader{Key: "b", Value: []byte("c")})
	for i := range 12 {
		for _, at := range []int{HeaderSize + i, len(b) - 1 - i} {
			for range 256 {
				b[at]++
				r := b.Records(Limits{})
				var want, got []int64
				for r.Next() {
					want = append(want, r.Record().Offset, r.Record().Timestamp, int64(len(r.Record().Value)))
				}
				err := b.Scan(Limits{}, func(r RecordInfo) bool {
					got = append(got, r.Offset, r.Timestamp, int64(max(r.ValueSize, 0)))
					return true
				})
				require.Equal(t, want, got)
				require.Equal(t, r.Err() == nil, err == nil, "byte %d is %d", at, b[at])
				got = nil
				err = b.Stream(Limits{}, func(r *StreamedRecord) bool {
					var size int64
					r.NextField(nil)
					r.NextField(func(piece []byte) { size += int64(len(piece)) })
					if _, intact := r.Finish(); intact {
						got = append(got, r.Offset, r.Timestamp, size)
					}
					return true
				})
				require.Equal(t, want, got)
				require.Equal(t, r.Err() == nil, err == nil, "byte %d is %d", at, b[at])
				r.Close()
			}
		}
	}
}

func TestCopiedRecordsKeepOffsetsTimestampsAndContent(t *testing.T) {
	for codec := None; codec <= Zstd; codec++ {
		o := BuilderOptions{BaseOffset: 10, HasDeleteHorizon: true, DeleteHorizon: 1 << 40}
		all, want, got := NewBuilder(BuilderOptions{Codec: codec, BaseOffset: 10}), NewBuilder(o), NewBuilder(o)
		for i := range int64(6) {
			value := bytes.Repeat([]byte{byte(i)}, int(i)*30_000)
			all.AddAt(10+2*i, 100-i, nil, value, RecordHeader{Key: "h"})
			if i%2 == 1 {
				want.AddAt(10+2*i, 100-i, nil, value, RecordHeader{Key: "h"})
			}
		}
		from, err := all.Build()
		require.NoError(t, err)
		got.CopyRecords(from, Limits{}, func(index int) bool { return index%2 == 1 })
		wanted, err := want.Build()
		require.NoError(t, err)
		copied, err := got.Build()
		require.NoError(t, err)
		require.Equal(t, wanted, copied)
	}
}

func TestAnLZ4BlockLargerThanUsualIsDecoded(t *testing.T) {
	plain := oneRecord(t, None, nil, bytes.Repeat([]byte("abc"), 1<<20))
	var frame bytes.Buffer
	w := lz4.NewWriter(&frame)
	_, err := w.Write(plain.Payload())
	require.NoError(t, err)
	require.NoError(t, w.Close())
	var d lz4Decoder
	require.NoError(t, d.reset(frame.Bytes()))
	got, err := d.decode(nil, 0)
	require.NoError(t, err)
	require.True(t, bytes.Equal(plain.Payload(), got))
}
