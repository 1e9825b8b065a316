package kafkalog

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/vfs/memfs"
)

func TestBatchesLostInAPowerCutAreNotTakenForAGapOfCompaction(t *testing.T) {
	for name, c := range map[string]struct {
		policy        Policy
		before, after []int64 // the offsets on either side of a roll
	}{
		"a gap before the roll":       {PolicyDelete, []int64{0, 5, 6}, []int64{7, 8}},
		"a gap after the roll":        {PolicyDelete, []int64{0, 1, 2}, []int64{3, 8}},
		"before the first compaction": {PolicyCompact, []int64{0, 1, 2}, []int64{3, 4}},
	} {
		t.Run(name, func(t *testing.T) {
			disk, options := memfs.New(), Options{Config: smallSegments(), Contiguous: true}
			options.Config.Policy = c.policy
			writer := makeBench(t, disk)
			writer.env.roll.manual = true
			l := writer.open(options)
			written := slices.Concat(c.before, c.after)
			for i, offset := range written {
				if i == len(c.before) {
					_, err := l.Roll()
					require.NoError(t, err)
				}
				_, err := l.AppendAt(data{records: 1}.build(t), offset)
				require.NoError(t, err)
			}
			defer func() { require.NoError(t, writer.env.Close()) }()

			for seed := range uint64(50) {
				reader := makeBench(t, disk.Crash(memfs.CrashOptions{Seed: seed, KeepUnsynced: 0.5}))
				kept := baseOffsets(t, allBytes(t, reader.open(options)))
				require.NoError(t, reader.env.Close())
				require.True(t, slices.Equal(written[:len(kept)], kept), "seed %d: kept %v of %v", seed, kept, written)
			}
		})
	}
}
