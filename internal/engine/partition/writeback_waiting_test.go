package partition

import (
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/faultfs"
)

// writeBackFS lets the files of a file system accept write-back, as those of Linux do.
type writeBackFS struct{ vfs.FS }

func (w writeBackFS) Open(name string, mode vfs.Mode) (vfs.File, error) {
	file, err := w.FS.Open(name, mode)
	if err != nil {
		return nil, err
	}
	return writeBackFile{file}, nil
}

type writeBackFile struct{ vfs.File }

func (writeBackFile) WriteBack(_, _ int64) error { return nil }

// appendBehindASync holds a sync until the write-back of later appends has begun, which ends with writeBackErr.
func appendBehindASync(t *testing.T, writeBackErr error) []*Append {
	d := newDisk(t)
	require.NoError(t, d.env.Close())
	d.faults = faultfs.New(writeBackFS{d.mem}, nil)
	d.env = kafkalog.NewEnv(kafkalog.EnvOptions{FS: d.faults})
	t.Cleanup(func() { _ = d.stop() }) // fails after a failed sync
	l := d.openAll(1)[0]
	syncing, writingBack := make(chan struct{}), make(chan struct{})
	holdSync := sync.OnceFunc(func() {
		close(syncing)
		<-writingBack
	})
	d.faults.SetInjector(faultfs.First(
		faultfs.When(faultfs.Matching(faultfs.OpSync, "*.log"), faultfs.Always(faultfs.Fault{Hook: holdSync})),
		faultfs.When(faultfs.Matching(faultfs.OpWriteBack, "*.log"), faultfs.Always(faultfs.Fault{
			Hook: sync.OnceFunc(func() { close(writingBack) }),
			Err:  writeBackErr,
		})),
	))
	var appends []*Append
	for sequence := range int32(3) {
		a, err := l.Append(t.Context(), large(7, sequence), AppendOptions{Acks: -1})
		require.NoError(t, err)
		appends = append(appends, a)
		<-syncing
	}
	return appends
}

func TestLargeAppendsAreWrittenBackWhileAnEarlierSyncRuns(t *testing.T) {
	for _, a := range appendBehindASync(t, nil) {
		require.NoError(t, a.Wait(t.Context()))
	}
}

func TestAFailedWriteBackFailsTheSyncThatItOverlaps(t *testing.T) {
	for _, a := range appendBehindASync(t, syscall.EIO) {
		require.ErrorIs(t, a.Wait(t.Context()), syscall.EIO)
	}
}
