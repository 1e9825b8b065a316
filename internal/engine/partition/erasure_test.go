package partition

import (
	"bytes"
	"context"
	"fmt"
	"path"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/faultfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

// filesWith returns the files below a directory that have a text.
func (d *disk) filesWith(dir, text string) (names []string) {
	entries, err := d.mem.List(dir)
	require.NoError(d.t, err)
	for _, e := range entries {
		name := path.Join(dir, e.Name())
		if e.IsDir() {
			names = append(names, d.filesWith(name, text)...)
			continue
		}
		data, err := vfs.ReadFile(d.mem, name)
		require.NoError(d.t, err)
		if bytes.Contains(data, []byte(text)) {
			names = append(names, name)
		}
	}
	return names
}

// trimmedLog has deleted records in its active segment and in the journal, and so many records after them.
func trimmedLog(t *testing.T, d *disk, kept int) (l *Log, want []string) {
	d.settings = map[string]string{"retention.ms": "-1"}
	l = d.open(0)
	for range 3 {
		put(t, l, "secret")
	}
	for i := range kept {
		put(t, l, "kept")
		want = append(want, fmt.Sprintf("%d:kept", 3+i))
	}
	_, err := l.DeleteRecords(3)
	require.NoError(t, err)
	require.Len(t, d.filesWith("data", "secret"), 2)
	return l, want
}

func TestDeletedRecordsLeaveTheSegmentAndTheJournalWithinAnHour(t *testing.T) {
	for _, kept := range []int{0, 2} {
		synctest.Test(t, func(t *testing.T) {
			d := journaledDisk(t, 1<<20)
			l, want := trimmedLog(t, d, kept)
			<-time.After(time.Hour)
			require.Empty(t, d.filesWith("data", "secret"))
			require.False(t, d.flusher.Stats().JournalGivenUp)
			for range 2 { // the second goes into the journal
				put(t, l, "later")
				want = append(want, fmt.Sprintf("%d:later", 3+len(want)))
			}
			d.cutPower(1)
			require.Equal(t, want, values(t, d.open(0), ReadUncommitted))
			require.NoError(t, d.stop())
		})
	}
}

func TestAFailedErasureIsRepeatedAtTheNextCheckWhateverTheSizeOfTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDisk(t)
		d.maintainer.Close()
		d.maintainer = NewMaintainer(MaintainerOptions{RetentionInterval: time.Second})
		var attempts atomic.Int64
		d.faults.SetInjector(func(op faultfs.Op) faultfs.Fault {
			if op.Kind != faultfs.OpCreate || !strings.HasSuffix(op.Name, ".log.cleaned") {
				return faultfs.Fault{}
			}
			attempts.Add(1)
			return faultfs.Fault{Err: syscall.EACCES}
		})
		l := d.open(0)
		for range 16 { // which delay an erasure by 9 s
			put(t, l, strings.Repeat("x", 512<<10))
		}
		_, err := l.DeleteRecords(15)
		require.NoError(t, err)
		<-time.After(time.Minute + time.Second/2) // between two checks
		before := attempts.Load()
		<-time.After(10 * time.Second)
		require.EqualValues(t, 10, attempts.Load()-before)
		require.NoError(t, d.stop())
	})
}

func TestAnErasureKeepsAnAbortedTransactionAborted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDisk(t)
		l := d.open(0)
		transact(t, l, 7, 0, "secret", nil)
		transact(t, l, 7, 1, "aborted", marker(7, false))
		settle(t, l)
		_, err := l.DeleteRecords(1)
		require.NoError(t, err)
		<-time.After(time.Hour)
		require.Empty(t, d.filesWith("data", "secret"))
		d.restart()
		read, err := d.open(0).Read(context.Background(), 1, ReadCommitted, 1<<20, true)
		require.NoError(t, err)
		read.Records.Release()
		require.Len(t, read.Aborted, 1)
		require.NoError(t, d.stop())
	})
}

func TestAPowerCutDuringAnErasureLosesNoRecord(t *testing.T) {
	for step, wasCut := int64(0), true; wasCut; step++ {
		synctest.Test(t, func(t *testing.T) {
			d := journaledDisk(t, 1<<20)
			_, want := trimmedLog(t, d, 2)
			var writes atomic.Int64
			d.faults.SetInjector(faultfs.When(faultfs.Writes, func(faultfs.Op) faultfs.Fault {
				if writes.Add(1) > step {
					return faultfs.Fault{Err: memfs.ErrKilled}
				}
				return faultfs.Fault{}
			}))
			<-time.After(time.Hour)
			wasCut = writes.Load() > step
			d.cutPower(uint64(step))
			require.Equal(t, want, values(t, d.open(0), ReadUncommitted), "step %d", step)
			<-time.After(time.Hour)
			require.Empty(t, d.filesWith("data", "secret"), "step %d", step)
			require.NoError(t, d.stop())
		})
	}
}

func TestAnIdleCompactedLogIsDueAfterItsMaximumLag(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDisk(t)
		d.settings = map[string]string{"cleanup.policy": "compact", "max.compaction.lag.ms": "60000"}
		l := d.open(0)
		put(t, l, "secret")
		put(t, l, "later")
		for _, isDue := range []bool{false, true} {
			cleanable, err := l.Cleanable()
			require.NoError(t, err)
			require.Equal(t, isDue, cleanable.Due)
			<-time.After(2 * time.Minute)
		}
		_, err := l.Compact(t.Context(), kafkalog.CompactionOptions{})
		require.NoError(t, err)
		<-time.After(time.Hour)
		require.Empty(t, d.filesWith("data", "secret"))
		require.NoError(t, d.stop())
	})
}
