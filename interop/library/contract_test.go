package library

import (
	"bytes"
	"context"
	"encoding/binary"
	"hash/crc32"
	"io"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/tablet"
)

// unsent leaves all appends but the first in memory until they fill an object.
var unsent = tablet.Options{PutInterval: time.Hour}

func TestAStoredBatchHasTheDocumentedHeader(t *testing.T) {
	everywhere(t, func(p place) {
		store, plain := p.newLog(tablet.Options{})
		plain.add(1, 2)
		require.NoError(p, plain.Close(p.ctx))
		wider := arrow.NewSchema(append(schema.Fields(), arrow.Field{Name: "added", Type: arrow.FixedWidthTypes.Boolean, Nullable: true}), nil)
		plain = p.log(store, "log", tablet.Config{Schema: wider})
		keyed := p.log(store, "keyed", tablet.Config{Schema: schema, PrimaryKey: []string{"n"}})
		writer := p.newWriter(store)
		changes := []tablet.Change{tablet.Insert, tablet.UpdateBefore, tablet.UpdateAfter, tablet.Delete}

		for _, want := range []struct {
			log             log
			options         tablet.AppendOptions
			numbers         []int64
			base, writer    int64
			epoch, sequence int32
			schemaID        uint16
			attributes      byte
			changeVector    []byte
		}{
			{log: plain, numbers: []int64{3, 4, 5}, base: 2, writer: -1, sequence: -1, epoch: 1, schemaID: 1, attributes: 1},
			{
				log: keyed, options: tablet.AppendOptions{Changes: changes, Writer: writer, Sequence: 7}, numbers: []int64{6, 6, 6, 6},
				writer: int64(writer), sequence: 7, changeVector: []byte{1, 2, 3, 4},
			},
		} {
			appended := want.log.append(want.options, want.numbers...)
			le, count := binary.LittleEndian, uint32(len(want.numbers))
			stored := p.findStored(le.AppendUint32(le.AppendUint32(le.AppendUint64(nil, uint64(want.writer)), uint32(want.sequence)), count), 36)
			stored = stored[:12+le.Uint32(stored[8:])] // the length counts the bytes after it
			require.EqualValues(p, want.base, le.Uint64(stored))
			require.EqualValues(p, 1, stored[12], "magic")
			require.EqualValues(p, appended.Committed.UnixMilli(), le.Uint64(stored[13:]))
			require.EqualValues(p, want.epoch, le.Uint32(stored[21:]))
			require.Equal(p, crc32.Checksum(stored[29:], crc32.MakeTable(crc32.Castagnoli)), le.Uint32(stored[25:]))
			require.Equal(p, want.schemaID, le.Uint16(stored[29:]))
			require.Equal(p, want.attributes, stored[31])
			require.Equal(p, count-1, le.Uint32(stored[32:]))
			message, hasChanges := bytes.CutPrefix(stored[52:], want.changeVector)
			require.True(p, hasChanges)
			require.Equal(p, want.numbers, decodeMessage(p, want.log.Schema(), message))
		}
	})
}

// findStored returns the content of an object from so many bytes before a pattern on.
func (p place) findStored(pattern []byte, before int) []byte {
	objects := p.objects()
	listed, err := objstore.ListAll(p.ctx, objects.List, "")
	require.NoError(p, err)
	for _, o := range listed {
		data, _ := objects.Get(p.ctx, o.Key) // some are deleted meanwhile
		if at := bytes.Index(data, pattern); at >= before {
			return data[at-before:]
		}
	}
	p.Fatalf("no object has %x", pattern)
	return nil
}

// decodeMessage reads an Arrow IPC message with arrow-go alone.
func decodeMessage(t testing.TB, schema *arrow.Schema, message []byte) []int64 {
	var empty bytes.Buffer
	require.NoError(t, ipc.NewWriter(&empty, ipc.WithSchema(schema)).Close())
	const endOfStream = 8
	reader, err := ipc.NewReader(io.MultiReader(bytes.NewReader(empty.Bytes()[:empty.Len()-endOfStream]), bytes.NewReader(message)))
	require.NoError(t, err)
	require.True(t, reader.Next(), reader.Err())
	return reader.RecordBatch().Column(0).(*array.Int64).Int64Values()
}

