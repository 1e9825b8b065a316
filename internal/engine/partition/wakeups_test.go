package partition

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/partition/isr"
)

func appendWith(t *testing.T, w *Wakeups, l *Log, value string) *Append {
	t.Helper()
	records := one(value)
	a, err := l.Append(t.Context(), records, AppendOptions{Acks: -1, Wakeups: w})
	require.NoError(t, err)
	clear(records) // the connection reuses its buffer
	return a
}

func TestTheAppendsOfARequestTo300LogsWaitForItsEndAndSurviveAPowerCut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := journaledDisk(t, 1<<20)
		logs, acked := d.openAll(300), acknowledged{}
		for request := range 3 {
			var w Wakeups
			var appends []*Append
			for _, l := range logs {
				appends = append(appends, appendWith(t, &w, l, fmt.Sprint(l, "-", request)))
			}
			synctest.Wait()
			for _, l := range logs {
				require.EqualValues(t, 1+request, l.Offsets().HighWatermark, "no sync has begun")
			}
			w.Send()
			for i, a := range appends {
				require.NoError(t, a.Wait(t.Context()))
				acked[int32(i)] = append(acked[int32(i)], fmt.Sprint(a.BaseOffset, ":", logs[i], "-", request))
			}
			synctest.Wait()
		}
		d.cutPower(1)
		acked.kept(t, d.openAll(300))
		require.NoError(t, d.stop())
	})
}

func TestNobodyWaitsForWakeupsThatAreNotSent(t *testing.T) {
	for name, other := range map[string]func(*testing.T, *Wakeups, *Log){
		"another request": func(t *testing.T, _ *Wakeups, l *Log) { put(t, l, "b") },
		"a sync":          func(t *testing.T, _ *Wakeups, l *Log) { require.NoError(t, l.disk.syncer.kick().wait(t.Context())) },
		"a close":         func(t *testing.T, _ *Wakeups, l *Log) { l.beginShut(ErrClosed); l.endShut(l.backend.Close()) },
		"a large append":  func(t *testing.T, w *Wakeups, l *Log) { appendWith(t, w, l, string(make([]byte, delayedBytes))) },
		"an append that needs the room": func(t *testing.T, w *Wakeups, l *Log) {
			l.SetConfig(newSettingsOf(t, map[string]string{"tidemark.flush": "every"}))
			appendWith(t, w, l, "b")
			appendWith(t, w, l, "c")
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := newDisk(t)
				l := d.open(0)
				d.logs = nil // it may be closed
				var w Wakeups
				delayed := appendWith(t, &w, l, "a")
				other(t, &w, l)
				require.NoError(t, delayed.Wait(t.Context()))
				w.Send()
				require.NoError(t, l.Close())
				require.NoError(t, d.stop())
			})
		})
	}
}

// openLeader opens node 1's replica of a partition that node 2 follows.
func (d *disk) openLeader() *Log {
	l, err := Open(Options{
		Env: d.env, Flusher: d.flusher, Maintainer: d.maintainer, Dir: "data/orders-0", Topic: "orders",
		Config: newSettingsOf(d.t, d.settings), RecoveryPoint: -1, HighWatermark: -1, LogStart: -1,
		Replica: &ReplicaOptions{Node: 1, CaughtUp: func() {}, Truncated: func() error { return nil }},
	})
	require.NoError(d.t, err)
	d.logs = append(d.logs, l)
	elect(d.t, l, 1, 0)
	return l
}

func elect(t *testing.T, l *Log, leader, epoch int32) {
	both := []int32{1, 2}
	require.NoError(t, l.Replica().SetRole(Role{Leader: leader, LeaderEpoch: epoch, Version: uint32(epoch + 1), Replicas: both, InSync: both}))
}

func TestAConsumersCallbackFiresOnceAndOnlyForCommittedRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDisk(t)
		l := d.openLeader()
		followers, consumers := 0, 0
		l.Watch(NewCallback(func() { followers++ }, true))
		l.Watch(NewCallback(func() { consumers++ }, false))
		appendWith(t, nil, l, "a")
		synctest.Wait()
		require.Equal(t, []int{1, 0}, []int{followers, consumers})
		require.NoError(t, l.Replica().Fetched(0, isr.Fetch{Node: 2, Offset: 1}))
		require.Equal(t, []int{1, 1}, []int{followers, consumers})
		require.NoError(t, d.stop())
	})
}
