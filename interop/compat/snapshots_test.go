package compat

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/datadir"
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
