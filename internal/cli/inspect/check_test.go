package inspect

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/format/kafka/logfile"
	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/vfs"
)

// writeLog returns the directory of a log with segments at the offsets 0, 2, 4 and 6.
func writeLog(t *testing.T) string {
	dir := t.TempDir()
	withLog(t, dir, func(l *kafkalog.Log) {
		for range 4 {
			builder := batch.NewBuilder(batch.BuilderOptions{})
			builder.Add(1, []byte("k"), make([]byte, 300<<10))
			builder.Add(2, []byte("k"), make([]byte, 300<<10))
			b, err := builder.Build()
			require.NoError(t, err)
			_, err = l.Append(b, kafkalog.AppendOptions{})
			require.NoError(t, err)
			require.NoError(t, l.Sync())
		}
	})
	result := CheckLog(vfs.OS(), dir, 8)
	require.True(t, result.ok(), "%+v", result)
	require.Equal(t, 4, result.Segments)
	return dir
}

// withLog opens the log as a server does, and returns the files that this quarantined.
func withLog(t *testing.T, dir string, use func(*kafkalog.Log)) (quarantined []kafkalog.SetAsideEvent) {
	env := kafkalog.NewEnv(kafkalog.EnvOptions{Events: kafkalog.Events{
		SetAside: func(e kafkalog.SetAsideEvent) { quarantined = append(quarantined, e) },
	}})
	config := kafkalog.DefaultConfig()
	config.SegmentBytes = 1 << 20
	l, err := kafkalog.Open(env, dir, kafkalog.Options{Config: config, Contiguous: true})
	require.NoError(t, err)
	use(l)
	require.NoError(t, l.Close())
	require.NoError(t, env.Close())
	return quarantined
}

func repair(t *testing.T, dir string) []kafkalog.RepairStep {
	plan, err := kafkalog.PlanRepair(vfs.OS(), dir, kafkalog.RepairOptions{})
	require.NoError(t, err)
	_, err = plan.Apply()
	require.NoError(t, err)
	result := CheckLog(vfs.OS(), dir, 8)
	require.True(t, result.ok(), "%+v", result)
	return plan.Steps
}

const (
	secondSegment = "00000000000000000002.log"
	secondIsLost  = "a segment is missing: " + secondSegment + "; offsets 2 to 3 are lost unless it is restored from a copy"
)

// withoutManifest makes a log one of an earlier release, which does not list its segments.
func withoutManifest(t *testing.T, dir string) string {
	require.NoError(t, os.Remove(filepath.Join(dir, "tidemark.synced.deleted")))
	return dir
}

func TestAMissingSegmentIsAProblemUntilItIsRepaired(t *testing.T) {
	for dir, problem := range map[string]string{
		writeLog(t):                     secondSegment + " is corrupt at position 0: the file was synced, and is missing",
		withoutManifest(t, writeLog(t)): secondIsLost,
	} {
		require.NoError(t, os.Remove(filepath.Join(dir, secondSegment)))
		problems := CheckLog(vfs.OS(), dir, 8).Problems
		require.Len(t, problems, 1)
		require.Contains(t, problems[0], problem)
		steps := repair(t, dir)
		require.Len(t, steps, 1)
		require.Equal(t, []int64{2, 4}, []int64{steps[0].First, steps[0].Next})
		require.EqualValues(t, 6, CheckLog(vfs.OS(), dir, 8).Records)
	}
}

func TestACheckFindsAMissingTransactionIndexInAnySegment(t *testing.T) {
	for _, base := range []int64{0, 2} {
		for _, isListed := range []bool{true, false} {
			dir := t.TempDir()
			withLog(t, dir, func(l *kafkalog.Log) {
				for producer := range int64(2) {
					_, err := l.Roll()
					require.NoError(t, err)
					builder := batch.NewBuilder(batch.BuilderOptions{HasProducer: true, ProducerID: producer, Transactional: true})
					builder.Add(1, nil, nil)
					records, err := builder.Build()
					require.NoError(t, err)
					for _, b := range []batch.Batch{records, batch.EndMarker(batch.EndMarkerOptions{ProducerID: producer})} {
						_, err = l.Append(b, kafkalog.AppendOptions{})
						require.NoError(t, err)
					}
				}
			})
			require.True(t, CheckLog(vfs.OS(), dir, 4).ok())
			if !isListed {
				withoutManifest(t, dir)
			}
			index := logfile.Path(dir, base, logfile.TxnIndexSuffix)
			require.NoError(t, os.Remove(index))
			result := CheckLog(vfs.OS(), dir, 4)
			require.Contains(t, strings.Join(append(result.Repairs, result.Problems...), "\n"), index)
		}
	}
}

func TestAStartReportsAMissingSegmentOfAnEarlierReleaseAndTakesItBackLater(t *testing.T) {
	dir := withoutManifest(t, writeLog(t))
	segment, elsewhere := filepath.Join(dir, secondSegment), filepath.Join(t.TempDir(), "copy")
	require.NoError(t, os.Rename(segment, elsewhere))
	quarantined := withLog(t, dir, func(l *kafkalog.Log) { require.EqualValues(t, 8, l.LogEnd()) })
	require.Len(t, quarantined, 2)
	for _, e := range quarantined {
		require.EqualError(t, e.Reason, secondIsLost)
		require.FileExists(t, e.Kept)
	}

	require.NoError(t, os.Rename(elsewhere, segment))
	require.Empty(t, withLog(t, dir, func(*kafkalog.Log) {}))
	require.EqualValues(t, 8, CheckLog(vfs.OS(), dir, 8).Records)
}

func TestIndexesThatACrashCanLeaveAreNotTakenForALoss(t *testing.T) {
	for name, crash := range map[string]func(dir string) error{
		"of the oldest segment": func(dir string) error { return os.Remove(logfile.Path(dir, 0, logfile.LogSuffix)) },
		"within a segment":      func(dir string) error { return os.WriteFile(logfile.Path(dir, 3, logfile.IndexSuffix), nil, 0o600) },
		"after the log end":     func(dir string) error { return os.WriteFile(logfile.Path(dir, 8, logfile.IndexSuffix), nil, 0o600) },
	} {
		dir := withoutManifest(t, writeLog(t))
		require.NoError(t, crash(dir))
		require.Empty(t, CheckLog(vfs.OS(), dir, 8).Problems, name)
		require.Empty(t, repair(t, dir), name)
	}
}

func TestACheckFindsEveryCorruptFileThatARepairFinds(t *testing.T) {
	for _, suffix := range []string{logfile.SnapshotSuffix, logfile.TxnIndexSuffix, logfile.IndexSuffix, logfile.TimeIndexSuffix} {
		for _, base := range []int64{2, 6} {
			dir := writeLog(t)
			require.NoError(t, os.WriteFile(logfile.Path(dir, base, suffix), []byte{0, 1, 2}, 0o600))
			result := CheckLog(vfs.OS(), dir, 8)
			require.False(t, result.ok(), logfile.Name(base, suffix))
			require.NotEmpty(t, repair(t, dir), logfile.Name(base, suffix))
		}
	}
}
