package tablet_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/mem"
	"github.com/tidemark-io/tidemark/tablet"
)

var le = binary.LittleEndian

// The positions of a header's fields.
const lengthAt, magicAt, crcAt, schemaAt, attributesAt, rowsAt, headerSize = 8, 12, 25, 29, 31, 48, 52

// encode makes a batch from the documentation and arrow-go alone.
func encode(rows arrow.RecordBatch, writer int64, sequence int32, changes []byte, options ...ipc.Option) []byte {
	b := make([]byte, attributesAt+1)
	b[magicAt] = 1
	if changes == nil {
		b[attributesAt] = 1
	}
	b = le.AppendUint32(b, uint32(rows.NumRows()-1))
	b = le.AppendUint64(b, uint64(writer))
	b = le.AppendUint32(b, uint32(sequence))
	b = le.AppendUint32(b, uint32(rows.NumRows()))
	out := bytes.NewBuffer(append(b, changes...))
	payload := must(ipc.GetRecordBatchPayload(rows, options...))
	must(payload.WritePayload(out))
	return seal(out.Bytes())
}

// seal sets the length and the CRC.
func seal(b []byte) []byte {
	le.PutUint32(b[lengthAt:], uint32(len(b)-magicAt))
	le.PutUint32(b[crcAt:], crc32.Checksum(b[schemaAt:], crc32.MakeTable(crc32.Castagnoli)))
	return b
}

// decode checks the length, version and CRC of an append-only batch, and reads its rows with arrow-go alone.
func decode(t testing.TB, schema *arrow.Schema, b []byte) arrow.RecordBatch {
	require.EqualValues(t, 1, b[magicAt])
	require.True(t, bytes.Equal(seal(bytes.Clone(b)), b))
	var stream bytes.Buffer
	payload := ipc.GetSchemaPayload(schema, memory.DefaultAllocator)
	must(payload.WritePayload(&stream))
	stream.Write(b[headerSize:])
	reader := must(ipc.NewReader(&stream))
	require.True(t, reader.Next(), reader.Err())
	return reader.RecordBatch()
}

func manyTrips(n int) arrow.RecordBatch {
	builder := array.NewRecordBuilder(memory.DefaultAllocator, tripSchema)
	for i := range n {
		builder.Field(0).(*array.StringBuilder).Append(fmt.Sprint("City ", i%7))
		builder.Field(1).(*array.Float64Builder).Append(float64(i))
	}
	return builder.NewRecordBatch()
}

func (b bucket) batches(log readable, from int64, o tablet.ReadOptions) (all []tablet.Batch) {
	b.Helper()
	for batch, err := range log.Read(b.Context(), from, tablet.End, o) {
		require.NoError(b, err)
		all = append(all, batch)
	}
	return all
}

func TestEncodedBatchesKeepTheirCRCAndGetOffsetTimeAndEpoch(t *testing.T) {
	inBucket(t, func(b bucket) {
		p := b.open()
		require.NoError(b, p.log("log", tripConfig, "Athens").Close(b.Context()))
		log := p.log("log", tripConfig)
		first, second := int64(must(p.NewWriterID(b.Context()))), int64(must(p.NewWriterID(b.Context())))
		given := [][]byte{encode(manyTrips(2), first, 7, nil), encode(manyTrips(1000), second, 0, nil), encode(manyTrips(10_000), -1, -1, nil)}
		kept := slices.Concat(given...)
		outcomes := must(log.AppendEncoded(b.Context(), new(int64(1)), given...))
		require.True(b, bytes.Equal(kept, slices.Concat(given...)), "the caller's bytes are unchanged")
		now := time.UnixMilli(time.Now().UnixMilli())
		require.WithinDuration(b, now, outcomes[0].Committed, time.Second)
		at := outcomes[0].Committed
		require.Equal(b, []tablet.Appended{{First: 1, Last: 2, Committed: at}, {First: 3, Last: 1002, Committed: at}, {First: 1003, Last: 11002, Committed: at}}, outcomes)

		for range 2 { // the second time from a data object
			encoded, decoded := b.batches(log, 2, tablet.ReadOptions{Encoded: true}), b.batches(log, 2, tablet.ReadOptions{})
			require.Equal(b, tablet.Header{
				BaseOffset: 1, RecordCount: 2, CommitTimestamp: at.UnixMilli(), LeaderEpoch: 1, AppendOnly: true, WriterID: first, BatchSequence: 7,
			}, decoded[0].Header)
			require.Len(b, encoded, len(given))
			for i, batch := range encoded {
				require.True(b, bytes.Equal(given[i][crcAt:], batch.Encoded[crcAt:]))
				require.Equal(b, decoded[i].Header, batch.Header)
				require.Equal(b, outcomes[i].Last+1, batch.Next())
				require.EqualValues(b, outcomes[i].First, le.Uint64(batch.Encoded))
				require.EqualValues(b, at.UnixMilli(), le.Uint64(batch.Encoded[13:]))
				require.EqualValues(b, 1, le.Uint32(batch.Encoded[21:]))
				clear(batch.Encoded) // it is the caller's
			}
			p.close()
			p = b.open()
			log = p.log("log", tripConfig)
		}

		again := must(log.AppendEncoded(b.Context(), nil, given[1], encode(manyTrips(1), first, 8, nil), given[0]))
		require.Equal(b, tablet.Appended{First: 3, Last: 1002, Committed: at, Duplicate: true}, again[0])
		require.EqualValues(b, 11003, again[1].First)
		require.True(b, again[2].Duplicate)

		require.True(b, must(log.AppendEncoded(b.Context(), new(int64(3)), given[1]))[0].Duplicate)
		_, err := log.AppendEncoded(b.Context(), new(int64(11004)), given[1])
		require.ErrorIs(b, err, tablet.ErrOutOfOrderSequence, "it is meant as a new batch")
	})
}

