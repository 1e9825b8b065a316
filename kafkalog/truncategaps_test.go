package kafkalog

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/vfs/memfs"
)

func TestATruncationDurablyForgetsTheGapsAboveIt(t *testing.T) {
	disk, options := memfs.New(), Options{Config: smallSegments(), Contiguous: true}
	before := makeBench(t, disk)
	l := before.open(options)
	for _, offset := range []int64{0, 1, 10} {
		_, err := l.AppendAt(data{records: 1}.build(t), offset)
		require.NoError(t, err)
	}
	require.NoError(t, l.Sync())
	require.GreaterOrEqual(t, l.GapsBelow(), int64(10))

	require.NoError(t, l.TruncateTo(1))
	after := makeBench(t, disk.Crash(memfs.CrashOptions{}))
	require.NoError(t, before.env.Close())
	l = after.open(options)
	require.Equal(t, int64(1), l.GapsBelow())
	require.Equal(t, int64(1), l.LogEnd())
	require.NoError(t, after.env.Close())
}
