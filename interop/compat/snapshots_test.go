package compat

import (
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/service/datadir"
	"github.com/tidemark-io/tidemark/interop/server"
)

// Each trim adds a file to the snapshot, and leaves no changelog from which an unreadable one could be rebuilt. Later files replace
// and delete rows of earlier ones. Only the last write is not in the snapshot.
const snapshotWrites = `
rows() { { echo id,version,name; seq $1 $2 | sed "s/.*/&,$3,name &/"; } | tidemark write users; }
snapshot() { tidemark table trim users --before end --execute; }
tidemark table create users --schema 'id int64, version int32, name string' --primary-key id --buckets 1 \
	--version-column version --versioned-deletes --delete-retention 36500d
rows 1 600 1
snapshot
tidemark table alter users --widen 'version int64'
rows 401 800 2
snapshot
printf 'id,version\n1,5\n' | tidemark delete users --keys -
rows 701 900 3
snapshot
rows 900 901 4
`

// The rows of the write are too old to replace a delete or a row. So it changes nothing, provided that it finds their keys in the files.
const snapshotReads = `
printf 'id,version,name\n1,4,late\n2,0,late\n500,1,late\n800,2,late\n' | tidemark write users >&2
tidemark read users --format csv | tail -n +2 | sort -n
tidemark get users 500 --format jsonl
tidemark read users --changes --columns id --format csv | tail -n +2 | wc -l
`

func TestReleasedSnapshotsOfKeyedTablesAreRestoredFromTheStore(t *testing.T) {
	var want strings.Builder
	id := 2
	for i, lastOfVersion := range []int{400, 700, 899, 901} {
		for ; id <= lastOfVersion; id++ {
			fmt.Fprintf(&want, "%d,%d,name %[1]d\n", id, i+1)
		}
	}
	want.WriteString(`{"id":500,"version":2,"name":"name 500"}` + "\n3\n")

	scenario{name: "snapshots", first: "0.7.0", variants: []variant{killed, stopped}}.run(t, func(t *testing.T, u *upgrade) {
		s := u.newServer()
		u.inRelease(func() {
			u.released.start(t, s)
			u.released.script(t, s, "", snapshotWrites)
			u.stop(s)
			require.NoError(t, os.RemoveAll(filepath.Join(s.DataDir(), datadir.KVDir)))
		})
		files, err := filepath.Glob(u.path("store/kv/*/*/*/*/*.sst"))
		require.NoError(t, err)
		require.GreaterOrEqual(t, len(files), 3)

		recovered, _ := u.recoverCopy()
		for _, each := range []*server.Server{s, recovered} {
			current.start(t, each)
			require.Equal(t, want.String(), u.client.script(t, each, "", snapshotReads))
		}
		current.script(t, s, "", "tidemark table trim users --before end --execute") // this snapshot shares the release's files
		u.stopAndCheck(s)
	})
}

// Pebble's manifest has each file's first and last key. So long keys make a list long enough that the next is stored as a delta.
const listWrites = `
rows() { { echo id,text; for i in $(seq $1 $2); do printf '%s-%04000d,%s\n' $i 0 $3; done; } | tidemark write wide; }
snapshot() { tidemark table trim wide --before end --execute; }
tidemark table create wide --schema 'id string, text string' --primary-key id --buckets 1
set +x
rows 100 699 $source
snapshot
for i in 1 2 3 4; do
	rows ${i}00 ${i}01 changed
	snapshot
done
`

// The snapshot is large enough to be read while it is downloaded, which relies on the checksums of its files' ends.
func TestReleasedListsOfSnapshotFilesAreReadAndContinued(t *testing.T) {
	// Pebble cannot compress one such text, but a recording stores all of them as one.
	random := make([]byte, 10<<10)
	_, _ = rand.NewChaCha8([32]byte{}).Read(random)
	text := hex.EncodeToString(random)
	reads := `tidemark read wide --columns text --format csv | tail -n +2 | sort | uniq -c | awk '{print $1, $2}' | sort -n`

	scenario{name: "lists", first: "0.8.0", variants: []variant{stopped}}.run(t, func(t *testing.T, u *upgrade) {
		s := u.newServer()
		forgetLocalFiles := func() { require.NoError(t, os.RemoveAll(filepath.Join(s.DataDir(), datadir.KVDir))) }
		u.inRelease(func() {
			u.released.start(t, s)
			u.released.script(t, s, text, listWrites)
			u.stop(s)
			forgetLocalFiles()
		})
		require.Contains(t, u.onlyObject("store/kv/*/*/*/*/FILES"), "tail_crc32c")
		require.NotEmpty(t, u.onlyObject("store/kv/*/*/*/*/FILES.delta"))

		recovered, _ := u.recoverCopy()
		for _, each := range []*server.Server{s, recovered} {
			current.start(t, each)
			require.Equal(t, "8 changed\n592 "+text+"\n", u.client.script(t, each, "", reads))
		}
		current.script(t, s, "", `printf 'id,text\nnew,changed\n' | tidemark write wide; tidemark table trim wide --before end --execute`)
		u.stopAndCheck(s)
		forgetLocalFiles()
		current.start(t, s)
		require.Equal(t, "9 changed\n592 "+text+"\n", u.client.script(t, s, "", reads))
	})
}

// onlyObject returns the content of the one file that matches a pattern.
func (u *upgrade) onlyObject(pattern string) string {
	files, err := filepath.Glob(u.path(pattern))
	require.NoError(u.t, err)
	require.Len(u.t, files, 1, pattern)
	data, err := os.ReadFile(files[0])
	require.NoError(u.t, err)
	return string(data)
}
