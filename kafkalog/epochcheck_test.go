package kafkalog

import (
	"path"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/kafka/logfile"
	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/faultfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

// epochRun is batches of two records, from one offset up to another.
type epochRun struct {
	epoch    int32
	from, to int64
}

// leaveReplica writes a log and its epoch file, as an earlier release may have left them. It returns the options of a clean start.
func leaveReplica(t *testing.T, b *bench, runs []epochRun, file []EpochEntry) Options {
	l := b.open(Options{Config: smallSegments()})
	for _, run := range runs {
		for offset := run.from; offset < run.to; offset += 2 {
			built := data{records: 2, size: 40}.build(t)
			built.SetLeaderEpoch(run.epoch)
			built.SetBaseOffset(offset)
			items := []GroupItem{{Batch: built, At: offset, Options: AppendOptions{Origin: Replication}}}
			l.AppendGroup(items)
			require.NoError(t, items[0].Err)
		}
	}
	summary := summarised(t, l)
	forgetSynced(t, b.fs)
	require.NoError(t, vfs.WriteFileAtomic(b.fs, path.Join(testDir, logfile.EpochFileName), formatEpochs(file)))
	return Options{Config: smallSegments(), Replicated: true, Clean: true, Summary: summary}
}

func TestAReplicaMovesALateEpochStartBackToItsFirstBatch(t *testing.T) {
	whole := []epochRun{{0, 0, 10}, {1, 10, 60}, {4, 60, 80}}
	right := []EpochEntry{{0, 0}, {1, 10}, {4, 60}}
	for name, c := range map[string]struct {
		runs       []epochRun
		start      int64
		file, want []EpochEntry
	}{
		"right":          {runs: whole, file: right, want: right},
		"late":           {runs: whole, file: []EpochEntry{{0, 0}, {1, 58}, {4, 62}}, want: right},
		"first is late":  {runs: whole, file: []EpochEntry{{0, 8}, {1, 10}, {4, 60}}, want: right},
		"one is missing": {runs: whole, file: []EpochEntry{{0, 0}, {4, 70}}, want: right},
		"trimmed": {
			runs: whole, start: 21, file: []EpochEntry{{0, 21}, {1, 58}, {4, 60}}, want: []EpochEntry{{1, 21}, {4, 60}},
		},
		"right, and compacted": {runs: []epochRun{{0, 0, 4}, {4, 70, 80}}, file: right, want: right},
		"late, and compacted": {
			runs: []epochRun{{0, 0, 4}, {1, 20, 24}, {4, 70, 80}},
			file: []EpochEntry{{0, 0}, {1, 58}, {4, 60}}, want: []EpochEntry{{0, 0}, {1, 20}, {4, 60}},
		},
		"epochs that were set back": {
			runs: []epochRun{{7, 0, 20}, {2, 20, 40}}, file: []EpochEntry{{2, 20}}, want: []EpochEntry{{2, 20}},
		},
		"batches without an epoch": {
			runs: []epochRun{{-1, 0, 20}, {2, 20, 40}}, file: []EpochEntry{{2, 20}}, want: []EpochEntry{{2, 20}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			o := leaveReplica(t, b, c.runs, c.file)
			o.LogStart = c.start
			l := b.open(o)
			require.Equal(t, c.want, l.Epochs())
			require.Equal(t, c.runs[len(c.runs)-1].to, l.LogEnd())
			stored, err := ReadEpochFile(b.fs, path.Join(testDir, logfile.EpochFileName))
			require.NoError(t, err)
			require.Equal(t, c.want, stored)
		})
	}
}

func TestAReplicaOnAFullDiskUsesTheRightEpochsAndLaterStoresThem(t *testing.T) {
	disk := faultfs.New(memfs.New(), nil)
	b := newBenchOn(t, disk)
	right := []EpochEntry{{0, 0}, {1, 10}}
	o := leaveReplica(t, b, []epochRun{{0, 0, 10}, {1, 10, 60}}, []EpochEntry{{0, 0}, {1, 58}})
	disk.SetInjector(faultfs.NewQuota(0).Inject)
	l := b.open(o)
	require.Equal(t, right, l.Epochs())

	disk.SetInjector(nil)
	o.Summary = summarised(t, l)
	b.open(o)
	stored, err := ReadEpochFile(disk, path.Join(testDir, logfile.EpochFileName))
	require.NoError(t, err)
	require.Equal(t, right, stored)
}

func TestAReplicaChecksItsEpochsOnceAfterEachEarlierRelease(t *testing.T) {
	disk, read := countReads(memfs.New())
	b := newBenchOn(t, disk)
	o := leaveReplica(t, b, []epochRun{{0, 0, 1000}, {1, 1000, 2000}}, []EpochEntry{{0, 0}, {1, 1000}})
	bytesRead := func(replicated bool) int64 {
		o.Replicated = replicated
		read.Store(0)
		l := b.open(o)
		bytes := read.Load()
		o.Summary = summarised(t, l)
		return bytes
	}
	first := bytesRead(true)
	require.Positive(t, first)
	require.LessOrEqual(t, first, int64(windowSize))
	require.Zero(t, bytesRead(true))
	require.Zero(t, bytesRead(false), "like an earlier release, it only removes the note of the check")
	require.Equal(t, first, bytesRead(true))
}
