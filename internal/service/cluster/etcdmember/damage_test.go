package etcdmember

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/server/v3/storage/datadir"
)

func (v *voter) requireSetAside() {
	v.t.Helper()
	kept, err := filepath.Glob(filepath.Join(v.o.Dir, "member.old-*", "wal"))
	require.NoError(v.t, err)
	require.Len(v.t, kept, 1)
}

func TestAMemberStartsRaftOnlyWithAMajorityThatIsNotOutdated(t *testing.T) {
	own := restartAnswer{Member: 1, Index: 50, Known: progress{1: 40, 2: 40}}
	restarting := func(index uint64, known progress) peer {
		return peer{restart: &restartAnswer{Member: 2, Index: index, Known: known}}
	}
	silent, running := peer{err: context.DeadlineExceeded}, peer{cluster: 7}
	for name, c := range map[string]struct {
		served                  progress
		peers                   []peer
		waited, ready, outdated bool
	}{
		"alone":                            {peers: []peer{silent, {empty: &emptyAnswer{}}}, waited: true},
		"with another that restarts":       {peers: []peer{restarting(40, progress{1: 50}), silent}, ready: true},
		"that knows better":                {peers: []peer{restarting(40, progress{1: 51}), silent}, outdated: true},
		"that is an old copy":              {peers: []peer{restarting(39, nil), silent}, waited: true},
		"with one that waits for a quorum": {peers: []peer{running, silent}, ready: true},
		"with two that hold an election":   {peers: []peer{running, running}},
		"for too long":                     {peers: []peer{running, running}, waited: true, ready: true},
		"with a cluster without records":   {served: progress{}, ready: true},
		"with a cluster that knows better": {served: progress{1: 51}, outdated: true},
	} {
		ready, err := judgeRestart(own, c.served, c.peers, 2, c.waited)
		require.Equal(t, c.ready, ready, name)
		require.Equal(t, c.outdated, err != nil, name)
	}
}

func TestAnOldCopyGivesNoMajorityToAVoterThatLags(t *testing.T) {
	v := newVoters(t, 3)
	start(v...)
	stop(v[2])
	old := filepath.Join(t.TempDir(), "copy")
	require.NoError(t, os.CopyFS(old, os.DirFS(v[2].o.Dir)))
	copied := directory{path: old}
	require.NoError(t, copied.load(3))
	stored, err := readSurvivor(old, copied.identity.Member)
	require.NoError(t, err)
	start(v[2])
	require.Eventually(t, func() bool {
		return (&directory{path: v[0].o.Dir}).loadProgress()[copied.identity.Member] > stored.AppliedIndex
	}, timeout, 10*time.Millisecond)
	stop(v[0])
	v[1].put("not on the first")
	stop(v[1], v[2])
	wipe(v[2])
	require.NoError(t, os.Rename(old, v[2].o.Dir))

	v[0].launch()
	v[2].launch()
	v[2].requireWaits("no quorum to admit it")
	v[2].requireSetAside()
	start(v[1])
	v[0].awaitReady()
	v[2].awaitReady()
	requireWhole(v, "not on the first")
}

func TestACorruptVoterCopiesTheDataOfTheOthers(t *testing.T) {
	v := newVoters(t, 3)
	start(v...)
	v[2].put("needle")
	stop(v[2])
	file := datadir.ToBackendFileName(v[2].o.Dir)
	data, err := os.ReadFile(file)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(file, bytes.ReplaceAll(data, []byte("needle"), []byte("needlf")), 0o600))
	start(v[2])
	for try := 0; try < 10 && v[2].get() != "needle"; try++ { // a check is skipped if a voter takes too long to answer
		stop(v[2])
		start(v[2])
	}
	require.Contains(t, v[2].log.String(), errCorrupt.Error())
	v[2].requireSetAside()
	requireWhole(v, "needle")
}
