package kafkalog

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"log"
	"os"
	"path"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/kafka/logfile"
	"github.com/tidemark-io/tidemark/internal/format/kafka/logtest"
	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/faultfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

func TestManifestFormat(t *testing.T) {
	want := manifest{
		hasStart: true, epochs: []EpochEntry{{Epoch: 3, Start: 5}},
		segments: map[int64]syncedSegment{0: {bytes: 300, next: 9, aborts: 2, abortsCRC: 0xa1b2c3d4, largest: 1000, largestNext: 7}, 9: {}},
	}
	golden := "544d53594e434544 00000001 00000001 00000001 00000003 0000000000000005" +
		" 0000000000000000 000000000000012c 0000000000000009 00000002 a1b2c3d4 00000000000003e8 0000000000000007" +
		" 0000000000000009 0000000000000000 0000000000000000 00000000 00000000 0000000000000000 0000000000000000 1902d1c2"
	require.Equal(t, strings.ReplaceAll(golden, " ", ""), hex.EncodeToString(want.encode()))

	fsys := logtest.NewFS(t)
	require.NoError(t, logfile.WriteSynced(fsys, path.Join(logtest.Dir, manifestFile), want.encode()))
	got, err := readManifest(fsys, logtest.Dir, []string{manifestFile})
	require.NoError(t, err)
	require.Equal(t, want, got)
}

// closedLedger returns the files of a log with transactions, and its committed records.
func closedLedger(t *testing.T) (*memfs.FS, map[int64]string) {
	fsys := memfs.New()
	l := newBenchOn(t, fsys).open(Options{Config: ledgerConfig()})
	writeLedger(t, l)
	require.NoError(t, l.Sync())
	want, err := readCommitted(l)
	require.NoError(t, err)
	require.NoError(t, l.Close())
	return fsys, want
}

