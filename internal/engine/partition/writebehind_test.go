package partition

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/kafka/logtest"
	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/vfs/faultfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

// kill ends the process, and starts another one on the same machine.
func (d *disk) kill() {
	d.mem.Kill()
	_ = d.stop() // fails: the disk is gone
	d.mem = d.mem.Crash(memfs.CrashOptions{KeepUnsynced: 1})
	d.clean = false
	d.epoch++
	d.boot()
}

func (d *disk) segmentHas(l *Log, value string) bool {
	return strings.Contains(string(logtest.StoredFile(d.t, d.mem, kafkalog.RecordFile(l.Dir(), 0))), value)
}

func TestRecordsThatOnlyTheJournalHasSurviveTheEndOfTheProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := journaledDisk(t, 64<<10)
		a := acknowledged{}
		for life := range 4 {
			logs := d.openAll(3)
			a.kept(t, logs)
			a.produce(t, logs, 1+40*life, fmt.Sprint("life", life)) // later ones use both sides
			if life == 0 {
				require.False(t, d.segmentHas(logs[0], "life0"))
			}
			d.kill()
		}
		a.kept(t, d.openAll(3))
		require.NoError(t, d.stop())
	})
}

func TestALoneLogWithATailInMemoryUsesTheJournal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := journaledDisk(t, 1<<20)
		d.flusher.journal.options.From = 2
		logs := d.openAll(1)
		calls := d.faults.Trace(func(op faultfs.Op) bool { return op.Kind == faultfs.OpSync })
		acknowledged{}.produce(t, logs, 10, "lone")
		inLogs, _ := syncsOf(calls)
		require.Zero(t, inLogs)
		require.NoError(t, d.stop())
	})
}

func TestTheJournalKeepsTheRecordsOfATailThatCannotBeWritten(t *testing.T) {
	for _, fault := range []error{errDevice, syscall.ENOSPC} {
		synctest.Test(t, func(t *testing.T) {
			d := journaledDisk(t, 64<<10)
			logs := d.openAll(3)
			d.faults.SetInjector(faultfs.FailMatching(faultfs.OpWriteVectorAt, "data/orders-1/*.log", fault))
			a := acknowledged{}
			a.produce(t, logs, 300, "a") // both sides are used again
			synctest.Wait()
			require.ErrorIs(t, logs[1].Failed(), fault)
			require.False(t, logs[1].FailedOnFullDisk(), "its files lack records, so it cannot be opened again without a replay")
			require.NotEmpty(t, a[1])
			require.Positive(t, d.flusher.Stats().JournalAside)
			a.kept(t, logs)
			d.kill()
			a.kept(t, d.openAll(3))
			require.NoError(t, d.stop())
		})
	}
}

func TestALogThatAFullDiskEndedHasItsTailWrittenBeforeTheJournalDropsIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := journaledDisk(t, 64<<10)
		logs := d.openAll(2)
		a := acknowledged{}
		a.produce(t, logs, 3, "a")
		synctest.Wait()
		failed := logs[1].disk
		failed.store = endedStore{failed.store}
		require.True(t, logs[1].FailedOnFullDisk())
		a.produce(t, logs[:1], 300, "b") // both sides are used again
		synctest.Wait()
		require.Zero(t, d.flusher.Stats().JournalAside)
		failed.store = failed.store.(endedStore).store
		d.kill()
		a.kept(t, d.openAll(2))
		require.NoError(t, d.stop())
	})
}

// endedStore is a log that a full disk has ended in the middle of a compaction.
type endedStore struct{ store }

func (endedStore) Failed() error { return &kafkalog.IOError{Op: "create", Err: syscall.ENOSPC} }

func (s endedStore) SyncTo() (int64, error) { return 0, s.Failed() }

func TestATopicThatStopsSyncingWritesItsTailFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := journaledDisk(t, 1<<20)
		l := d.openAll(1)[0]
		put(t, l, "queued")
		require.False(t, d.segmentHas(l, "queued"))
		l.SetConfig(newSettingsOf(t, flushOf("os")))
		require.True(t, d.segmentHas(l, "queued"))
		put(t, l, "at once")
		require.True(t, d.segmentHas(l, "at once"))
		require.NoError(t, d.stop())
	})
}