func TestChangeTypesComeBackWithTheirRows(t *testing.T) {
	everywhere(t, func(p place) {
		store, plain := p.newLog(tablet.Options{})
		keyed := p.log(store, "keyed", tablet.Config{Schema: schema, PrimaryKey: []string{"n"}})
		plain.add(1)
		keyed.append(tablet.AppendOptions{Changes: []tablet.Change{tablet.Insert, tablet.UpdateBefore, tablet.UpdateAfter, tablet.Delete}}, 1, 1, 1, 1)
		names := func(l log, from int64) (all []string) {
			batches, err := l.batches(from, tablet.End, tablet.ReadOptions{})
			require.NoError(p, err)
			for row := range int(batches[0].Rows.NumRows()) {
				all = append(all, batches[0].Change(row).String())
			}
			return all
		}
		require.Equal(p, []string{"+A"}, names(plain, 0))
		require.Equal(p, []string{"+I", "-U", "+U", "-D"}, names(keyed, 0))
		require.Equal(p, []string{"+U", "-D"}, names(keyed, 2))
	})
}

func TestOnlyTheIsolationLogEndReadsAboveTheHighWatermark(t *testing.T) {
	everywhere(t, func(p place) {
		store, l := p.newLog(unsent)
		require.Equal(p, tablet.Offsets{}, l.Offsets())
		l.add(1, 2)
		pending, err := l.Submit(p.ctx, rows(3), tablet.AppendOptions{})
		require.NoError(p, err)
		require.Equal(p, tablet.Offsets{HighWatermark: 2, LogEnd: 3}, l.Offsets())
		require.Equal(p, []int64{1, 2}, l.all())
		require.Empty(p, l.numbers(3, tablet.End, tablet.ReadOptions{}))
		require.Equal(p, []int64{1, 2, 3}, l.numbers(0, tablet.End, tablet.ReadOptions{Isolation: tablet.LogEnd}))

		large := randomRows(9 << 20)
		_, err = p.log(store, "filler", tablet.Config{Schema: large.Schema()}).Submit(p.ctx, large, tablet.AppendOptions{})
		require.NoError(p, err)
		appended, err := pending.Wait(p.ctx)
		require.NoError(p, err)
		require.EqualValues(p, 2, appended.First)
		require.Equal(p, tablet.Offsets{HighWatermark: 3, LogEnd: 3}, l.Offsets())

		ended, cancel := context.WithCancel(p.ctx)
		cancel()
		_ = store.Close(ended) // it would wait for the filler's PUT
	})
}

func TestABadAppendStoresNothing(t *testing.T) {
	everywhere(t, func(p place) {
		store, l := p.newLog(tablet.Options{})
		keyed := p.log(store, "keyed", tablet.Config{Schema: schema, PrimaryKey: []string{"n"}})
		column := func(name string, t arrow.DataType, json string) arrow.RecordBatch {
			values, _, err := array.FromJSON(memory.DefaultAllocator, t, strings.NewReader(json))
			require.NoError(p, err)
			return array.NewRecordBatch(arrow.NewSchema([]arrow.Field{{Name: name, Type: t, Nullable: true}}, nil), []arrow.Array{values}, 1)
		}
		withText := func(text string) arrow.RecordBatch {
			b := array.NewStringBuilder(memory.DefaultAllocator)
			b.Append(text)
			return array.NewRecordBatch(schema, []arrow.Array{rows(1).Column(0), b.NewArray()}, 1)
		}
		for name, bad := range map[string]struct {
			log     log
			rows    arrow.RecordBatch
			options tablet.AppendOptions
		}{
			"no batch":                {l, nil, tablet.AppendOptions{}},
			"no rows":                 {l, rows(), tablet.AppendOptions{}},
			"an unknown column":       {l, column("other", arrow.PrimitiveTypes.Int64, "[1]"), tablet.AppendOptions{}},
			"a null":                  {l, column("n", arrow.PrimitiveTypes.Int64, "[null]"), tablet.AppendOptions{}},
			"a fraction":              {l, column("n", arrow.PrimitiveTypes.Float64, "[1.5]"), tablet.AppendOptions{}},
			"text that is not UTF-8":  {l, withText("\xff"), tablet.AppendOptions{}},
			"too large":               {l, withText(strings.Repeat("x", 32<<20)), tablet.AppendOptions{}},
			"changes without a key":   {l, rows(1), tablet.AppendOptions{Changes: []tablet.Change{tablet.Insert}}},
			"a key without changes":   {keyed, rows(1), tablet.AppendOptions{}},
			"too few changes":         {keyed, rows(1, 2), tablet.AppendOptions{Changes: []tablet.Change{tablet.Insert}}},
			"an unknown change":       {keyed, rows(1), tablet.AppendOptions{Changes: []tablet.Change{5}}},
			"a sequence of no writer": {l, rows(1), tablet.AppendOptions{Sequence: 1}},
			"a negative sequence":     {l, rows(1), tablet.AppendOptions{Writer: p.newWriter(store), Sequence: -1}},
			"a made-up writer":        {l, rows(1), tablet.AppendOptions{Writer: 1000}},
			"a negative writer":       {l, rows(1), tablet.AppendOptions{Writer: -1}},
		} {
			_, err := bad.log.Append(p.ctx, bad.rows, bad.options)
			require.ErrorIs(p, err, tablet.ErrInvalid, name)
			require.Equal(p, tablet.Offsets{}, bad.log.Offsets(), name)
		}
	})
}

