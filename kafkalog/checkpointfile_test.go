package kafkalog

import (
	"io/fs"
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/checkpoint"
	"github.com/tidemark-io/tidemark/internal/format/kafka/logerr"
	"github.com/tidemark-io/tidemark/internal/format/kafka/logfile"
	"github.com/tidemark-io/tidemark/internal/format/kafka/logtest"
)

// parsePairs reads a checkpoint of two fields an entry.
func parsePairs(text string) (pairs [][2]string, err error) {
	err = parseCheckpoint("x-checkpoint", []byte(text), 2, func(fields []string) error {
		pairs = append(pairs, [2]string{fields[0], fields[1]})
		return nil
	})
	return pairs, err
}

func TestACheckpointHasAVersionACountAndThatManyEntries(t *testing.T) {
	pairs, err := parsePairs("0\n3\n0 0\n1   50\n\t2 100 \n")
	require.NoError(t, err)
	require.Equal(t, [][2]string{{"0", "0"}, {"1", "50"}, {"2", "100"}}, pairs)
}

func TestACheckpointWithoutEntriesMayBeEmpty(t *testing.T) {
	for _, text := range []string{"", "0\n", "0", "0\n0\n", "0\n0"} {
		pairs, err := parsePairs(text)
		require.NoError(t, err, "%q", text)
		require.Empty(t, pairs, "%q", text)
	}
}

func TestADamagedCheckpointSaysWhere(t *testing.T) {
	for text, position := range map[string]int64{
		"\n":                   0,
		"x\n0\n":               0,
		"0\nx\n":               2,
		"0\n-1\n":              2,
		"0\n\n":                2,
		"0\n1\n":               2,
		"0\n2\n0 0\n":          2,
		"0\n0\n0 0\n":          2,
		"0\n1\n0 0\n\n":        2,
		"0\n1\n0\n":            4,
		"0\n1\n0 0 0\n":        4,
		"0\n2\n0 0\n1\n":       8,
		"0\n99999999999\n0 0":  2,
		"0\x00\n1\n0 0\n":      0,
		"\x00\x00\x00\x00\x00": 0,
	} {
		_, err := parsePairs(text)
		var corrupt *CorruptionError
		require.ErrorAs(t, err, &corrupt, "%q", text)
		require.Equal(t, "x-checkpoint", corrupt.Path)
		require.Equal(t, position, corrupt.Position, "%q: %v", text, err)
	}
}

func TestACheckpointOfAnotherVersionIsRefusedWithBothVersions(t *testing.T) {
	_, err := parsePairs("7\n1\n0 0\n")
	require.Equal(t, &UnsupportedVersionError{
		Artifact: "checkpoint", Path: "x-checkpoint", Found: 7, Supported: 0,
	}, err)
}

func TestTheLogStartFileIsTwoLinesAndTheirChecksum(t *testing.T) {
	fsys := logtest.NewFS(t)
	require.NoError(t, writeLogStart(fsys, logtest.Dir, 42))
	require.Equal(t, logtest.FormatBytes(t, "log-start-offset-checkpoint"), logtest.StoredFile(t, fsys, logtest.Dir+"/log-start-offset-checkpoint"))

	offset, found, err := readLogStart(fsys, logtest.Dir)
	require.NoError(t, err)
	require.True(t, found)
	require.EqualValues(t, 42, offset)
}

func TestAWrittenLogStartSurvivesAPowerCutOnReturn(t *testing.T) {
	fsys := logtest.NewFS(t)
	require.NoError(t, fsys.SyncDir("."))
	require.NoError(t, writeLogStart(fsys, logtest.Dir, 42))
	require.NoError(t, writeLogStart(fsys, logtest.Dir, 43))
	offset, found, err := readLogStart(fsys.CrashClean(), logtest.Dir)
	require.NoError(t, err)
	require.True(t, found)
	require.EqualValues(t, 43, offset)

	require.NoError(t, removeLogStart(fsys, logtest.Dir))
	_, found, err = readLogStart(fsys.CrashClean(), logtest.Dir)
	require.NoError(t, err)
	require.False(t, found)
	require.NoError(t, removeLogStart(fsys, logtest.Dir), "removing what is not there is fine")
}

