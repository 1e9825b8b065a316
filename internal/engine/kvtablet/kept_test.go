package kvtablet

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/memplan"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func tableFiles(t *testing.T, dir string) []string {
	names, err := filepath.Glob(filepath.Join(dir, keptDir, "*", "*.sst"))
	require.NoError(t, err)
	return names
}

// restart opens the tablet in a new environment on dir, and returns the bytes of table files that it has downloaded.
func (r *rig) restart(dir string) (downloaded int64, err error) {
	require.NoError(r.t, r.Close())
	r.options.Env.kept.close() // its process has ended
	env, err := NewEnv(dir, memplan.New(512<<20), 0, &r.counters, slog.New(slog.DiscardHandler))
	require.NoError(r.t, err)
	r.t.Cleanup(func() {
		r.close()
		require.NoError(r.t, env.Close())
	})
	r.options.Env = env
	r.counters.RestoredBytes.Store(0)
	if r.Tablet, err = Open(r.t.Context(), r.options); err != nil {
		return 0, err
	}
	downloaded = r.counters.RestoredBytes.Load()
	for _, f := range r.snapshots.files {
		if !f.isTable() {
			downloaded -= f.Size
		}
	}
	return downloaded, nil
}

func TestARestartReusesOnlyIntactFilesOfTheSnapshot(t *testing.T) {
	dir := t.TempDir()
	r := newRig(t, dir, protocol.Options{})
	requireRestart := func(downloads bool) {
		t.Helper()
		downloaded, err := r.restart(dir)
		require.NoError(t, err)
		require.Equal(t, downloads, downloaded > 0)
		require.Equal(t, `[1,1,null] [2,2,null]`, r.current())
		require.Len(t, tableFiles(t, dir), len(r.tableObjects()))
	}
	r.upsert("k n", `[1,1]`)
	require.NoError(t, r.Trim(t.Context(), 1))
	r.upsert("k n", `[2,2]`)
	requireRestart(false)

	for _, damage := range []func([]byte) []byte{ // as after a power cut
		func([]byte) []byte { return nil },
		func(b []byte) []byte { return make([]byte, len(b)) },
	} {
		name := tableFiles(t, dir)[0]
		data, err := os.ReadFile(name)
		require.NoError(t, err)
		require.NoError(t, os.Remove(name))
		require.NoError(t, os.WriteFile(name, damage(data), 0o600))
		requireRestart(true)
		requireRestart(false)
	}

	require.NoError(t, r.options.Objects.Delete(t.Context(), r.tableObjects()...))
	_, err := r.restart(dir)
	require.ErrorIs(t, err, logtablet.ErrDataLoss, "a local copy must not hide the loss from later snapshots")
}

func TestFilesOfAnotherHistoryAreReplaced(t *testing.T) {
	dir := t.TempDir()
	former, r := newRig(t, dir, protocol.Options{}), newRig(t, t.TempDir(), protocol.Options{})
	former.upsert("k n", `[1,1]`)
	r.upsert("k n", `[1,2]`)
	require.NoError(t, former.Trim(t.Context(), 1))
	require.NoError(t, r.Trim(t.Context(), 1))
	require.NoError(t, former.Close())
	former.Tablet = nil
	stale := tableFiles(t, dir)
	require.Len(t, stale, 1)

	_, err := r.restart(dir)
	require.NoError(t, err)
	require.Equal(t, `[1,2,null]`, r.current())
	require.NoFileExists(t, stale[0])
}

func TestLocalCopiesAreFreedWithTheirSnapshotOrTablet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		r := newRig(t, dir, protocol.Options{})
		for range 3 {
			r.upsert("k", `[1]`)
			require.NoError(t, r.Snapshot(t.Context()))
		}
		r.trimAndPurge()
		_, err := r.restart(dir)
		require.NoError(t, err)
		<-time.After(2 * KeepTime)
		require.Len(t, tableFiles(t, dir), 1)

		require.NoError(t, r.Close())
		r.Tablet = nil
		<-time.After(KeepTime - time.Second)
		require.Len(t, tableFiles(t, dir), 1)
		<-time.After(2 * time.Second)
		require.Empty(t, tableFiles(t, dir))
	})
}

func TestSnapshotsAreDueByTheReplayOfOneTabletOrOfAll(t *testing.T) {
	r := newRig(t, "", protocol.Options{})
	r.upsert("k", `[1]`)
	require.Greater(t, r.ReplayBytes(), int64(batchReplayBytes), "small batches are slow to replay")
	require.NoError(t, r.Snapshot(t.Context()))
	require.Zero(t, r.ReplayBytes())

	due := func(mib ...int64) bool {
		env := &Env{tablets: map[*rowStore]struct{}{}}
		var last *rowStore
		for _, n := range mib {
			last = &rowStore{o: &Options{Env: env}}
			last.unsaved.Store(n << 20)
			env.tablets[last] = struct{}{}
		}
		return last.replayTooLong()
	}
	require.False(t, due(63, 63))
	require.True(t, due(64))
	require.True(t, due(40, 40, 10, 40))
	require.False(t, due(40, 40, 40, 10))
}