func TestADamagedBatchIsAnErrorAndNoRows(t *testing.T) {
	everywhere(t, func(p place) {
		store, l := p.newLog(tablet.Options{})
		l.add(123456)
		require.NoError(p, store.Close(p.ctx))
		objects := p.objects()
		listed, err := objstore.ListAll(p.ctx, objects.List, "")
		require.NoError(p, err)
		for _, o := range listed {
			if data, _ := objects.Get(p.ctx, o.Key); bytes.Contains(data, []byte("row 123456")) {
				require.NoError(p, objects.Put(p.ctx, o.Key, bytes.ReplaceAll(data, []byte("row 123456"), []byte("row 654321"))))
			}
		}
		batches, err := p.log(p.open(tablet.Options{}), "log", tablet.Config{}).batches(0, tablet.End, tablet.ReadOptions{})
		require.ErrorIs(p, err, tablet.ErrCorrupt)
		require.Empty(p, batches)
	})
}

func TestAWritersSequenceDecidesWhatIsAppended(t *testing.T) {
	everywhere(t, func(p place) {
		store := p.open(tablet.Options{PutInterval: -1})
		for name, key := range map[string][]string{"plain": nil, "keyed": {"n"}} {
			l := p.log(store, name, tablet.Config{Schema: schema, PrimaryKey: key})
			writer := p.newWriter(store)
			at := func(sequence int32) tablet.AppendOptions {
				o := tablet.AppendOptions{Writer: writer, Sequence: sequence}
				if key != nil {
					o.Changes = []tablet.Change{tablet.Insert}
				}
				return o
			}
			// An unknown writer begins anywhere, and its sequence wraps.
			sequences := []int32{math.MaxInt32 - 1, math.MaxInt32, 0, 1, 2, 3}
			var first []tablet.Appended
			for i, sequence := range sequences {
				first = append(first, l.append(at(sequence), int64(i)))
				require.Equal(p, tablet.Appended{First: int64(i), Last: int64(i), Committed: first[i].Committed}, first[i])
			}
			for _, isReopened := range []bool{false, true} {
				if isReopened {
					require.NoError(p, l.Close(p.ctx))
					l = p.log(store, name, tablet.Config{})
				}
				for i := 1; i < len(sequences); i++ {
					want := first[i]
					want.Duplicate = true
					require.Equal(p, want, l.append(at(sequences[i]), 99))
				}
				for _, sequence := range []int32{sequences[0], 5, 1000} {
					_, err := l.Append(p.ctx, rows(99), at(sequence))
					require.ErrorIs(p, err, tablet.ErrOutOfOrderSequence, "%s %d", name, sequence)
				}
			}
			l.append(at(4), 6)
			require.Equal(p, []int64{0, 1, 2, 3, 4, 5, 6}, l.all())
		}
	})
}

func TestAnIdleWriterIsForgotten(t *testing.T) {
	everywhere(t, func(p place) {
		store, l := p.newLog(tablet.Options{WriterTTL: 50 * time.Millisecond})
		writer := p.newWriter(store)
		l.append(tablet.AppendOptions{Writer: writer}, 1)
		require.Eventually(p, func() bool {
			_, err := l.Append(p.ctx, rows(2), tablet.AppendOptions{Writer: writer, Sequence: 500})
			return err == nil
		}, time.Minute, 10*time.Millisecond)
		require.Equal(p, []int64{1, 2}, l.all())
	})
}

