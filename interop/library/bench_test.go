package library

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/tablet"
)

func benchEverywhere(b *testing.B, bench func(*testing.B, place)) {
	b.Run("directory", func(b *testing.B) { bench(b, newPlace(b, false)) })
	b.Run("s3", func(b *testing.B) { bench(b, newPlace(b, true)) })
}

// randomRows returns rows of about that many bytes, which do not compress.
func randomRows(size int) arrow.RecordBatch {
	b := array.NewInt64Builder(memory.DefaultAllocator)
	for range size / 8 {
		b.Append(int64(rand.Uint64()))
	}
	return array.NewRecordBatch(arrow.NewSchema(schema.Fields()[:1], nil), []arrow.Array{b.NewArray()}, int64(size/8))
}

// BenchmarkLargeAppends writes batches of 8 MiB with four in flight, and then the same bytes as plain objects. A tail reader follows
// the appends. A burst fits the cache; a sustained load includes rewriting the rows for reading, which stores them a second time.
func BenchmarkLargeAppends(b *testing.B) {
	const size, parallel = 8<<20 - 4096, 4
	for name, count := range map[string]int{"burst": 4, "sustained": 64} {
		b.Run(name, func(b *testing.B) {
			benchEverywhere(b, func(b *testing.B, p place) {
				batch, objects := randomRows(size), newPlace(b, p.isS3).objects()
				data := batch.Column(0).Data().Buffers()[1].Bytes()
				store := p.open(tablet.Options{})
				writeAll := func(write func(int) error) time.Duration {
					var group errgroup.Group
					group.SetLimit(parallel)
					began := time.Now()
					for i := range count {
						group.Go(func() error { return write(i) })
					}
					require.NoError(b, group.Wait())
					return time.Since(began)
				}
				var appending, tailing, putting time.Duration
				for b.Loop() {
					l := p.log(store, "log", tablet.Config{Schema: batch.Schema()})
					began := time.Now()
					var reader errgroup.Group
					reader.Go(func() error { return l.follow(int64(count) * batch.NumRows()) })
					appending += writeAll(func(int) error {
						_, err := l.Append(p.ctx, batch, tablet.AppendOptions{})
						return err
					})
					require.NoError(b, reader.Wait())
					tailing += time.Since(began)
					require.NoError(b, l.Destroy(p.ctx))
					putting += writeAll(func(i int) error { return objects.Put(p.ctx, fmt.Sprint("plain/", began.UnixNano(), "-", i), data) })
				}
				mebibytes := float64(b.N*count*size) / (1 << 20)
				b.ReportMetric(mebibytes/appending.Seconds(), "append-MiB/s")
				b.ReportMetric(mebibytes/tailing.Seconds(), "tail-MiB/s")
				b.ReportMetric(mebibytes/putting.Seconds(), "put-MiB/s")
			})
		})
	}
}

func (l log) follow(end int64) error {
	for next := int64(0); next < end; {
		if _, err := l.WaitPast(l.p.ctx, next, time.Minute); err != nil {
			return err
		}
		for batch, err := range l.Read(l.p.ctx, next, tablet.End, tablet.ReadOptions{}) {
			if err != nil {
				return err
			}
			next = batch.Next()
		}
	}
	return nil
}

// BenchmarkIdleAppend reports the median times of an append of 1 KiB to an idle tablet, and of a PUT of as many bytes.
func BenchmarkIdleAppend(b *testing.B) {
	benchEverywhere(b, func(b *testing.B, p place) {
		batch, objects := randomRows(1024), newPlace(b, p.isS3).objects()
		l := p.log(p.open(tablet.Options{}), "log", tablet.Config{Schema: batch.Schema()})
		idle := time.NewTicker(300 * time.Millisecond)
		defer idle.Stop()
		var appends, puts []time.Duration
		for b.Loop() {
			<-idle.C
			began := time.Now()
			_, err := l.Append(p.ctx, batch, tablet.AppendOptions{})
			appends = append(appends, time.Since(began))
			require.NoError(b, err)
			<-idle.C
			began = time.Now()
			err = objects.PutIfAbsent(p.ctx, fmt.Sprint("plain/", len(puts)), make([]byte, 1024))
			puts = append(puts, time.Since(began))
			require.NoError(b, err)
		}
		for unit, times := range map[string][]time.Duration{"append-ms": appends, "put-ms": puts} {
			slices.Sort(times)
			b.ReportMetric(times[len(times)/2].Seconds()*1000, unit)
		}
	})
}
