package kafkalog

import (
	"errors"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/vfs/faultfs"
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

func contiguousWith(policy Policy) Options {
	options := Options{Config: DefaultConfig(), Contiguous: true}
	options.Config.Policy = policy
	return options
}

func TestASegmentIsWrittenBackAsItGrowsIfItsRollWillSyncIt(t *testing.T) {
	const step = writeBackBytes
	steps := [][2]int64{{0, step}, {step, step}}
	for name, c := range map[string]struct {
		policy Policy
		first  int64 // offset
		syncs  bool
		want   [][2]int64
	}{
		"before the first compaction": {policy: PolicyCompact, want: steps},
		"after a gap":                 {policy: PolicyDelete, first: 5, want: steps},
		"without gaps":                {policy: PolicyDelete},
		"synced by its writer":        {policy: PolicyCompact, syncs: true},
	} {
		t.Run(name, func(t *testing.T) {
			var written [][2]int64
			l := newBenchOn(t, faultfs.New(hintedFS{memfs.New()}, func(op faultfs.Op) faultfs.Fault {
				if op.Kind == faultfs.OpWriteBack {
					written = append(written, [2]int64{op.Off, op.Len})
				}
				return faultfs.Fault{}
			})).open(contiguousWith(c.policy))
			for i := range int64(5) {
				b, before := data{records: 1, size: step * 9 / 20}.build(t), len(written)
				mayBlock := l.AppendMayBlock(len(b), epochMs)
				_, err := l.AppendAt(b, c.first+i)
				require.NoError(t, err)
				require.True(t, mayBlock || len(written) == before)
				if c.syncs {
					require.NoError(t, l.Sync())
				}
			}
			require.Equal(t, c.want, written)
		})
	}
}

func TestASegmentIsSyncedAsItGrowsIfItsRollWillSyncIt(t *testing.T) {
	for name, c := range map[string]struct {
		policy                Policy
		isJournaled, isSynced bool
	}{
		"compacted":    {policy: PolicyCompact, isSynced: true},
		"journaled":    {policy: PolicyCompact, isJournaled: true},
		"without gaps": {policy: PolicyDelete},
	} {
		b := makeBench(t, faultfs.New(memfs.New(), faultfs.FailMatching(faultfs.OpSync, "*.log", syscall.EIO)))
		l := b.open(contiguousWith(c.policy))
		for range 2 {
			if c.isJournaled {
				l.UnsyncedTail()
			}
			_, err := l.Append(data{records: 1, size: earlySyncBytes / 2}.build(t), AppendOptions{})
			require.NoError(t, err)
		}
		b.env.roll.wait()
		require.Equal(t, c.isSynced, errors.Is(l.Failed(), syscall.EIO), "%s: a failed sync fails the log", name)
		require.Zero(t, l.RecoveryPoint())
		_ = b.env.Close() // which syncs
	}
}

func TestASegmentWhoseWriteBackFailedGetsNoSuccessor(t *testing.T) {
	b := makeBench(t, faultfs.New(hintedFS{memfs.New()}, faultfs.FailMatching(faultfs.OpWriteBack, "*.log", syscall.EIO)))
	l := b.open(contiguousWith(PolicyCompact))
	_, err := l.Append(data{records: 1, size: writeBackBytes}.build(t), AppendOptions{})
	require.NoError(t, err, "the batch is in the log")

	_, err = l.Roll()
	require.ErrorIs(t, err, syscall.EIO)
	require.ErrorIs(t, l.Sync(), syscall.EIO)
	require.ErrorIs(t, l.Failed(), ErrStorage)
	require.Zero(t, l.RecoveryPoint())
	require.NoError(t, b.env.Close())
}

// BenchmarkRollOfUnsyncedSegment fills a segment of 256 MiB without a sync, and reports how long its roll holds up the writer.
func BenchmarkRollOfUnsyncedSegment(b *testing.B) {
	for name, policy := range map[string]Policy{"delete": PolicyDelete, "compact": PolicyCompact} {
		b.Run("policy="+name, func(b *testing.B) {
			env := NewEnv(EnvOptions{})
			defer func() { require.NoError(b, env.Close()) }()
			l, err := Open(env, b.TempDir(), contiguousWith(policy))
			require.NoError(b, err)
			one := data{records: 1, size: 1 << 20}.build(b)
			var rolling, slowest time.Duration
			for b.Loop() {
				for range 256 {
					began := time.Now()
					_, err := l.Append(one, AppendOptions{})
					require.NoError(b, err)
					slowest = max(slowest, time.Since(began))
				}
				began := time.Now()
				_, err := l.Roll()
				require.NoError(b, err)
				rolling += time.Since(began)
			}
			b.ReportMetric(rolling.Seconds()*1000/float64(b.N), "ms/roll")
			b.ReportMetric(slowest.Seconds()*1000, "ms/slowest-append")
		})
	}
}