func TestAReadReturnsExactlyItsRangeAndColumns(t *testing.T) {
	everywhere(t, func(p place) {
		store, l := p.newLog(tablet.Options{PutInterval: -1})
		var numbers []int64
		for _, size := range []int{3, 1, 2000} { // the last one is compressed in the background
			for range size {
				numbers = append(numbers, int64(len(numbers)))
			}
			l.add(numbers[len(numbers)-size:]...)
		}
		for _, isFromTheStore := range []bool{false, true} {
			if isFromTheStore {
				require.NoError(p, store.Close(p.ctx))
				l = p.log(p.open(tablet.Options{}), "log", tablet.Config{})
			}
			for from := range int64(7) {
				for to := from + 1; to < 8; to++ {
					require.Equal(p, numbers[from:to], l.numbers(from, to, tablet.ReadOptions{}))
				}
				require.Empty(p, l.numbers(from, from, tablet.ReadOptions{}))
			}
			require.Equal(p, numbers, l.all())
			batches, err := l.batches(5, 6, tablet.ReadOptions{Columns: []string{"text", "n"}})
			require.NoError(p, err)
			require.Equal(p, `["row 5"] [5]`, batches[0].Rows.Column(0).String()+" "+batches[0].Rows.Column(1).String())
		}
		for _, from := range []int64{-1, 2005} {
			_, err := l.batches(from, tablet.End, tablet.ReadOptions{})
			require.ErrorIs(p, err, tablet.ErrOffsetOutOfRange)
		}
		_, reversed := l.batches(2, 1, tablet.ReadOptions{})
		_, unknown := l.batches(0, 1, tablet.ReadOptions{Columns: []string{"other"}})
		require.ErrorIs(p, reversed, tablet.ErrInvalid)
		require.ErrorIs(p, unknown, tablet.ErrInvalid)
	})
}

func TestAPartOfABatchCanBeWrittenAsArrowIPC(t *testing.T) {
	t.Parallel()
	p := newPlace(t, false)
	union := arrow.SparseUnionOf([]arrow.Field{{Name: "n", Type: arrow.PrimitiveTypes.Int64, Nullable: true}}, []arrow.UnionTypeCode{0})
	unions := arrow.NewSchema([]arrow.Field{{Name: "u", Type: union}}, nil)
	written, _, err := array.RecordFromJSON(memory.DefaultAllocator, unions, strings.NewReader(`[{"u": [0, 1]}, {"u": [0, 2]}, {"u": [0, 3]}]`))
	require.NoError(t, err)
	store := p.open(tablet.Options{})
	l := p.log(store, "log", tablet.Config{Schema: unions})
	_, err = l.Append(p.ctx, written, tablet.AppendOptions{})
	require.NoError(t, err)
	batches, err := l.batches(1, 2, tablet.ReadOptions{})
	require.NoError(t, err)

	var stream bytes.Buffer
	require.NoError(t, ipc.NewWriter(&stream, ipc.WithSchema(l.Schema())).Write(batches[0].Rows))
	reader, err := ipc.NewReader(&stream)
	require.NoError(t, err)
	require.True(t, reader.Next(), reader.Err())
	require.Equal(t, written.NewSlice(1, 2).Column(0).ValueStr(0), reader.RecordBatch().Column(0).ValueStr(0))
}

func TestOnlyNewNullableColumnsChangeASchema(t *testing.T) {
	everywhere(t, func(p place) {
		store, l := p.newLog(tablet.Options{})
		l.add(1, 2)
		require.NoError(p, l.Close(p.ctx))
		added := arrow.Field{Name: "added", Type: arrow.ListOf(arrow.PrimitiveTypes.Int8), Nullable: true}
		for _, refused := range []tablet.Config{
			{Schema: arrow.NewSchema(schema.Fields()[:1], nil)},
			{Schema: arrow.NewSchema([]arrow.Field{schema.Field(0), added}, nil)},
			{Schema: arrow.NewSchema(append(schema.Fields(), arrow.Field{Name: "required", Type: added.Type}), nil)},
			{PrimaryKey: []string{"n"}},
		} {
			_, err := store.Tablet(p.ctx, "log", refused)
			require.ErrorIs(p, err, tablet.ErrInvalid, refused.Schema)
		}
		l = p.log(store, "log", tablet.Config{Schema: arrow.NewSchema(append(schema.Fields(), added), nil)})
		l.add(3)
		batches, err := l.batches(0, 1, tablet.ReadOptions{Columns: []string{"added"}})
		require.NoError(p, err)
		require.Equal(p, "[(null)]", batches[0].Rows.Column(0).String())
		require.Equal(p, []int64{1, 2, 3}, l.all())
	})
}