func TestDeletedIndexesOfAnEarlierReleaseAreAllRebuilt(t *testing.T) {
	for _, clean := range []bool{true, false} {
		fsys, want := closedLedger(t)
		forgetSynced(t, fsys)
		for _, name := range fileNames(t, fsys) {
			if logfile.IsIndexName(name) {
				require.NoError(t, fsys.Remove(path.Join(testDir, name)))
			}
		}
		got, err := readCommitted(newBenchOn(t, fsys).open(Options{Config: ledgerConfig(), Clean: clean}))
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
}

func TestAWrongTransactionIndexThatNoManifestKnowsIsFoundByCheckCompactionAndRepair(t *testing.T) {
	fsys, want := closedLedger(t)
	forgetSynced(t, fsys)
	name := logfile.Path(testDir, 9, logfile.TxnIndexSuffix)
	require.NoError(t, fsys.Remove(name))
	b := newBenchOn(t, fsys)
	l := b.open(Options{Config: ledgerConfig()})
	require.Contains(t, fmt.Sprint(l.Check()), name)
	_, err := l.Compact(context.Background(), CompactionOptions{LastStable: l.LogEnd()})
	require.ErrorContains(t, err, name)
	require.NoError(t, l.Close())

	_, err = planned(t, fsys, RepairOptions{}).Apply()
	require.NoError(t, err)
	got, err := readCommitted(b.open(Options{Config: ledgerConfig()}))
	require.NoError(t, err)
	require.Equal(t, want, got)
}

func TestAnOpenThatFailsLeavesTheTransactionIndexForTheRepair(t *testing.T) {
	fsys, want := closedLedger(t)
	name := logfile.Path(testDir, 17, logfile.TxnIndexSuffix)
	before := logtest.StoredFile(t, fsys, name)
	wipe(t, fsys, placedBatches(t, fsys)[20]) // an abort marker
	b := newBenchOn(t, fsys)
	_, err := Open(b.env, testDir, Options{Config: ledgerConfig()})
	require.ErrorAs(t, err, new(*CorruptionError))
	require.Equal(t, before, logtest.StoredFile(t, fsys, name))

	_, err = planned(t, fsys, RepairOptions{}).Apply()
	require.NoError(t, err)
	got, err := readCommitted(b.open(Options{Config: ledgerConfig()}))
	require.NoError(t, err)
	require.Equal(t, want, got)
}

// withoutOldestSegments returns a closed log whose first two segments have gone with all their files.
func withoutOldestSegments(t *testing.T) (fsys *memfs.FS, bases []int64, end int64) {
	fsys, bases, end = closedLog(t)
	for _, base := range bases[:2] {
		for _, suffix := range segmentFiles {
			require.NoError(t, vfs.RemoveAll(fsys, logfile.Path(testDir, base, suffix)))
		}
	}
	return fsys, bases, end
}

func TestTheOldestSegmentsAreMissedAlthoughTheirIndexesHaveGoneToo(t *testing.T) {
	fsys, bases, end := withoutOldestSegments(t)
	b := newBenchOn(t, fsys)
	for _, clean := range []bool{true, false} {
		_, err := Open(b.env, testDir, Options{Config: smallSegments(), Clean: clean})
		require.ErrorAs(t, err, new(*CorruptionError))
		require.ErrorContains(t, err, logPath(bases[0]))
	}

	plan := planned(t, fsys, RepairOptions{})
	require.Len(t, plan.Steps, 1)
	require.Equal(t, []int64{bases[0], bases[2]}, []int64{plan.Steps[0].First, plan.Steps[0].Next})
	_, err := plan.Apply()
	require.NoError(t, err)
	l := b.open(Options{Config: smallSegments()})
	require.Equal(t, []int64{bases[2], end}, []int64{l.LogStart(), l.LogEnd()})
}

func TestALogWithoutAManifestStartsAtItsOldestSegment(t *testing.T) {
	fsys, bases, end := withoutOldestSegments(t)
	forgetSynced(t, fsys)
	l := newBenchOn(t, fsys).open(Options{Config: smallSegments()})
	require.Equal(t, []int64{bases[2], end}, []int64{l.LogStart(), l.LogEnd()})
}

func TestRetentionFreesAFullDiskThatRefusesTheManifestAtItsWriteOrItsSync(t *testing.T) {
	for _, kind := range []faultfs.Kind{faultfs.OpWriteAt, faultfs.OpSync} {
		fsys, bases, end := closedLog(t)
		full := faultfs.New(fsys, nil)
		c := smallSegments()
		c.RetentionBytes = 1
		b := newBenchOn(t, full)
		l := b.open(Options{Config: c})
		full.SetInjector(faultfs.When(
			func(op faultfs.Op) bool { return op.Kind == kind && strings.Contains(op.Name, manifestFile) },
			func(faultfs.Op) faultfs.Fault { return faultfs.Fault{Err: syscall.ENOSPC} }))
		require.NoError(t, l.Tick(b.now(), end), kind)
		require.Greater(t, l.LogStart(), bases[0])

		reopened := newBenchOn(t, fsys.CrashClean()).open(Options{Config: c})
		require.Equal(t, []int64{l.LogStart(), end}, []int64{reopened.LogStart(), reopened.LogEnd()})
		full.SetInjector(nil)
	}
}

func TestWhatOpenCutsIsSetAsideFirstAndLoggedWithoutEvents(t *testing.T) {
	source, size := threeBatches(t)
	edit(t, source.fs, logPath(0), flip(size+80))
	before := logtest.StoredFile(t, source.fs, logPath(0))

	full := faultfs.New(source.fs, faultfs.When(
		func(op faultfs.Op) bool {
			return op.Kind == faultfs.OpWriteAt && strings.Contains(op.Name, "quarantine")
		},
		func(faultfs.Op) faultfs.Fault { return faultfs.Fault{Err: syscall.ENOSPC} }))
	env := NewEnv(EnvOptions{FS: full})
	defer func() { require.NoError(t, env.Close()) }()
	_, err := Open(env, testDir, Options{})
	require.True(t, vfs.IsNoSpace(err), "%v", err)
	require.Equal(t, before, logtest.StoredFile(t, source.fs, logPath(0)))

	var logged bytes.Buffer
	log.SetOutput(&logged)
	defer log.SetOutput(os.Stderr)
	full.SetInjector(nil)
	l, err := Open(env, testDir, Options{})
	require.NoError(t, err)
	require.EqualValues(t, 2, l.LogEnd())
	require.Equal(t, []string{string(before[size:])}, keptPieces(t, source.fs))
	require.Contains(t, logged.String(), logPath(0))
}

func TestALogStartWithoutAChecksumDeletesNoRecordForGood(t *testing.T) {
	source, _ := threeBatches(t)
	before := logtest.StoredFile(t, source.fs, logPath(0))
	require.NoError(t, logfile.WriteSynced(source.fs, path.Join(testDir, logfile.LogStartFileName), []byte("0\n9\n")))
	require.EqualValues(t, 9, newBenchOn(t, source.fs).open(Options{}).LogEnd())
	require.Equal(t, []string{string(before)}, keptPieces(t, source.fs))
}

func TestARawReadSkipsNoHeaderWithADamagedBaseOffset(t *testing.T) {
	b := makeBench(t, memfs.New())
	defer func() { require.NoError(t, b.env.Close()) }()
	l := b.open(Options{})
	fill(t, l, 1000)
	require.NoError(t, l.Close())
	damaged := placedBatches(t, b.fs)[1000].position
	edit(t, b.fs, logPath(0), flip(damaged+6))
	l = b.open(Options{Clean: true})
	read, err := l.ReadRaw(0, l.LogEnd(), 1<<20)
	require.NoError(t, err)
	require.Len(t, read.Bytes, damaged)
	_, err = l.ReadRaw(read.LastOffset+1, l.LogEnd(), 1<<20)
	require.ErrorContains(t, err, logPath(0))
}

func TestRetentionDeletesNothingByADamagedTimestamp(t *testing.T) {
	fsys, bases, end := closedLog(t)
	forgetSynced(t, fsys)
	for _, placed := range placedBatches(t, fsys) {
		if placed.batch.NextOffset() == bases[1] {
			edit(t, fsys, logPath(0), func(b []byte) []byte {
				clear(b[len(b)-len(placed.batch)+35:][:8])
				return b
			})
		}
	}
	b := makeBench(t, fsys)
	defer func() { require.NoError(t, b.env.Close()) }()
	c := smallSegments()
	c.RetentionMs = 0
	l := b.open(Options{Config: c})
	b.ms.Add(21) // the last batch of the first segment is of this time, and the one before it is older
	require.NoError(t, l.Tick(b.now(), end))
	require.Zero(t, l.LogStart())
}

func TestRetentionDeletesNothingByAShortenedTimeIndex(t *testing.T) {
	b := makeBench(t, memfs.New())
	defer func() { require.NoError(t, b.env.Close()) }()
	c := DefaultConfig()
	c.IndexIntervalBytes, c.RetentionMs = 0, 1000
	l := b.open(Options{Config: c})
	for _, ageMs := range []int64{5000, 4000, 0, 3000, 2000} {
		_, err := l.AppendRecords(t.Context(), AppendOptions{}, Record{Timestamp: epochMs - ageMs})
		require.NoError(t, err)
	}
	_, err := l.Roll()
	require.NoError(t, err)
	require.NoError(t, l.Close())
	edit(t, b.fs, logfile.Path(testDir, 0, logfile.TimeIndexSuffix), func(index []byte) []byte { return index[:len(index)-12] })
	l = b.open(Options{Config: c})
	require.NoError(t, l.Tick(b.now(), l.LogEnd()))
	require.Zero(t, l.LogStart())
}

func TestADamagedOffsetInAnInterruptedSwapRemovesNoLaterSegment(t *testing.T) {
	b := makeBench(t, memfs.New())
	defer func() { require.NoError(t, b.env.Close()) }()
	l := b.open(Options{Config: smallSegments()})
	fill(t, l, 20)
	require.NoError(t, l.Sync())
	segments := l.view.Load().segments
	require.NoError(t, l.unlist(segments[0]))
	output, later := logtest.StoredFile(t, b.fs, logPath(0)), logtest.StoredFile(t, b.fs, logPath(segments[1].base))
	lastBatch := placedBatches(t, b.fs)[segments[1].base-2].position
	require.NoError(t, l.Close())
	require.NoError(t, logfile.WriteSynced(b.fs, logPath(0)+logfile.SwapSuffix, flip(lastBatch+6)(output)))

	_, err := Open(b.env, testDir, Options{Config: smallSegments()})
	require.ErrorContains(t, err, logPath(0))
	require.Equal(t, later, logtest.StoredFile(t, b.fs, logPath(segments[1].base)))
}

func TestCompactionNeedsNoAbortOfRecordsBelowTheLogStart(t *testing.T) {
	l := newBench(t).open(Options{Config: ledgerConfig()})
	mustAppend(t, l, data{producer: 7, txn: true})
	mustAppend(t, l, data{})
	require.NoError(t, l.SetLogStart(1))
	require.NoError(t, l.TruncateTo(1)) // which forgets the transaction
	endTxn(t, l, 7, false)
	_, err := l.Roll()
	require.NoError(t, err)
	_, err = l.Compact(t.Context(), CompactionOptions{LastStable: l.LogEnd()})
	require.NoError(t, err)
}

func TestADamagedLengthThatCoversLaterBatchesFailsTheOpen(t *testing.T) {
	source, size := threeBatches(t)
	for _, covered := range []int{size, 2*size - 10, 2 * size} {
		fsys := copyDir(t, source.fs)
		edit(t, fsys, logPath(0), func(b []byte) []byte {
			binary.BigEndian.PutUint32(b[8:], uint32(size-12+covered))
			return b
		})
		_, err := Open(newBenchOn(t, fsys).env, testDir, Options{RecoveryPoint: 6})
		require.ErrorAs(t, err, new(*CorruptionError), covered)
	}
}
