package logtablet_test

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet/tablettest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
)

// runCompressing gives a test a tablet that compresses in the background.
func runCompressing(t *testing.T, codec func() arrowbatch.Codec, changelog bool, test func(*rig)) {
	synctest.Test(t, func(t *testing.T) {
		f := tablettest.New(t, schema)
		f.Options.BackgroundCodec, f.Options.Changelog = codec, changelog
		test(&rig{f, f.Open(), t, t.Context()})
	})
}

func alwaysZstd() arrowbatch.Codec { return arrowbatch.Zstd }

// appendRows returns the batch as the tablet has stamped it.
func (r *rig) appendRows(rows arrow.RecordBatch, h arrowbatch.Header, changes []byte, source *arrowbatch.Source) arrowbatch.Batch {
	m, err := arrowbatch.NewMessage(rows, arrowbatch.None)
	require.NoError(r.t, err)
	b, err := arrowbatch.Assemble(h, r.CompressLarge(m, h.SchemaID), changes)
	require.NoError(r.t, err)
	b, err = b.WithSource(source)
	require.NoError(r.t, err)
	_, err = r.Append(r.ctx, b)
	require.NoError(r.t, err)
	return b
}

func (r *rig) repetitiveRows() arrow.RecordBatch {
	return arrowtest.Rows(r.t, schema, strings.Repeat(fmt.Sprintf(`[%d,"%s"]`, r.LogEnd(), strings.Repeat("a", 500)), 10))
}

// codecsOf checks that the log is equivalent to the batches, and returns how it has them compressed.
func (r *rig) codecsOf(want []arrowbatch.Batch) (codecs []arrowbatch.Codec) {
	for _, written := range want {
		base := written.Header().BaseOffset
		result, err := r.Read(r.ctx, logtablet.ReadRequest{From: base, To: math.MaxInt64, MaxBytes: 1})
		require.NoError(r.t, err)
		stored := result.Batches[0]
		raw, err := stored.Recompress(arrowbatch.None)
		require.NoError(r.t, err)
		require.Equal(r.t, written, raw)
		m, err := stored.Message()
		require.NoError(r.t, err)
		codecs = append(codecs, m.Codec)
	}
	require.Equal(r.t, want[len(want)-1].Header().End(), r.LogEnd())
	return codecs
}

func TestACrashAtEachStepOfACompressingUploadKeepsRowsAndWriters(t *testing.T) {
	for calls := range 4 {
		for _, applied := range []bool{false, true} {
			runCompressing(t, alwaysZstd, false, func(r *rig) {
				var written []arrowbatch.Batch
				write := func() {
					h := arrowbatch.Header{WriterID: 7, Sequence: int32(len(written))}
					written = append(written, r.appendRows(r.repetitiveRows(), h, nil, nil))
				}
				write()
				<-time.After(5 * time.Minute) // uploaded, but in no writer snapshot
				write()
				var seen atomic.Int64
				r.Objects.SetInjector(func(faultstore.Op) faultstore.Fault {
					if n := int(seen.Add(1)) - 1; n >= calls {
						return faultstore.Fault{Err: objstore.ErrTransient, After: applied && n == calls}
					}
					return faultstore.Fault{}
				})
				<-time.After(2 * time.Minute)
				ended, cancel := context.WithCancel(r.ctx)
				cancel()
				_ = r.Options.Engine.Close(ended) // stops it where it is
				r.Objects.SetInjector(nil)
				r.crash()

				want := []arrowbatch.Codec{arrowbatch.Zstd, arrowbatch.Zstd}
				if calls == 0 { // recovered from the write-ahead log
					want[1] = arrowbatch.None
				}
				require.Equal(r.t, want, r.codecsOf(written))
				for sequence := range int32(2) {
					retried := r.write(7, sequence)
					require.True(r.t, retried.Duplicate)
					require.Equal(r.t, int64(10*sequence), retried.First)
				}
				write()
				r.codecsOf(written)
			})
		}
	}
}