func TestWaitPastReturnsForAnAppendATimeoutOrAClose(t *testing.T) {
	everywhere(t, func(p place) {
		_, l := p.newLog(tablet.Options{})
		highWatermark, err := l.WaitPast(p.ctx, 0, time.Millisecond)
		require.NoError(p, err)
		require.Zero(p, highWatermark)

		_, err = l.Submit(p.ctx, rows(1, 2), tablet.AppendOptions{})
		require.NoError(p, err)
		highWatermark, err = l.WaitPast(p.ctx, 1, time.Hour)
		require.NoError(p, err)
		require.EqualValues(p, 2, highWatermark)

		ended, cancel := context.WithCancel(p.ctx)
		cancel()
		_, err = l.WaitPast(ended, 2, time.Hour)
		require.ErrorIs(p, err, context.Canceled)

		closed := make(chan error)
		go func() { closed <- l.Close(p.ctx) }()
		_, err = l.WaitPast(p.ctx, 2, time.Hour)
		require.ErrorIs(p, err, tablet.ErrClosed)
		require.NoError(p, <-closed)
	})
}

func TestATimeResolvesToTheFirstBatchCommittedFromThenOn(t *testing.T) {
	everywhere(t, func(p place) {
		_, l := p.newLog(tablet.Options{PutInterval: -1})
		var appends []tablet.Appended
		for n := range int64(9) {
			appends = append(appends, l.add(n, n))
		}
		require.True(p, slices.IsSortedFunc(appends, func(a, b tablet.Appended) int { return a.Committed.Compare(b.Committed) }))
		require.Eventually(p, func() bool { return time.Since(appends[8].Committed) > time.Millisecond }, time.Minute, time.Millisecond)
		for _, a := range appends {
			for _, at := range []time.Time{a.Committed.Add(-time.Millisecond), a.Committed, a.Committed.Add(time.Millisecond)} {
				want := l.Offsets().HighWatermark
				if i := slices.IndexFunc(appends, func(a tablet.Appended) bool { return !a.Committed.Before(at) }); i >= 0 {
					want = appends[i].First
				}
				offset, err := l.OffsetForTimestamp(p.ctx, at)
				require.NoError(p, err)
				require.Equal(p, want, offset)
			}
		}
		_, err := l.OffsetForTimestamp(p.ctx, time.Now().Add(time.Hour))
		require.ErrorIs(p, err, tablet.ErrInvalid)
	})
}

func TestATrimAndTheWritersWindowOutliveTheirProcess(t *testing.T) {
	everywhere(t, func(p place) {
		store, l := p.newLog(tablet.Options{})
		options := tablet.AppendOptions{Writer: p.newWriter(store)}
		l.append(options, 1, 2)
		l.add(3, 4)
		require.ErrorIs(p, l.Trim(p.ctx, 5), tablet.ErrOffsetOutOfRange)
		require.NoError(p, l.Trim(p.ctx, 3))

		successor := p.open(tablet.Options{}) // the first is not closed
		l = p.log(successor, "log", tablet.Config{})
		require.Equal(p, tablet.Offsets{LogStart: 3, HighWatermark: 4, LogEnd: 4}, l.Offsets())
		require.Equal(p, []int64{4}, l.all())
		_, err := l.batches(2, tablet.End, tablet.ReadOptions{})
		require.ErrorIs(p, err, tablet.ErrOffsetOutOfRange)
		require.True(p, l.append(options, 1, 2).Duplicate)
		require.NotEqual(p, options.Writer, p.newWriter(successor))
	})
}

