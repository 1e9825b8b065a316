package main

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/tablet"
)

// load is appends of one kind.
type load struct {
	n      int
	schema *arrow.Schema
	submit func(*tablet.Tablet) (*tablet.Pending, error)
	// value is what the floor writes. If it is nil, that is an encoded batch.
	value []byte
}

func init() {
	for _, each := range []struct {
		name string
		load load
	}{
		{"1 KiB", bytesLoad(1<<10, 20_000)}, {"128 KiB", bytesLoad(128<<10, 400)},
		{"one row", rowsLoad(1, 20_000)}, {"10,000 rows", rowsLoad(10_000, 60)},
	} {
		rows = append(rows, row{"tablet: submit " + each.name, each.load.submits}, row{"tablet: read batches of " + each.name, each.load.reads})
	}
}

func bytesLoad(size, n int) load {
	value := noise(size)
	return load{n: n, schema: tablet.BytesSchema(), value: value, submit: func(t *tablet.Tablet) (*tablet.Pending, error) {
		return t.SubmitBytes(ctx, tablet.AppendOptions{}, value)
	}}
}

func rowsLoad(count, n int) load {
	b := array.NewRecordBuilder(memory.DefaultAllocator, arrow.NewSchema([]arrow.Field{
		{Name: "id", Type: arrow.PrimitiveTypes.Int64}, {Name: "at", Type: arrow.PrimitiveTypes.Int64},
		{Name: "city", Type: arrow.BinaryTypes.String}, {Name: "fare", Type: arrow.PrimitiveTypes.Float64},
		{Name: "note", Type: arrow.BinaryTypes.String},
	}, nil))
	for i := range int64(count) {
		b.Field(0).(*array.Int64Builder).Append(i)
		b.Field(1).(*array.Int64Builder).Append(1_780_000_000_000 + 7*i + rand.Int64N(7))
		b.Field(2).(*array.StringBuilder).Append(fmt.Sprint("city-", rand.IntN(200)))
		b.Field(3).(*array.Float64Builder).Append(float64(rand.IntN(10_000)) / 100)
		b.Field(4).(*array.StringBuilder).Append(fmt.Sprintf("paid by card %016x", rand.Uint64()))
	}
	trips := b.NewRecordBatch()
	return load{n: n, schema: trips.Schema(), submit: func(t *tablet.Tablet) (*tablet.Pending, error) {
		return t.Submit(ctx, trips, tablet.AppendOptions{})
	}}
}

func (l load) open(dir string) (*tablet.Store, *tablet.Tablet) {
	store := must(tablet.Open(ctx, filepath.Join(dir, "store"), tablet.Options{}))
	return store, must(store.Tablet(ctx, "t", tablet.Config{Schema: l.schema}))
}

// fill measures the appends, all in flight, and their upload when the store is closed.
func (l load) fill(dir string) cost {
	store, t := l.open(dir)
	return measure(l.n, func() {
		var last *tablet.Pending
		for range l.n {
			last = must(l.submit(t))
		}
		must(last.Wait(ctx))
		check(store.Close(ctx))
	})
}

func (l load) floorBytes(t *tablet.Tablet) []byte {
	if l.value == nil {
		for b, err := range t.Read(ctx, 0, 1, tablet.ReadOptions{Encoded: true}) {
			return must(b, err).Encoded
		}
	}
	return l.value
}

// submits has as its floor the least that a log with a WAL and data objects does: a CRC, one copy, and two synced writes.
func (l load) submits(dir string) (work, floor cost) {
	// A larger write gets larger pages, for which a virtual machine may first have to ask its host.
	const maxWrite = 128 << 10
	work = l.fill(dir)
	store, t := l.open(dir)
	value := l.floorBytes(t)
	check(store.Close(ctx))

	wal, data := must(os.Create(filepath.Join(dir, "wal"))), must(os.Create(filepath.Join(dir, "data")))
	buffer, both := make([]byte, 0, 8<<20), io.MultiWriter(wal, data)
	floor = measure(l.n, func() {
		for i := range l.n {
			sink += int(crc32.Checksum(value, castagnoli))
			buffer = append(buffer, value...)
			if len(buffer) < 4<<20 && i < l.n-1 {
				continue
			}
			for part := range slices.Chunk(buffer, maxWrite) {
				must(both.Write(part))
			}
			check(wal.Sync())
			check(data.Sync())
			buffer = buffer[:0]
		}
	})
	check(wal.Close())
	check(data.Close())
	return work, floor
}

// reads decodes all batches from the store's cache. Its floor computes the CRC of each, and copies it.
func (l load) reads(dir string) (work, floor cost) {
	l.fill(dir)
	store, t := l.open(dir)
	read := func() {
		for b, err := range t.Read(ctx, 0, tablet.End, tablet.ReadOptions{}) {
			sink += int(must(b, err).Next())
		}
	}
	read()
	work = measure(l.n, read)
	value := l.floorBytes(t)
	all := bytes.Repeat(value, l.n)
	floor = measure(l.n, func() {
		for each := range slices.Chunk(all, len(value)) {
			sink += int(crc32.Checksum(each, castagnoli)) + len(bytes.Clone(each))
		}
	})
	check(store.Close(ctx))
	return work, floor
}
