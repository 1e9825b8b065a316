package kafkalog

import (
	"io/fs"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/kafka/logfile"
)

func TestDiffersFromLeaderLogStartTellsWhetherFollowingChangesTheStart(t *testing.T) {
	for _, remote := range []bool{false, true} {
		c := DefaultConfig()
		c.RemoteStorage = remote
		l := newBench(t).open(Options{Config: c})
		fill(t, l, 3)
		for _, leader := range []int64{-1, 0, 0, 4, 2, 100, 100, 6, -1} {
			differs := l.DiffersFromLeaderLogStart(leader)
			before, wasEstablished := l.EstablishedLogStart()
			_, err := l.FollowLeaderLogStart(leader)
			require.Equal(t, leader < 0, err != nil)
			after, established := l.EstablishedLogStart()
			require.Equal(t, before != after || wasEstablished != established, differs, "leader at %d, remote %t", leader, remote)
		}
	}
}

func TestAProducerSnapshotExistsWhenTakenRightAfterARoll(t *testing.T) {
	b := newBench(t)
	l := b.open(Options{})
	for sequence := range int32(20) { // the flush of a roll runs in the background, and may be quick
		mustAppend(t, l, data{producer: 7, sequence: sequence})
		_, err := l.Roll()
		require.NoError(t, err)
		require.NoError(t, l.TakeProducerSnapshot())
		_, err = b.fs.Stat(logfile.Path(testDir, l.LogEnd(), logfile.SnapshotSuffix))
		require.NoError(t, err)
	}
}

func TestNoProducerSnapshotIsTakenAtTheLogStart(t *testing.T) {
	b := newBench(t)
	l := b.open(Options{})
	mustAppend(t, l, data{producer: 7})
	require.NoError(t, l.TakeProducerSnapshot())
	mustAppend(t, l, data{producer: 7, sequence: 1})
	require.NoError(t, l.SetLogStart(2))
	require.NoError(t, l.TakeProducerSnapshot())
	_, err := b.fs.Stat(logfile.Path(testDir, 2, logfile.SnapshotSuffix))
	require.ErrorIs(t, err, fs.ErrNotExist)
}

func TestAnExpiredProducerOfASmallLogStaysRemovedAfterAClose(t *testing.T) {
	b := newBench(t)
	l := b.open(Options{})
	mustAppend(t, l, data{producer: 7})
	l.RemoveExpiredProducers(b.advance(time.Minute), time.Minute)
	require.Empty(t, l.ActiveProducers())
	require.Empty(t, b.reopen(l, Options{}).ActiveProducers())
}

func TestAnAssignedEpochThatNoRecordCarriesSurvivesACloseOfASmallLog(t *testing.T) {
	for _, batchesBefore := range []int{0, 2} {
		b := newBench(t)
		l := b.open(Options{})
		fill(t, l, batchesBefore)
		require.NoError(t, l.AssignEpoch(3, 0))
		fill(t, l, 1)
		require.NoError(t, l.Close())
		require.Equal(t, []EpochEntry{{Epoch: 3, Start: 0}}, b.open(Options{}).Epochs())
	}
}

func TestATimeFromBeforeARemovalMakesNoFileDue(t *testing.T) {
	b := newBench(t)
	l := b.open(Options{Config: smallSegments()})
	fill(t, l, 9)
	before := b.now()
	b.advance(time.Millisecond)
	_, err := l.TrimTo(6)
	require.NoError(t, err)

	delay, waits := l.MaintenanceDelay(before)
	require.True(t, waits)
	require.Equal(t, 1001*time.Millisecond, delay)
	due := l.TakeDueDeletions(before)
	require.Zero(t, due.Len())
	due = l.TakeDueDeletions(before.Add(delay))
	require.NotZero(t, due.Len())
	require.NoError(t, due.Delete())
}