func TestAMissingLogStartFileIsNoneAndADamagedOneAnError(t *testing.T) {
	fsys := logtest.NewFS(t)
	_, found, err := readLogStart(fsys, logtest.Dir)
	require.NoError(t, err)
	require.False(t, found)

	for text, position := range map[string]int64{
		"": 0, "\n": 0, "x\n42\n": 0, "0\n": 2, "0": 1, "0\n\n": 2, "0\nx\n": 2, "0\n-42\n": 2, "0\n9223372036854775808\n": 2,
	} {
		logtest.StoreFile(t, fsys, logtest.Dir+"/"+logfile.LogStartFileName, []byte(text))
		_, found, err := readLogStart(fsys, logtest.Dir)
		var corrupt *CorruptionError
		require.ErrorAs(t, err, &corrupt, "%q", text)
		require.Equal(t, position, corrupt.Position, "%q", text)
		require.False(t, found)
	}
	logtest.StoreFile(t, fsys, logtest.Dir+"/"+logfile.LogStartFileName, []byte("1\n42\n"))
	_, _, err = readLogStart(fsys, logtest.Dir)
	var version *UnsupportedVersionError
	require.ErrorAs(t, err, &version)
}

func TestALogStartIsReadWithoutAChecksumButNotWithAWrongOne(t *testing.T) {
	offset, err := parseLogStart("x", []byte("0\n9223372036854775807\n"))
	require.NoError(t, err)
	require.EqualValues(t, math.MaxInt64, offset)
	_, err = parseLogStart("x", []byte("0\n43\n9b0aca07\n"))
	require.ErrorAs(t, err, new(*CorruptionError))
}

func TestReplaceFileKeepsTheOldContentWhenAnyStepFails(t *testing.T) {
	for _, op := range []string{"open", "write", "sync", "close", "rename"} {
		fsys := &logtest.ProbeFS{FS: logtest.NewFS(t)}
		name := logtest.Dir + "/x"
		require.NoError(t, logfile.Replace(fsys, name, []byte("old")))
		fsys.FailOnce(op)
		err := logfile.Replace(fsys, name, []byte("new content"))
		require.ErrorIs(t, err, logtest.ErrInjected, op)
		require.ErrorIs(t, err, ErrStorage, op)
		require.Equal(t, "old", string(logtest.StoredFile(t, fsys, name)), op)
		require.NoError(t, logfile.Replace(fsys, name, []byte("new")), op)
		require.Equal(t, "new", string(logtest.StoredFile(t, fsys, name)), op)
		require.Zero(t, fsys.OpenNow.Load(), op)
		_, err = fsys.Stat(name + logfile.TempSuffix)
		require.ErrorIs(t, err, fs.ErrNotExist)
	}
}

func FuzzParseLogStart(f *testing.F) {
	f.Add([]byte("0\n42\n"))
	f.Add([]byte("0\n"))
	f.Add([]byte("1\n42\n"))
	f.Fuzz(func(t *testing.T, data []byte) {
		offset, err := parseLogStart("x", data)
		if err != nil {
			require.True(t, logerr.Damaged(err), "%v", err)
			return
		}
		again, err := parseLogStart("x", formatLogStart(offset))
		require.NoError(t, err)
		require.Equal(t, offset, again)
	})
}

func FuzzParseCheckpoint(f *testing.F) {
	f.Add("0\n3\n0 0\n1 50\n2 100\n")
	f.Add("0\n1\norders 3\n")
	f.Add("0\n")
	f.Fuzz(func(t *testing.T, text string) {
		pairs, err := parsePairs(text)
		if err != nil {
			require.True(t, logerr.Damaged(err), "%v", err)
			return
		}
		formatted := checkpoint.Encode(len(pairs), func(dst []byte, i int) []byte {
			return append(dst, strings.Join(pairs[i][:], " ")...)
		})
		again, err := parsePairs(string(formatted))
		require.NoError(t, err)
		require.Equal(t, pairs, again)
	})
}