func TestAnEncodedReadIsUncompressedArrowIPCHoweverTheBatchIsStored(t *testing.T) {
	inBucket(t, func(b bucket) {
		p := b.open()
		log := p.log("log", tripConfig)
		want := []arrow.RecordBatch{manyTrips(1000), manyTrips(10_000), manyTrips(500), manyTrips(500)}
		must(log.Append(b.Context(), want[0], tablet.AppendOptions{}))
		must(log.Append(b.Context(), want[1], tablet.AppendOptions{}))
		must(log.AppendEncoded(b.Context(), nil, encode(want[2], -1, -1, nil, ipc.WithZstd()), encode(want[3], -1, -1, nil, ipc.WithLZ4())))
		before := b.batches(log, 0, tablet.ReadOptions{Encoded: true})
		require.NoError(b, p.Maintain(b.Context()))
		p.close()
		require.Empty(b, b.keysWith(strings.Repeat("City 0City 1City 2City 3City 4City 5City 6", 10)), "all are stored compressed")

		reader, _ := b.reader(tablet.ReaderOptions{}, nil)
		follower := b.follow(reader, "log")
		fares := arrow.NewSchema(tripSchema.Fields()[1:], nil)
		projected := b.batches(follower, 0, tablet.ReadOptions{Encoded: true, Columns: []string{"fare"}})
		for i, batch := range b.batches(follower, 0, tablet.ReadOptions{Encoded: true}) {
			require.True(b, bytes.Equal(before[i].Encoded, batch.Encoded))
			require.True(b, bytes.Contains(batch.Encoded, bytes.Repeat([]byte("City 0City 1City 2City 3City 4City 5City 6"), 10)))
			require.True(b, array.RecordEqual(want[i], decode(b, follower.Schemas()[batch.Header.SchemaID], batch.Encoded)))
			require.Equal(b, batch.Header, projected[i].Header)
			require.True(b, array.Equal(want[i].Column(1), decode(b, fares, projected[i].Encoded).Column(0)))
		}
	})
}

func TestOneBadEncodedBatchRefusesAll(t *testing.T) {
	inBucket(t, func(b bucket) {
		p := b.open()
		log, keyed := p.log("log", tripConfig), p.log("keyed", tablet.Config{Schema: tripSchema, PrimaryKey: []string{"city"}})
		good := encode(trip("Athens"), -1, -1, nil)
		with := func(at int, values ...byte) []byte {
			changed := bytes.Clone(good)
			copy(changed[at:], values)
			return seal(changed)
		}
		nullable := arrow.NewSchema([]arrow.Field{{Name: "city", Type: arrow.BinaryTypes.String, Nullable: true}, tripSchema.Field(1)}, nil)
		noCity := array.NewRecordBatch(nullable, []arrow.Array{array.MakeArrayOfNull(memory.DefaultAllocator, arrow.BinaryTypes.String, 1), trip("").Column(1)}, 1)
		for name, bad := range map[string][]byte{
			"nothing":                nil,
			"a cut header":           good[:headerSize-1],
			"a cut message":          seal(bytes.Clone(good[:len(good)-16])),
			"two in one":             slices.Concat(good, good),
			"a wrong CRC":            bytes.Replace(good, []byte("Athens"), []byte("Bergen"), 1),
			"version 2":              with(magicAt, 2),
			"an unknown schema":      with(schemaAt, 1),
			"an internal attribute":  with(attributesAt, 3),
			"a wrong count":          with(rowsAt, 2),
			"no rows":                seal(with(rowsAt, 0)[:headerSize]),
			"a sequence, no writer":  encode(trip("Athens"), -1, 3, nil),
			"a writer with an epoch": encode(trip("Athens"), 1<<48, 0, nil),
			"change types":           encode(trip("Athens"), -1, -1, []byte{1}),
			"other columns":          encode(noise(1), -1, -1, nil),
			"text that is not UTF-8": with(bytes.Index(good, []byte("Athens")), 0xff),
		} {
			_, err := log.AppendEncoded(b.Context(), nil, good, bad)
			require.ErrorIs(b, err, tablet.ErrInvalid, name)
		}
		for name, bad := range map[string][]byte{
			"no change types": good,
			"the type +A":     encode(trip("Athens"), -1, -1, []byte{0}),
			"a null key":      encode(noCity, -1, -1, []byte{1}),
		} {
			_, err := keyed.AppendEncoded(b.Context(), nil, bad)
			require.ErrorIs(b, err, tablet.ErrInvalid, name)
		}
		zeros := p.log("zeros", tablet.Config{Schema: tablet.BytesSchema()})
		builder := array.NewRecordBuilder(memory.DefaultAllocator, tablet.BytesSchema())
		builder.Field(0).(*array.BinaryBuilder).Append(make([]byte, 33<<20))
		_, err := zeros.AppendEncoded(b.Context(), nil, encode(builder.NewRecordBatch(), -1, -1, nil, ipc.WithLZ4()))
		require.ErrorIs(b, err, tablet.ErrInvalid, "too large once it is decompressed")
		_, err = log.AppendEncoded(b.Context(), nil)
		require.ErrorIs(b, err, tablet.ErrInvalid)
		_, err = log.AppendEncoded(b.Context(), nil, encode(trip("Athens"), 1, 0, nil), encode(trip("Athens"), 1, 2, nil))
		require.ErrorIs(b, err, tablet.ErrOutOfOrderSequence)
		require.Zero(b, log.Offsets().LogEnd+keyed.Offsets().LogEnd+zeros.Offsets().LogEnd)

		must(keyed.AppendEncoded(b.Context(), nil, encode(manyTrips(2), -1, -1, []byte{1, 4})))
		require.Equal(b, tablet.Delete, b.batches(keyed, 0, tablet.ReadOptions{Encoded: true})[0].Change(1))
	})
}

