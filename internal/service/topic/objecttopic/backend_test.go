package objecttopic

import (
	"bytes"
	"context"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/base/readcache"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet/tablettest"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/inflate"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
)

type fixture struct {
	*tabletBackend
	t       testing.TB
	storage *tablettest.Fixture
	// writesArrow makes append store batches as releases before 0.4.0 did.
	writesArrow bool
}

func newFixture(t testing.TB) *fixture {
	f := &fixture{t: t, storage: tablettest.New(t, recordSchema)}
	f.attach(recordFormat{})
	return f
}

func (f *fixture) attach(format format) { f.attachWith(format, topicconfig.Default()) }

func (f *fixture) attachWith(format format, config topicconfig.Config) {
	f.tabletBackend = &tabletBackend{tablet: f.storage.Open(), format: format, cache: readcache.New(16 << 20), stream: func() catalog.Stream {
		s, _ := f.storage.Catalog.View().Stream(f.storage.Options.Stream)
		return s
	}}
	f.t.Cleanup(f.cache.Close)
	f.open(partition.Options{Topic: "t", Config: config, Now: f.storage.Options.Now,
		Events: partition.Events{ReadFailed: func(partition.ReadFailed) {}}})
}

func (f *fixture) crash() {
	f.storage.Start(1)
	f.attach(f.format)
}

func (f *fixture) set(name, value string) {
	c, err := f.log.Config().With(map[string]string{name: value})
	require.NoError(f.t, err)
	f.log.SetConfig(c)
}

func buildBatch(t testing.TB, o batch.BuilderOptions, records ...batch.Record) batch.Batch {
	builder := batch.NewBuilder(o)
	for _, r := range records {
		builder.Add(r.Timestamp, r.Key, r.Value, r.Headers...)
	}
	b, err := builder.Build()
	require.NoError(t, err)
	return b
}

func (f *fixture) append(o batch.BuilderOptions, records ...batch.Record) (*partition.Append, error) {
	if f.writesArrow {
		return f.appendArrow(f.t.Context(), buildBatch(f.t, o, records...)), nil
	}
	a, err := f.log.Append(f.t.Context(), buildBatch(f.t, o, records...), partition.AppendOptions{ProduceVersion: -1})
	if err != nil {
		return nil, err
	}
	return a, a.Wait(f.t.Context())
}

func (f *fixture) records(maxBytes int) []batch.Record {
	all, at := []batch.Record{}, f.log.Offsets()
	for next := at.LogStart; next < at.HighWatermark; {
		read, err := f.log.Read(context.Background(), next, partition.ReadCommitted, maxBytes, true)
		require.NoError(f.t, err)
		data, _ := read.Records.AppendTo(nil)
		require.NotEmpty(f.t, data)
		for len(data) > 0 {
			var b batch.Batch
			b, data, err = batch.Next(data)
			require.NoError(f.t, err)
			require.NoError(f.t, b.VerifyCRC())
			for records := b.Records(batch.Limits{}); records.Next(); {
				r := records.Record()
				kept := batch.Record{Offset: r.Offset, Timestamp: r.Timestamp, Key: bytes.Clone(r.Key), Value: bytes.Clone(r.Value)}
				for _, h := range r.Headers {
					kept.Headers = append(kept.Headers, batch.RecordHeader{Key: strings.Clone(h.Key), Value: bytes.Clone(h.Value)})
				}
				if r.Offset >= next {
					all = append(all, kept)
				}
			}
			next = b.NextOffset()
		}
	}
	return all
}

