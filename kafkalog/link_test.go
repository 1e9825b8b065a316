package kafkalog

import (
	"path"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/kafka/logfile"
	"github.com/tidemark-io/tidemark/vfs/faultfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

func TestLinksThatAreMadeDuringACompactionHaveEveryKey(t *testing.T) {
	const linksDir = "/links/topic-0"
	disk := faultfs.New(memfs.New(), nil)
	require.NoError(t, disk.MkdirAll(linksDir))
	b := newBenchOn(t, disk)
	l := b.open(Options{Config: compacted()})
	put(t, l, "a=1", "b=1")
	put(t, l, "a=2")

	var linking sync.WaitGroup
	var linkErr error
	link := sync.OnceFunc(func() {
		linking.Go(func() { linkErr = l.LinkSegments(linksDir) })
		<-time.After(20 * time.Millisecond) // for a call that would not wait
	})
	disk.SetInjector(func(op faultfs.Op) faultfs.Fault {
		if op.Kind == faultfs.OpRename && strings.HasSuffix(op.Name, logfile.SwapSuffix) && path.Ext(op.NewName) == ".log" {
			link() // neither the old segment nor the new one has its name now
		}
		return faultfs.Fault{}
	})
	require.True(t, rollAndCompact(t, l).Installed)
	linking.Wait()
	require.NoError(t, linkErr)

	linked, err := Open(b.env, linksDir, Options{Config: compacted(), RecoveryPoint: l.LogEnd()})
	require.NoError(t, err)
	require.Equal(t, []string{"1:b=1", "2:a=2"}, committed(t, linked))
}
