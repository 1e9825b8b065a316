package kafkalog

import (
	"errors"
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/vfs"
)

// BenchmarkCompactionBuild cleans 256 MB of 100-byte values, ten to a key in random order.
func BenchmarkCompactionBuild(b *testing.B) {
	const batches, records = 16_000, 128
	c, rng, value := compacted(), rand.New(rand.NewPCG(1, 2)), make([]byte, 100)
	c.SegmentBytes, c.IndexIntervalBytes = 1<<30, 4096
	l, err := Open(newBenchOn(b, vfs.OS()).env, b.TempDir(), Options{Config: c})
	require.NoError(b, err)
	var builder batch.Builder
	for range batches {
		builder.Reset(batch.BuilderOptions{})
		for range records {
			builder.Add(epochMs, strconv.AppendInt(make([]byte, 0, 16), 1e15+rng.Int64N(batches*records/10), 10), value)
		}
		built, err := builder.Build()
		require.NoError(b, err)
		_, err = l.Append(built, AppendOptions{})
		require.NoError(b, err)
	}
	_, err = l.Roll()
	require.NoError(b, errors.Join(err, l.Sync()))
	b.SetBytes(l.Size())
	for b.Loop() {
		job, err := l.PrepareCompaction(CompactionOptions{LastStable: l.LogEnd()})
		require.NoError(b, err)
		require.NoError(b, job.Build(b.Context()))
		job.Abort()
	}
	require.NoError(b, l.Close())
}
