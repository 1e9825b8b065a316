package kafkalog

import (
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/vfs/faultfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

type counter struct{ last uint64 }

func (c *counter) NextStamp() uint64    { c.last++; return c.last }
func (c *counter) Observe(stamp uint64) { c.last = max(c.last, stamp) }

// stampsOf returns the stamp of each offset, 0 for none.
func stampsOf(t *testing.T, l *Log) (all []uint64) {
	for offset := range l.LogEnd() {
		stamp, _, err := l.StampForOffset(offset)
		require.NoError(t, err)
		all = append(all, stamp)
	}
	return all
}

func TestCommitStampsFollowTheirRecords(t *testing.T) {
	disk := memfs.New()
	l := newBenchOn(t, disk).open(Options{})
	_, err := l.AppendWithCommitStamp(marker(1, 0, true), AppendOptions{}, 50)
	require.ErrorIs(t, err, ErrInvalidArgument)
	require.NoError(t, l.SetStampSource(&counter{}))
	putInTxn(t, l, 1, "a=1")
	put(t, l, "b=1", "c=1")
	mustRoll(t, l)
	putInTxn(t, l, 2, "d=1")
	putInTxn(t, l, 1, "e=1")
	_, err = l.AppendWithCommitStamp(marker(2, 0, false), AppendOptions{}, 99)
	require.ErrorIs(t, err, ErrInvalidArgument)
	endTxn(t, l, 2, false)
	_, err = l.AppendAtWithCommitStamp(marker(1, 0, true), 6, 50)
	require.NoError(t, err)
	put(t, l, "f=1")

	l = newBenchOn(t, disk.CrashClean()).open(Options{Config: compacted()})
	require.NoError(t, l.SetStampSource(&counter{}))
	require.Equal(t, &counter{51}, l.StampSource())
	require.Equal(t, []uint64{50, 1, 1, 0, 50, 0, 0, 51}, stampsOf(t, l))
	require.NoError(t, l.TruncateTo(6))
	require.Equal(t, []uint64{0, 1, 1, 0, 0, 0}, stampsOf(t, l), "the transaction is open again")
	endTxn(t, l, 1, true)
	rollAndCompact(t, l)
	require.Equal(t, []uint64{52, 1, 1, 0, 52, 0, 0}, stampsOf(t, l))
	_, err = l.TrimTo(7)
	require.NoError(t, err)
	require.Zero(t, l.mu.stamps.store.Max())
}

func TestAFailedStampRollsItsMarkerBack(t *testing.T) {
	disk := faultfs.New(memfs.New(), nil)
	l := newBenchOn(t, disk).open(Options{})
	require.NoError(t, l.SetStampSource(&counter{}))
	putInTxn(t, l, 1, "a=1")
	disk.SetInjector(faultfs.FailMatching(faultfs.OpWriteAt, "*.stampindex.tmp", syscall.ENOSPC))
	_, err := l.AppendWithCommitStamp(marker(1, 0, true), AppendOptions{}, 50)
	require.ErrorIs(t, err, syscall.ENOSPC)
	require.Equal(t, []uint64{0}, stampsOf(t, l))
	disk.SetInjector(nil)
	endTxn(t, l, 1, true)
	require.Equal(t, []uint64{1, 0}, stampsOf(t, l))
}

func TestARetryAfterAPowerCutAtAnyWriteLeavesItsStamp(t *testing.T) {
	disk := memfs.New()
	faulty := faultfs.New(disk, nil)
	l := newBenchOn(t, faulty).open(Options{})
	require.NoError(t, l.SetStampSource(&counter{}))
	putInTxn(t, l, 1, "a=1")
	require.NoError(t, l.Sync())
	write := func(l *Log) {
		if l.LogEnd() <= 2 {
			mustAppend(t, l, data{producer: 2})
		}
		_, err := l.AppendWithCommitStamp(marker(1, 0, true), AppendOptions{LeaderEpoch: -1}, 50)
		require.NoError(t, err)
	}
	var images []*memfs.FS
	faulty.SetInjector(faultfs.When(faultfs.Writes, func(faultfs.Op) faultfs.Fault {
		images = append(images, disk.Crash(memfs.CrashOptions{Seed: uint64(len(images)), KeepUnsynced: 0.5}), disk.CrashClean())
		return faultfs.Fault{}
	}))
	write(l)
	faulty.SetInjector(nil)
	for i, image := range images {
		unstamped := newBenchOn(t, image.CrashClean()).open(Options{})
		offset := mustAppend(t, unstamped, data{})
		require.NoError(t, unstamped.SetStampSource(&counter{}))
		require.Zero(t, stampsOf(t, unstamped)[offset], "image %d: the stamp of a lost batch", i)

		l := newBenchOn(t, image).open(Options{})
		require.NoError(t, l.SetStampSource(&counter{}))
		write(l)
		require.Equal(t, []uint64{50, 1}, stampsOf(t, l)[:2], "image %d", i)
	}
}

func TestATransactionIsDurableBeforeItsStamp(t *testing.T) {
	disk := memfs.New()
	faulty := faultfs.New(disk, nil)
	l := newBenchOn(t, faulty).open(Options{})
	require.NoError(t, l.SetStampSource(&counter{}))
	putInTxn(t, l, 1, "a=1")
	faulty.SetInjector(faultfs.FailMatching(faultfs.OpWriteAt, "*.stampindex.tmp", syscall.ENOSPC))
	_, err := l.AppendWithCommitStamp(marker(1, 0, true), AppendOptions{}, 50)
	require.ErrorIs(t, err, syscall.ENOSPC)
	require.True(t, newBenchOn(t, disk.CrashClean()).open(Options{}).HasOngoingTransaction(1, 0))
}
