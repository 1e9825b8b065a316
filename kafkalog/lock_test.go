package kafkalog

import (
	"path"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/faultfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

func envWith(t *testing.T, o EnvOptions) *Env {
	env := NewEnv(o)
	t.Cleanup(func() { require.NoError(t, env.Close()) })
	return env
}

func TestASecondOpenFailsUntilTheFirstLogIsClosed(t *testing.T) {
	for _, shared := range [][2]bool{{false, false}, {false, true}, {true, false}, {true, true}} {
		data := t.TempDir()
		dir := path.Join(data, "orders-0")
		dataDir := map[bool]string{true: data}
		first, second := envWith(t, EnvOptions{DataDir: dataDir[shared[0]]}), envWith(t, EnvOptions{DataDir: dataDir[shared[1]]})
		_, err := Open(first, dir, Options{})
		require.NoError(t, err)
		for _, env := range []*Env{first, second} {
			_, err = Open(env, dir+"/", Options{})
			require.ErrorIs(t, err, ErrLocked, shared)
			require.ErrorContains(t, err, "the log is open already")
		}
		_, err = PlanRepair(vfs.OS(), dir, RepairOptions{})
		require.ErrorIs(t, err, ErrLocked, shared)
		require.NoError(t, first.Close())
		_, err = Open(second, dir, Options{})
		require.NoError(t, err, shared)
	}
}

func TestAProgramThatTakesItsOwnLocksOpensItsLog(t *testing.T) {
	b := newBench(t)
	require.NoError(t, vfs.EnsureDir(b.fs, testDir))
	for _, dir := range []string{testDir, path.Dir(testDir)} {
		lock, err := b.fs.Lock(path.Join(dir, ".lock"))
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, lock.Close()) })
	}
	require.Zero(t, mustAppend(t, b.open(Options{}), data{}))
}

func TestTheLogsOfADataDirectoryShareOneLock(t *testing.T) {
	disk := faultfs.New(memfs.New(), nil)
	env := envWith(t, EnvOptions{FS: disk, DataDir: "data/"})
	for i := range 5 {
		_, err := Open(env, manyDir(i), Options{})
		require.NoError(t, err)
	}
	require.Equal(t, 1, disk.Count(faultfs.OpLock))
}

func TestClosingAFencedLogLeavesTheLockOfItsSuccessor(t *testing.T) {
	b := newBench(t)
	fenced := b.open(Options{})
	fenced.Fence()
	b.open(Options{})
	require.NoError(t, fenced.Close())
	_, err := Open(b.env, testDir, Options{})
	require.ErrorIs(t, err, ErrLocked)
}