func TestRetentionTrimsByItself(t *testing.T) {
	everywhere(t, func(p place) {
		store := p.open(tablet.Options{PutInterval: -1})
		byAge := p.log(store, "age", tablet.Config{Schema: schema, Retention: time.Millisecond})
		bySize := p.log(store, "size", tablet.Config{Schema: schema, RetentionBytes: 1})
		for n := range int64(3) {
			byAge.add(n)
			bySize.add(n)
		}
		require.Eventually(p, func() bool { return byAge.Offsets().LogStart == 3 && bySize.Offsets().LogStart == 2 }, 2*time.Minute, 20*time.Millisecond)
		require.Equal(p, []int64{2}, bySize.all())
	})
}

func TestAClosedTabletRefusesCallsAndCanBeOpenedAgain(t *testing.T) {
	everywhere(t, func(p place) {
		store, l := p.newLog(tablet.Options{})
		l.add(1)
		_, err := store.Tablet(p.ctx, "log", tablet.Config{})
		require.ErrorIs(p, err, tablet.ErrInUse)
		require.NoError(p, l.Close(p.ctx))
		require.NoError(p, l.Close(p.ctx))
		_, err = l.Append(p.ctx, rows(2), tablet.AppendOptions{})
		require.ErrorIs(p, err, tablet.ErrClosed)
		require.ErrorIs(p, l.Destroy(p.ctx), tablet.ErrClosed)

		l = p.log(store, "log", tablet.Config{})
		require.NoError(p, store.Close(p.ctx))
		require.NoError(p, store.Close(p.ctx))
		_, err = l.batches(0, 1, tablet.ReadOptions{})
		require.ErrorIs(p, err, tablet.ErrClosed)
		_, err = store.Tablet(p.ctx, "log", tablet.Config{})
		require.ErrorIs(p, err, tablet.ErrClosed)
		require.Equal(p, []int64{1}, p.log(p.open(tablet.Options{}), "log", tablet.Config{}).all())
	})
}

func TestADestroyedTabletIsGoneWithItsWriters(t *testing.T) {
	everywhere(t, func(p place) {
		store, l := p.newLog(tablet.Options{})
		p.log(store, "shop.orders", tablet.Config{Schema: schema})
		options := tablet.AppendOptions{Writer: p.newWriter(store)}
		l.append(options, 1)
		require.NoError(p, l.Trim(p.ctx, 1)) // which stores the writers
		require.Equal(p, []string{"log", "shop.orders"}, store.Names())
		require.NoError(p, l.Destroy(p.ctx))

		store = p.open(tablet.Options{})
		require.Equal(p, []string{"shop.orders"}, store.Names())
		_, err := store.Tablet(p.ctx, "log", tablet.Config{})
		require.ErrorIs(p, err, tablet.ErrNotFound)
		l = p.log(store, "log", tablet.Config{Schema: schema})
		require.False(p, l.append(options, 2).Duplicate)
		require.Equal(p, []int64{2}, l.all())
	})
}

func TestAFormerOwnerIsFencedInEveryChange(t *testing.T) {
	everywhere(t, func(p place) {
		for name, change := range map[string]func(*tablet.Store, log) error{
			"append": func(_ *tablet.Store, l log) error {
				_, err := l.Append(p.ctx, rows(99), tablet.AppendOptions{})
				return err
			},
			"create": func(s *tablet.Store, _ log) error {
				_, err := s.Tablet(p.ctx, "late", tablet.Config{Schema: schema})
				return err
			},
			"writer": func(s *tablet.Store, _ log) error {
				_, err := s.NewWriterID(p.ctx)
				return err
			},
			"trim":         func(_ *tablet.Store, l log) error { return l.Trim(p.ctx, 1) },
			"destroy":      func(_ *tablet.Store, l log) error { return l.Destroy(p.ctx) },
			"close":        func(_ *tablet.Store, l log) error { return l.Close(p.ctx) },
			"close-stores": func(s *tablet.Store, _ log) error { return s.Close(p.ctx) },
		} {
			former := p.open(tablet.Options{})
			l := p.log(former, name, tablet.Config{Schema: schema})
			l.add(1)
			successor := p.open(tablet.Options{})
			require.ErrorIs(p, change(former, l), tablet.ErrFenced, name)
			require.ErrorIs(p, former.Close(p.ctx), tablet.ErrFenced, name)
			l = p.log(successor, name, tablet.Config{})
			l.add(2)
			require.Equal(p, []int64{1, 2}, l.all(), name)
			require.NotContains(p, successor.Names(), "late")
			require.NoError(p, successor.Close(p.ctx))
		}
	})
}
