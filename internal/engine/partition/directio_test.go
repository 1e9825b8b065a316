package partition

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/kafka/logtest"
	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/vfs"
)

// slowDirectFS opens files for direct I/O whose writes take a second.
type slowDirectFS struct{ vfs.FS }

type slowDirectFile struct{ vfs.File }

func (f slowDirectFS) OpenDirect(name string) (vfs.File, error) {
	file, err := f.Open(name, vfs.ReadWrite)
	return slowDirectFile{file}, err
}

func (f slowDirectFile) WriteAt(p []byte, position int64) (int, error) {
	time.Sleep(time.Second) // of the test's own clock
	return f.File.WriteAt(p, position)
}

func TestADirectWriteOverlapsTheNextAppendButNotItsAnswer(t *testing.T) {
	for _, mode := range []string{"group", "os"} {
		synctest.Test(t, func(t *testing.T) {
			d := newDisk(t)
			d.settings = flushOf(mode)
			d.settings["tidemark.direct.io"] = "true"
			require.NoError(t, d.env.Close())
			d.env = kafkalog.NewEnv(kafkalog.EnvOptions{FS: slowDirectFS{d.faults}, Volume: "data"})
			l := d.open(0)
			for i := range 12 { // which fill the tail cache twice
				value := strings.Repeat(fmt.Sprintf("%04d", i), directMinBytes/3)
				began := time.Now()
				a, err := l.Append(t.Context(), one(value), AppendOptions{Acks: -1})
				require.NoError(t, err)
				require.Equal(t, mode == "os", time.Now().After(began), "only an append without a sync waits for its write")
				require.NoError(t, a.Wait(t.Context()))
				stored := logtest.StoredFile(t, d.mem, kafkalog.RecordFile(l.Dir(), 0))
				require.True(t, strings.Contains(string(stored), value), "the file has what was answered")
			}
			require.NoError(t, d.stop())
		})
	}
}
