package command

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// hashOfNode5 is the MD5 of "5".
const hashOfNode5 = "E4DA3B7FBBCE2345D7772B0674A318D5"

// dumpWALObject dumps a store with one object, whose key is the hash of node 5 followed by rest.
func dumpWALObject(t *testing.T, rest string, object []byte, flags ...string) output {
	t.Helper()
	store := t.TempDir()
	file := filepath.Join(store, hashOfNode5, rest)
	require.NoError(t, os.MkdirAll(filepath.Dir(file), 0o700))
	require.NoError(t, os.WriteFile(file, object, 0o600))
	return tidemark(t, "", append([]string{"wal", "dump", store}, flags...)...)
}

func TestKeysOfEveryWriterOfTheFormatAreRead(t *testing.T) {
	object := walGroup(10, 7, -1, tide) // its frame has 61 bytes
	only := []string{"--cluster", "c", "--node", "5", "--epoch", "7"}
	got := dumpWALObject(t, "_kafka_c/5_rc/7/wal/10-71", object, only...)
	require.Equal(t, ExitOK, got.Code, got.Out+got.Err)
	got = dumpWALObject(t, "_kafka_c/5/7/wal/10", object, only...)
	require.Contains(t, got.Out, "version, by its key: want 0, got 1")

	for _, rest := range []string{"_kafka_c/6/7/wal/10", "c/5/7/wal/10", "_kafka_c/5/-7/wal/10", "_kafka_c/5/7/wal/10-10", "_kafka_c/5/7/data/10"} {
		require.Contains(t, dumpWALObject(t, rest, object).Err, "holds no such object", rest)
	}
}

func TestAHeaderThatContradictsItsKeyIsCorrupt(t *testing.T) {
	for want, object := range map[string][]byte{
		"start offset: want 10, got 11":       walGroup(11, 7, -1, tide),
		"end of the frames: want 71, got 132": walGroup(10, 7, -1, tide, mark),
		"node epoch: want 7, got 6":           walGroup(10, 6, -1, tide),
		"trim offset: want -1 or below":       walGroup(10, 7, 71, tide),
	} {
		got := dumpWALObject(t, "_kafka_c/5_rc/7/wal/10-71", object)
		require.Equal(t, ExitFailed, got.Code, want)
		require.Contains(t, got.Out, want)
	}
}
