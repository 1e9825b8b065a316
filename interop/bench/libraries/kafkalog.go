package main

import (
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/kafkalog"
)

const epochMs = 1_780_000_000_000

// shape is a size of batch, and how many of them a round takes.
type shape struct {
	name              string
	bytes, records, n int
}

func init() {
	small := shape{"150 B", 150, 1, 160_000}
	shapes := []shape{small, {"16 KiB", 16 << 10, 16, 4096}, {"128 KiB", 128 << 10, 126, 512}}
	for _, s := range shapes {
		rows = append(rows, row{"kafkalog: append " + s.name, func(dir string) (cost, cost) { return s.appends(dir, 1) }})
	}
	rows = append(rows, row{"kafkalog: 16 goroutines append 150 B", func(dir string) (cost, cost) { return small.appends(dir, 16) }})
	for _, s := range shapes {
		rows = append(rows, row{"kafkalog: read batches of " + s.name, s.reads})
	}
	rows = append(rows, row{"kafkalog: open 1,000 segments and look up a time", opens})
}

// build returns an uncompressed batch of exactly the shape's size, whose records are a millisecond apart.
func (s shape) build(firstMs int64) batch.Batch {
	sizes := slices.Repeat([]int{(s.bytes-batch.HeaderSize)/s.records - 8}, s.records)
	for step := 0; ; step++ {
		builder := batch.NewBuilder(batch.BuilderOptions{})
		for i, size := range sizes {
			builder.Add(firstMs+int64(i), nil, make([]byte, size))
		}
		b := must(builder.Build())
		if len(b) == s.bytes {
			return b
		}
		sizes[step%s.records] += s.bytes - len(b)
	}
}

func withLog(dir string, config kafkalog.Config, use func(*kafkalog.Log)) {
	env := kafkalog.NewEnv(kafkalog.EnvOptions{})
	use(must(kafkalog.Open(env, dir, kafkalog.Options{Config: config})))
	check(env.Close())
}

// appends has a bare pwrite as its floor, measured before and after. Neither syncs.
func (s shape) appends(dir string, goroutines int) (work, floor cost) {
	b := s.build(epochMs)
	bare := func() cost {
		f := must(os.Create(filepath.Join(dir, "floor")))
		fd, position := int(f.Fd()), int64(0)
		each := repeat(s.n, func() { position += int64(must(syscall.Pwrite(fd, b, position))) })
		check(f.Close())
		check(os.Remove(f.Name()))
		return each
	}
	before := bare()
	withLog(filepath.Join(dir, "log"), kafkalog.Config{}, func(l *kafkalog.Log) {
		work = measure(s.n, func() {
			var all sync.WaitGroup
			for range goroutines {
				all.Go(func() {
					for range s.n / goroutines {
						must(l.AppendVerbatim(b, kafkalog.AppendOptions{}))
					}
				})
			}
			all.Wait()
		})
	})
	check(os.RemoveAll(filepath.Join(dir, "log")))
	after := bare()
	return work, cost{micros: before.micros + after.micros, elapsedMicros: before.elapsedMicros + after.elapsedMicros}.per(2)
}

// reads visits every record. Its floor reads the same file from the page cache into one buffer, and computes each batch's CRC.
func (s shape) reads(dir string) (work, floor cost) {
	const passes = 8
	b := s.build(epochMs)
	withLog(dir, kafkalog.Config{}, func(l *kafkalog.Log) {
		for range s.n {
			must(l.AppendVerbatim(b, kafkalog.AppendOptions{}))
		}
		check(l.Sync())
		f := must(os.Open(must(filepath.Glob(filepath.Join(dir, "*.log")))[0]))
		buffer := make([]byte, 256<<10/s.bytes*s.bytes)
		bare := func() {
			for position := 0; position < s.n*s.bytes; position += len(buffer) {
				n := must(syscall.Pread(int(f.Fd()), buffer, int64(position)))
				for each := range slices.Chunk(buffer[:n], s.bytes) {
					sink += int(crc32.Checksum(each, castagnoli))
				}
			}
		}
		bare() // the first read of a page costs more
		work = repeat(passes, func() {
			for r, err := range l.ReadRecords(ctx, 0, kafkalog.End, kafkalog.ReadOptions{}) {
				check(err)
				sink += len(r.Value)
			}
		})
		floor = repeat(passes, bare)
		check(f.Close())
	})
	return work.per(s.n), floor.per(s.n)
}

func (c cost) per(n int) cost {
	return cost{micros: c.micros / float64(n), elapsedMicros: c.elapsedMicros / float64(n), allocations: c.allocations / float64(n)}
}

// opens opens a log of 1,000 segments without a hint from its last run, and finds the record in its middle. The floor lists the
// directory, and asks for the size of each file of records.
func opens(dir string) (work, floor cost) {
	const batches = 64_000
	s := shape{bytes: 1024, records: 4}
	config := kafkalog.DefaultConfig()
	config.SegmentBytes = 64 << 10
	config.RetentionMs = -1
	withLog(dir, config, func(l *kafkalog.Log) {
		for i := range batches {
			must(l.Append(s.build(epochMs+int64(i*s.records)), kafkalog.AppendOptions{}))
		}
		check(l.Sync())
	})
	env := kafkalog.NewEnv(kafkalog.EnvOptions{})
	work = repeat(1, func() {
		l := must(kafkalog.Open(env, dir, kafkalog.Options{Config: config}))
		middle := l.LogEnd() / 2
		found, _, err := l.OffsetForTimestamp(epochMs + middle)
		if must(found, err).Offset != middle {
			panic("the lookup has found another record")
		}
	})
	check(env.Close())
	floor = repeat(1, func() {
		for _, entry := range must(os.ReadDir(dir)) {
			if strings.HasSuffix(entry.Name(), ".log") {
				sink += int(must(entry.Info()).Size())
			}
		}
	})
	return work, floor
}