func TestRecordsAndLookupsMatchAModelThroughCrashes(t *testing.T) {
	sample := sweep.NewSample(t, 2)
	for seed := range uint64(6) {
		if sample.Omits() {
			continue
		}
		f, random, model := newFixture(t), rand.New(rand.NewPCG(seed, 0)), []batch.Record{}
		field := func() []byte { return [][]byte{nil, {}, bytes.Repeat([]byte{0xfe}, random.IntN(300))}[random.IntN(3)] }
		f.writesArrow = true
		for step := range 60 {
			if step == 12*int(seed) { // the log continues in the new form
				f.writesArrow = false
			}
			now := f.storage.Clock.Add(10)
			switch n := random.IntN(12); {
			case n < 8:
				records := make([]batch.Record, 1+random.IntN(12))
				for i := range records {
					records[i] = batch.Record{Timestamp: now - 200 + random.Int64N(400), Key: field(), Value: field()}
					for j := range random.IntN(3) {
						records[i].Headers = append(records[i].Headers, batch.RecordHeader{Key: "h"[:j], Value: field()})
					}
				}
				a, err := f.append(batch.BuilderOptions{Codec: batch.Codec(random.IntN(5))}, records...)
				require.NoError(t, err)
				for i, r := range records {
					r.Offset = a.BaseOffset + int64(i)
					if f.log.Config().MessageTimestampType == topicconfig.LogAppendTime {
						r.Timestamp = a.AppendTime
					}
					model = append(model, r)
				}
			case n == 8:
				f.crash()
			case n == 9:
				f.set("message.timestamp.type", []string{"CreateTime", "LogAppendTime"}[random.IntN(2)])
			default:
				drop := random.IntN(len(model) + 1)
				_, err := f.log.DeleteRecords(f.log.Offsets().LogStart + int64(drop))
				require.NoError(t, err)
				model = model[drop:]
			}
			require.Equal(t, model, f.records(random.IntN(5000)), "seed %d", seed)
			ts, newest := now-300+random.Int64N(600), int64(0)
			for _, r := range model {
				newest = max(newest, r.Timestamp)
			}
			for asked, atLeast := range map[int64]int64{ts: ts, partition.MaxTimestamp: newest} {
				want := batch.Record{Offset: -1, Timestamp: -1}
				if i := slices.IndexFunc(model, func(r batch.Record) bool { return r.Timestamp >= atLeast }); i >= 0 {
					want = model[i]
				}
				found, err := f.log.ListOffset(context.Background(), asked, partition.ReadUncommitted)
				require.NoError(t, err)
				require.Equal(t, []int64{want.Offset, want.Timestamp}, []int64{found.Offset, found.Timestamp}, "seed %d", seed)
			}
		}
	}
}

func TestAnArrowBatchIsFoundByItsAppendTimeBeforeOlderRecords(t *testing.T) {
	f := newFixture(t)
	f.writesArrow = true
	f.now = func() time.Time { return f.storage.Options.Now().Add(-time.Second) } // the tablet commits later than the batch is stamped
	f.set("message.timestamp.type", "LogAppendTime")
	first, err := f.append(batch.BuilderOptions{}, batch.Record{Timestamp: 1})
	require.NoError(t, err)
	f.set("message.timestamp.type", "CreateTime")
	f.appendDated(-time.Hour, -time.Hour)

	found, err := f.log.ListOffset(context.Background(), first.AppendTime, partition.ReadUncommitted)
	require.NoError(t, err)
	require.EqualValues(t, 0, found.Offset)
}

func TestProducerStateAndEpochsSurviveACrash(t *testing.T) {
	f, two := newFixture(t), make([]batch.Record, 2)
	producer := func(epoch int16, sequence int32) batch.BuilderOptions {
		return batch.BuilderOptions{HasProducer: true, ProducerID: 7, ProducerEpoch: epoch, BaseSequence: sequence}
	}
	for round := range 2 {
		for _, sequence := range []int32{0, 2} {
			a, err := f.append(producer(1, sequence), two...)
			require.NoError(t, err)
			require.EqualValues(t, sequence, a.BaseOffset)
			require.Equal(t, round == 1, a.Duplicate)
		}
		f.crash()
	}
	_, err := f.append(producer(1, 5), two...)
	require.ErrorIs(t, err, partition.ErrOutOfOrderSequence)
	_, err = f.append(producer(0, 4), two...)
	require.ErrorIs(t, err, partition.ErrInvalidProducerEpoch)
	_, err = f.append(producer(2, 0), two...)
	require.NoError(t, err)

	for requested, want := range map[int32]int64{0: 0, 1: 4, 2: 4, 3: 6, 4: -1} {
		_, end := f.log.EndOffsetForEpoch(requested)
		require.Equal(t, want, end, "epoch %d", requested)
	}
}

