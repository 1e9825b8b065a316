package partition

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/kafkalog"
)

func TestTruncatedRecordsStayGoneAfterAPowerCut(t *testing.T) {
	for seed := range uint64(12) {
		d := journaledDisk(t, 64<<10)
		logs := d.openAll(2)
		acknowledged{}.produce(t, logs, 5+int(seed)*7, "old")
		logs[0].appending.Lock()
		require.NoError(t, logs[0].disk.cutLocked(func(files *kafkalog.Log) error { return files.TruncateTo(3) }))
		logs[0].appending.Unlock()
		acknowledged{}.produce(t, logs, int(seed%3), "new and longer")
		cut, whole := values(t, logs[0], ReadUncommitted), values(t, logs[1], ReadUncommitted)
		require.Len(t, cut, 3+int(seed%3))
		d.cutPower(seed)
		logs = d.openAll(2)
		require.Equal(t, cut, values(t, logs[0], ReadUncommitted))
		require.Equal(t, whole, values(t, logs[1], ReadUncommitted))

		later := acknowledged{} // the barrier does not apply to the next journal
		later.produce(t, logs, 3, "later")
		d.cutPower(seed)
		later.kept(t, d.openAll(2))
		require.NoError(t, d.stop())
	}
}

func TestARecreatedReplicaGetsNoRecordsOfTheRemovedOne(t *testing.T) {
	d := journaledDisk(t, 64<<10)
	logs := d.openAll(1)
	acknowledged{}.produce(t, logs, 5, "old")
	require.NoError(t, logs[0].Remove(func() (string, error) { return "data/gone", d.mem.Rename("data/orders-0", "data/gone") }))
	d.openAll(1)
	d.cutPower(1)
	require.Equal(t, []string{"0:first"}, values(t, d.open(0), ReadUncommitted))
	require.NoError(t, d.stop())
}

func TestALogThatWasTruncatedOrResetIsStillCompactedAndSynced(t *testing.T) {
	for name, cut := range map[string]func(*kafkalog.Log) error{
		"truncated": func(files *kafkalog.Log) error { return files.TruncateTo(1) },
		"reset":     func(files *kafkalog.Log) error { return files.ResetTo(100) },
	} {
		t.Run(name, func(t *testing.T) {
			d := journaledDisk(t, 1<<20)
			l := d.open(0)
			l.SetConfig(newSettingsOf(t, map[string]string{"cleanup.policy": "compact"}))
			require.NoError(t, appendStamped(t, l, time.Now(), "cut"))
			l.appending.Lock()
			require.NoError(t, l.disk.cutLocked(cut))
			l.appending.Unlock()
			require.NoError(t, appendStamped(t, l, time.Now(), "old"))
			require.NoError(t, appendStamped(t, l, time.Now(), "new"))
			_, err := l.disk.files().Roll()
			require.NoError(t, err)

			done, err := l.Compact(t.Context(), kafkalog.CompactionOptions{})
			require.NoError(t, err)
			require.Less(t, done.BytesAfter, done.BytesBefore)
			require.NoError(t, l.disk.syncer.kick().wait(t.Context()), "flush.ms asks for a sync in this way")
			require.NoError(t, d.stop())
		})
	}
}