func TestAWriterIDOfAnotherStoreIsNeverGivenOut(t *testing.T) {
	inBucket(t, func(b bucket) {
		p := b.open()
		must(p.log("log", tripConfig).AppendEncoded(b.Context(), nil, encode(trip("Athens"), 10_000, 0, nil)))
		p.kill()
		require.Greater(b, must(b.open().NewWriterID(b.Context())), tablet.WriterID(10_000))
	})
}

// copyTablet continues a copy at the end of the target, with three batches in an append.
func copyTablet(ctx context.Context, source *tablet.Follower, to *tablet.Store) error {
	var target *tablet.Tablet
	for _, schema := range source.Schemas() {
		if target != nil {
			if err := target.Close(ctx); err != nil {
				return err
			}
		}
		var err error
		if target, err = to.Tablet(ctx, "copy", tablet.Config{Schema: schema}); err != nil {
			return err
		}
	}
	next := target.Offsets().LogEnd
	var gathered [][]byte
	for batch, err := range source.Read(ctx, next, tablet.End, tablet.ReadOptions{Encoded: true}) {
		if err != nil {
			return err
		}
		gathered = append(gathered, batch.Encoded)
		if len(gathered) < 3 && batch.Next() < source.Offsets().HighWatermark {
			continue
		}
		if _, err := target.AppendEncoded(ctx, &next, gathered...); err != nil {
			return err
		}
		next, gathered = batch.Next(), nil
	}
	return nil
}

func TestATabletIsCopiedThroughKillsWithEachRowOnce(t *testing.T) {
	for seed := range sweep.Seeds(t, sweep.Count(2, 50)) {
		inBucket(t, func(b bucket) {
			random := rand.New(rand.NewPCG(seed, 0))
			for _, c := range []tablet.Config{tripConfig, widerConfig} {
				p := b.open()
				log := p.log("log", c)
				writers := []tablet.AppendOptions{{}, {Writer: must(p.NewWriterID(b.Context()))}, {Writer: must(p.NewWriterID(b.Context()))}}
				for i := range 30 {
					o := &writers[random.IntN(len(writers))]
					must(log.Submit(b.Context(), manyTrips(1+random.IntN([]int{3, 500, 6000}[i%3])), *o))
					if o.Writer != 0 {
						o.Sequence++
					}
				}
				p.close()
			}
			reader, _ := b.reader(tablet.ReaderOptions{PollInterval: time.Hour}, nil)
			source, other := b.follow(reader, "log"), bucket{T: b.T, objects: mem.New()}

			kills := 0
			for ; ; kills++ {
				p := other.open()
				p.link.SetInjector(jitter(random.Uint64(), 40*time.Millisecond))
				ctx, cancel := context.WithCancel(b.Context())
				kill := time.AfterFunc(time.Duration(random.IntN(600))*time.Millisecond, func() {
					p.link.SetInjector(faultstore.FailFrom(0, objstore.ErrTransient))
					cancel()
				})
				err := copyTablet(ctx, source, p.Store)
				require.True(b, err == nil || ctx.Err() != nil, err)
				kill.Stop()
				cancel()
				p.kill()
				if err == nil {
					break
				}
			}
			require.Positive(b, kills)
			want := b.batches(source, 0, tablet.ReadOptions{Encoded: true})
			got := b.batches(other.open().log("copy", tablet.Config{}), 0, tablet.ReadOptions{Encoded: true})
			require.Len(b, got, len(want))
			for i := range want {
				require.Equal(b, want[i].Offset, got[i].Offset)
				require.True(b, bytes.Equal(want[i].Encoded[crcAt:], got[i].Encoded[crcAt:]))
			}
		})
	}
}
