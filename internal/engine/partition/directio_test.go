package partition

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/kafka/logtest"
	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/vfs"
)

// heldDirectFS opens files for direct I/O whose writes wait until released is closed.
type heldDirectFS struct {
	vfs.FS
	released chan struct{}
}

type heldDirectFile struct {
	vfs.File
	released chan struct{}
}

func (f heldDirectFS) OpenDirect(name string) (vfs.File, error) {
	file, err := f.Open(name, vfs.ReadWrite)
	return heldDirectFile{file, f.released}, err
}

func (f heldDirectFile) WriteAt(p []byte, position int64) (int, error) {
	<-f.released
	return f.File.WriteAt(p, position)
}

func TestADirectWriteOverlapsTheNextAppendButNotItsAnswer(t *testing.T) {
	for mode, overlapping := range map[string]int{"group": 2, "os": 0} {
		synctest.Test(t, func(t *testing.T) {
			d := newDisk(t)
			d.settings = flushOf(mode)
			d.settings["tidemark.direct.io"] = "true"
			require.NoError(t, d.env.Close())
			released := make(chan struct{})
			d.env = kafkalog.NewEnv(kafkalog.EnvOptions{FS: heldDirectFS{d.faults, released}, Volume: "data"})
			l := d.open(0)
			values := []string{strings.Repeat("a", directMinBytes), strings.Repeat("b", directMinBytes)}
			appends := make(chan *Append, len(values))
			go func() {
				defer close(appends)
				for _, value := range values {
					a, err := l.Append(t.Context(), one(value), AppendOptions{Acks: -1})
					if assert.NoError(t, err) {
						appends <- a
					}
				}
			}()
			synctest.Wait()
			assert.Len(t, appends, overlapping)
			assert.Zero(t, l.Offsets().HighWatermark)

			close(released)
			for _, value := range values {
				require.NoError(t, (<-appends).Wait(t.Context()))
				stored := logtest.StoredFile(t, d.mem, kafkalog.RecordFile(l.Dir(), 0))
				require.True(t, strings.Contains(string(stored), value), "the file has what was answered")
			}
			require.NoError(t, d.stop())
		})
	}
}