func TestAnUploadWhoseReplyWasLostIsRepeatedWithTheSameBytes(t *testing.T) {
	var asked atomic.Int64
	changing := func() arrowbatch.Codec { return arrowbatch.Zstd - arrowbatch.Codec(min(asked.Add(1)-1, 2)) }
	runCompressing(t, changing, false, func(r *rig) {
		b := r.appendRows(r.repetitiveRows(), arrowbatch.Header{WriterID: -1, Sequence: -1}, nil, nil)
		r.Objects.SetInjector(faultstore.LoseReply(1, objstore.ErrTransient))
		<-time.After(5 * time.Minute)
		require.NoError(r.t, r.Err())
		r.crash()
		require.Equal(r.t, []arrowbatch.Codec{arrowbatch.Zstd}, r.codecsOf([]arrowbatch.Batch{b}))
	})
}

func TestBackgroundCompressionKeepsChangesAndSourcesAndSkipsWhatDoesNotShrink(t *testing.T) {
	runCompressing(t, alwaysZstd, true, func(r *rig) {
		h, random := arrowbatch.Header{WriterID: -1, Sequence: -1}, rand.New(rand.NewPCG(1, 2))
		noise := array.NewRecordBuilder(memory.DefaultAllocator, schema)
		for range 1000 {
			noise.Field(0).(*array.Int64Builder).Append(int64(random.Uint64()))
			noise.Field(1).(*array.StringBuilder).Append(strings.Repeat("a", random.IntN(2)+1))
		}
		source := &arrowbatch.Source{ID: 3, Ranges: []arrowbatch.SourceRange{{Partition: 1, First: 0, Last: 9}}}
		written := []arrowbatch.Batch{
			r.appendRows(r.repetitiveRows(), h, []byte{1, 2, 3, 4, 1, 1, 1, 1, 1, 1}, source),
			r.appendRows(r.repetitiveRows().NewSlice(0, 2), h, []byte{1, 1}, nil),
			r.appendRows(noise.NewRecordBatch(), h, make([]byte, 1000), nil),
		}
		<-time.After(5 * time.Minute)
		r.crash()
		require.Equal(r.t, []arrowbatch.Codec{arrowbatch.Zstd, arrowbatch.None, arrowbatch.None}, r.codecsOf(written))
	})
}

func TestALargeBatchIsCompressedBeforeTheWALAndSurvivesACrash(t *testing.T) {
	for _, codec := range []arrowbatch.Codec{arrowbatch.None, arrowbatch.Zstd, arrowbatch.Planes} {
		runCompressing(t, func() arrowbatch.Codec { return codec }, true, func(r *rig) {
			rows := arrowtest.Rows(r.t, schema, strings.Repeat(fmt.Sprintf(`[1,"%s"]`, strings.Repeat("a", 40_000)), 2))
			h, changes := arrowbatch.Header{WriterID: 7}, []byte{arrowbatch.Insert, arrowbatch.Delete}
			r.appendRows(rows, h, changes, nil)
			written, err := arrowbatch.Encode(h, rows, changes, arrowbatch.None)
			require.NoError(r.t, err)
			written.Stamp(0, r.Clock.Load(), r.Options.LeaderEpoch)
			require.Equal(r.t, codec != arrowbatch.None, r.Size() < 1000)
			r.crash()
			r.appendRows(rows, h, changes, nil) // a retry
			require.Equal(r.t, []arrowbatch.Codec{codec}, r.codecsOf([]arrowbatch.Batch{written}))
		})
	}
}

func TestALargeBatchThatDoesNotShrinkIsNotTriedAgainAtItsUpload(t *testing.T) {
	var attempts atomic.Int64
	counting := func() arrowbatch.Codec {
		attempts.Add(1)
		return arrowbatch.Zstd
	}
	runCompressing(t, counting, false, func(r *rig) {
		text, random := make([]byte, 100_000), rand.New(rand.NewPCG(1, 2))
		for i := range text {
			text[i] = byte(random.IntN(128))
		}
		noise := array.NewRecordBuilder(memory.DefaultAllocator, schema)
		noise.Field(0).(*array.Int64Builder).Append(1)
		noise.Field(1).(*array.StringBuilder).Append(string(text))
		written := r.appendRows(noise.NewRecordBatch(), arrowbatch.Header{WriterID: -1, Sequence: -1}, nil, nil)
		<-time.After(5 * time.Minute)
		r.crash()
		require.Equal(r.t, []arrowbatch.Codec{arrowbatch.None}, r.codecsOf([]arrowbatch.Batch{written}))
		require.EqualValues(r.t, 1, attempts.Load())
	})
}