func TestChangesBecomeDebeziumEvents(t *testing.T) {
	schema := arrow.NewSchema([]arrow.Field{{Name: "v", Type: arrow.BinaryTypes.String}, {Name: "id", Type: arrow.PrimitiveTypes.Int64}}, nil)
	f := &fixture{t: t, storage: tablettest.New(t, schema)}
	f.storage.Options.Changelog = true
	f.attach(&changelogFormat{newestID: func() int16 { return 0 }, describe: func(int16) (*changelogSchema, error) {
		return &changelogSchema{table: "db.t", schema: schema, key: []int{1}}, nil
	}})
	const a, b = `{"v":"a","id":1}`, `{"v":"\"","id":1}`
	rows, _, err := array.RecordFromJSON(memory.DefaultAllocator, schema, strings.NewReader("["+a+","+b+","+b+","+a+"]"))
	require.NoError(t, err)
	changes, err := arrowbatch.Encode(arrowbatch.Header{WriterID: -1, Sequence: -1}, rows,
		[]byte{arrowbatch.UpdateBefore, arrowbatch.UpdateAfter, arrowbatch.Delete, arrowbatch.Insert}, arrowbatch.None)
	require.NoError(t, err)
	pending, err := f.tablet.Submit(t.Context(), changes)
	require.NoError(t, err)
	require.NoError(t, pending.Wait(t.Context()))

	var got []string
	for _, r := range f.records(1) {
		got = append(got, fmt.Sprintf("%d %s %s", r.Offset, r.Key, r.Value))
	}
	const rest = `,"ts_ms":1760000000000,"source":{"connector":"tidemark","db":"db","table":"t","ts_ms":1760000000000}}`
	require.Equal(t, []string{
		`1 {"id":1} {"before":` + a + `,"after":` + b + `,"op":"u"` + rest,
		`2 {"id":1} {"before":` + b + `,"after":null,"op":"d"` + rest,
		`3 {"id":1} {"before":null,"after":` + a + `,"op":"c"` + rest,
	}, got)
	_, err = f.append(batch.BuilderOptions{}, batch.Record{})
	require.ErrorContains(t, err, "read-only")
	_, err = f.log.DeleteRecords(1)
	require.ErrorIs(t, err, partition.ErrPolicy)
}

func TestStoredColumnsAreStable(t *testing.T) {
	encoded := encodeArrow(t, buildBatch(t, batch.BuilderOptions{Codec: batch.Snappy},
		batch.Record{Timestamp: 5, Headers: []batch.RecordHeader{{Key: "a"}, {Key: "b", Value: []byte("c")}}}), 9)
	rows, err := encoded.Decode(recordSchema)
	require.NoError(t, err)
	for column, want := range map[int]string{2: "02000000" + "010000006100" + "0100000062010100000063", 4: "01" + "0200" + "0900000000000000"} {
		require.Equal(t, want, hex.EncodeToString(rows.Column(column).(*array.Binary).Value(0)))
	}
}

func FuzzParseHeaders(f *testing.F) {
	f.Add(appendHeaders(nil, []batch.RecordHeader{{Key: "a"}, {Value: []byte{}}}))
	f.Fuzz(func(t *testing.T, data []byte) {
		if headers, err := parseHeaders(nil, data); err == nil && data != nil {
			require.Equal(t, data, appendHeaders(nil, headers))
		}
	})
}

func TestOnlyBatchesThatExpandGreatlyWaitForEachOther(t *testing.T) {
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for size, want := range map[int]error{1 << 20: nil, 3 << 20: context.Canceled} {
		b := buildBatch(t, batch.BuilderOptions{Codec: batch.LZ4}, batch.Record{}, batch.Record{Value: make([]byte, size)})
		stored := encodeArrow(t, b, 0)
		reader, builder := &tabletBackend{format: recordFormat{}}, batch.NewBuilder(batch.BuilderOptions{})
		back, err := reader.convertBatch(t.Context(), builder, stored, nil)
		require.NoError(t, err)
		require.Equal(t, b.Payload(), back.Payload())

		require.NoError(t, inflate.Acquire(t.Context()))
		_, readErr := reader.convertBatch(ended, builder, stored, nil)
		inflate.Release()
		require.Equal(t, want, readErr)
	}
}
