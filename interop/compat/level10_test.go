package compat

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/interop/server"
)

const walStoreWrites = `
tidemark table create log --schema 'id int64' --byte-planes
{ echo id; seq 5000; } | tidemark write log
printf 'id,item\n1,oar\n2,rope\n' | tidemark write keyed --create --primary-key id --buckets 1
tidemark delete keyed 2
tidemark topic create objects --partitions 1 --config tidemark.storage=object
seq 3 | tidemark produce objects
`

const walStoreReads = `
tidemark read log --format csv | awk '{ sum += $1 } END { print NR - 1, sum }'
tidemark read keyed --format csv
tidemark consume objects --until-end | xargs
`

// After the kill, only the WAL store has the rows.
func TestAReleasedWALStoreIsRecoveredAndDetached(t *testing.T) {
	const want = "5000 12502500\nid,item\n1,oar\n1 2 3\n"
	scenario{name: "wal-store", first: "0.9.0", variants: []variant{killed, stopped}}.run(t, func(t *testing.T, u *upgrade) {
		require.NoError(t, os.MkdirAll(u.path("wal"), 0o700))
		walFlags := []string{"--wal-store", "file:///proc/self/cwd/wal"}
		s := u.newServer(append(walFlags, "--upload.interval=1h")...)
		u.inRelease(func() {
			u.released.start(t, s)
			u.released.script(t, s, "", walStoreWrites)
			u.stop(s)
		})
		stored := storedMetadata(t, s)
		require.GreaterOrEqual(t, stored.Level(), meta.LevelRelease090)
		require.NotEmpty(t, keysWithPrefix(stored, meta.WALStoreKey))
		if u.killed {
			require.Equal(t, []string{"log"}, kindsWithPlanes(t, u.path("wal")))
			require.Empty(t, kindsWithPlanes(t, u.path("store")))
		}

		without := u.newServer()
		without.UseBinary(current.binary)
		require.Error(t, without.Start(deadline(t)), "it would lack rows")
		require.Contains(t, without.Output(), "--wal-store")

		current.start(t, s)
		require.Equal(t, want, u.client.script(t, s, "", walStoreReads))
		require.NoError(t, s.Stop(deadline(t)))
		require.NotContains(t, s.Output(), "ERROR")

		args := slices.Concat([]string{"wal", "detach", "--execute", "--data-dir", s.DataDir()}, u.storeFlags(), walFlags)
		detach := exec.CommandContext(deadline(t), current.binary, args...)
		detach.Dir = u.dir
		out, err := detach.CombinedOutput()
		require.NoError(t, err, "%s", out)
		require.NoError(t, os.RemoveAll(u.path("wal")))
		detached := u.newServer()
		current.start(t, detached)
		require.Equal(t, want, u.client.script(t, detached, "", walStoreReads))
		u.stopAndCheck(detached)
	})
}

// An incremental model of dbt relies on this when it finishes a run that was cut off.
func TestARepeatedAppendFromStoresOnlyTheRowsThatTheReleaseHasNot(t *testing.T) {
	const appendStaged = "tidemark sql 'alter table model append from staged' >&2\n"
	const read = "tidemark read model --format csv | sort -n | xargs"
	scenario{name: "appended", first: "0.9.0", variants: []variant{killed, stopped}}.run(t, func(t *testing.T, u *upgrade) {
		s := u.newServer("--sql-python", sqlPython(t))
		u.inRelease(func() {
			u.released.start(t, s)
			u.released.script(t, s, "", `printf 'id\n1\n' | tidemark write model --create --buckets 2
printf 'id\n2\n3\n' | tidemark write staged --create --buckets 1
`+appendStaged+`printf 'id\n4\n' | tidemark write staged`)
			u.note("rows", u.released.script(t, s, "", read))
			u.stop(s)
		})
		require.Equal(t, "id 1 2 3\n", u.noted("rows"))

		recovered, _ := u.recoverCopy("--sql-python", sqlPython(t))
		for _, each := range []*server.Server{s, recovered} {
			current.start(t, each)
			require.Equal(t, "id 1 2 3 4\n", u.client.script(t, each, "", appendStaged+appendStaged+read))
		}
		u.stopAndCheck(s)
	})
}

// The release's library leaves one store as a kill does, with its WAL in a store of its own.
func TestReleasedEncodedBatchesComeBackWithTheirBytes(t *testing.T) {
	program := current.build(t, "encoded")
	scenario{name: "encoded", first: "0.9.0", variants: []variant{killed}}.run(t, func(t *testing.T, u *upgrade) {
		u.inRelease(func() {
			released := u.released.build(t, "encoded")
			current.run(t, released, u.dir, "write", "copy", "close")
			u.note("batches", current.run(t, released, u.dir, "write", "copy", "print", "exit"))
		})
		require.Equal(t, 4, strings.Count(u.noted("batches"), "\n"), "two batches and their copies")
		require.Equal(t, u.noted("batches"), current.run(t, program, u.dir, "print", "close"))

		// The batches that the release has returned are still taken.
		require.Equal(t, "0 created paid\n2 created paid\n", current.run(t, program, u.dir, "restore", "close"))
		require.Equal(t, "0 created paid\n2 created paid\n4 created paid\n", current.run(t, program, u.dir, "write", "copy", "values", "close"))
	})
}
