package kafkalog

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"path"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/klauspost/compress/snappy"
	"github.com/pierrec/lz4/v4"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/format/kafka/logtest"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/faultfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

func compacted() Config {
	c := smallSegments()
	c.Policy, c.DeleteRetentionMs = PolicyCompact, 60_000
	return c
}

// keyed builds a batch of records written as "key=value", "key" for a tombstone, or "=value" without a key.
func keyed(t require.TestingT, o batch.BuilderOptions, ts int64, records ...string) batch.Batch {
	b := batch.NewBuilder(o)
	for _, r := range records {
		key, value, _ := bytes.Cut([]byte(r), []byte("="))
		if len(key) == 0 {
			key = nil
		}
		b.Add(ts, key, value, batch.RecordHeader{Key: "record", Value: []byte(r)})
	}
	built, err := b.Build()
	require.NoError(t, err)
	return built
}

func put(t require.TestingT, l *Log, records ...string) {
	_, err := l.Append(keyed(t, batch.BuilderOptions{}, l.env.nowMs(), records...), AppendOptions{})
	require.NoError(t, err)
}

func putInTxn(t require.TestingT, l *Log, id int64, records ...string) {
	o := batch.BuilderOptions{HasProducer: true, ProducerID: id, BaseSequence: -1, Transactional: true}
	_, err := l.Append(keyed(t, o, l.env.nowMs(), records...), AppendOptions{Origin: Coordinator})
	require.NoError(t, err)
}

func rollAndCompact(t require.TestingT, l *Log) CompactionResult {
	_, err := l.Roll()
	require.NoError(t, err)
	done, err := l.Compact(context.Background(), CompactionOptions{LastStable: l.LogEnd()})
	require.NoError(t, err)
	return done
}

// committed returns "offset:record" as a read_committed client sees them. Like one, it relies on the abort markers.
func committed(t require.TestingT, l *Log) (seen []string) {
	stable := l.LastStable(l.LogEnd())
	read, err := l.Read(l.LogStart(), 1<<30)
	require.NoError(t, err)
	aborted, err := l.AbortedInRange(l.LogStart(), stable)
	require.NoError(t, err)
	slices.SortFunc(aborted, func(a, b AbortedTxn) int { return cmp.Compare(a.FirstOffset, b.FirstOffset) })
	skipping := map[int64]bool{}
	for _, b := range read.Batches {
		for ; len(aborted) > 0 && aborted[0].FirstOffset <= b.LastOffset(); aborted = aborted[1:] {
			skipping[aborted[0].ProducerID] = true
		}
		if c, found, _ := b.Control(); found && c.Type == batch.Abort {
			delete(skipping, b.ProducerID())
		}
		if b.BaseOffset() >= stable || b.Attributes().Control() || skipping[b.ProducerID()] {
			continue
		}
		records := b.Records(batch.Limits{})
		for records.Next() {
			r := records.Record()
			text := string(r.Key)
			if r.Value != nil {
				text += "=" + string(r.Value)
			}
			require.Equal(t, text, string(r.Headers[0].Value))
			if r.Offset >= l.LogStart() {
				seen = append(seen, fmt.Sprintf("%d:%s", r.Offset, text))
			}
		}
		require.NoError(t, records.Err())
		records.Close()
	}
	return seen
}

// latest returns the last record of each key that is not deleted.
func latest(records []string) map[string]string {
	table := map[string]string{}
	for _, r := range records {
		_, text, _ := strings.Cut(r, ":")
		key, _, live := strings.Cut(text, "=")
		table[key] = r
		if !live {
			delete(table, key)
		}
	}
	return table
}

func requireCompactionOf(t require.TestingT, all []string, l *Log, what ...any) {
	left := committed(t, l)
	require.Subset(t, all, left, what...)
	require.Equal(t, latest(all), latest(left), what...)
	require.Empty(t, l.Check(), what...)
}

func requireDue(t *testing.T, b *bench, l *Log, want bool) {
	t.Helper()
	due, err := l.CompactionDue(b.now(), l.LogEnd())
	require.NoError(t, err)
	require.Equal(t, want, due)
}

func TestCompactionKeepsTheLatestRecordOfEachKey(t *testing.T) {
	for codec := batch.None; codec <= batch.Zstd; codec++ {
		b := newBench(t)
		l := b.open(Options{Config: compacted()})
		_, err := l.Append(keyed(t, batch.BuilderOptions{Codec: codec}, epochMs, "a=1", "b=1", "a=2", "=x", "c=", "d=1"), AppendOptions{})
		require.NoError(t, err)
		mustRoll(t, l)
		put(t, l, "d=2")
		require.True(t, rollAndCompact(t, l).Installed)
		put(t, l, "b=2")
		l = b.reopen(l, Options{Config: compacted()})
		require.Equal(t, []string{"1:b=1", "2:a=2", "4:c=", "6:d=2", "7:b=2"}, committed(t, l))
		first := batch.Batch(allBytes(t, l))
		require.Equal(t, codec, first.Attributes().Codec())
		require.EqualValues(t, 5, first.LastOffset())
		require.Equal(t, []int64{0, 7}, l.view.Load().bases())
		requireDue(t, b, l, false)
	}
}

func TestCompactionOfPayloadsFromOtherEncoders(t *testing.T) {
	long := "b=" + strings.Repeat("x", 70<<10) // several blocks
	plain := keyed(t, batch.BuilderOptions{}, epochMs, "a=1", long, "a=2")
	var frame bytes.Buffer
	w := lz4.NewWriter(&frame)
	require.NoError(t, w.Apply(lz4.BlockSizeOption(lz4.Block64Kb)))
	_, err := w.Write(plain.Payload())
	require.NoError(t, errors.Join(err, w.Close()))
	linked := slices.Concat(frame.Bytes()[:4], []byte{0x44, 0x40, 0x5e}, frame.Bytes()[7:]) // flags, block size, checksum
	for name, test := range map[string]struct {
		codec   batch.Codec
		payload []byte
		refusal string
	}{
		"raw snappy":                          {batch.Snappy, snappy.Encode(nil, plain.Payload()), ""},
		"LZ4 with a checksum":                 {batch.LZ4, frame.Bytes(), ""},
		"linked LZ4, which Kafka refuses too": {batch.LZ4, linked, "blocks depend on each other"},
	} {
		t.Run(name, func(t *testing.T) {
			sent, h := append(make(batch.Batch, batch.HeaderSize), test.payload...), plain.Header()
			h.Attributes, h.Length = batch.Attributes(test.codec), h.Length+int32(len(sent)-len(plain))
			h.Put(sent)
			binary.BigEndian.PutUint32(sent[17:], crc32.Checksum(sent[21:], crc32.MakeTable(crc32.Castagnoli)))
			c := compacted()
			c.SegmentBytes = 1 << 20
			l := newBench(t).open(Options{Config: c})
			_, err := l.Append(sent, AppendOptions{})
			require.NoError(t, err)
			mustRoll(t, l)
			_, err = l.Compact(t.Context(), CompactionOptions{LastStable: 3})
			if test.refusal != "" {
				require.ErrorContains(t, err, test.refusal)
				require.Equal(t, []byte(sent), allBytes(t, l))
				return
			}
			require.NoError(t, err)
			require.Equal(t, []string{"1:" + long, "2:a=2"}, committed(t, l))
			require.Equal(t, test.codec, batch.Batch(allBytes(t, l)).Attributes().Codec())
		})
	}
}

func TestATombstoneStaysUntilItsHorizonAndThenGoesWithoutNewRecords(t *testing.T) {
	b := newBench(t)
	l := b.open(Options{Config: compacted()})
	put(t, l, "a=1", "a", "b=1")
	b.advance(time.Hour)
	rollAndCompact(t, l)
	b.advance(time.Minute - time.Millisecond)
	put(t, l, "c=1")
	rollAndCompact(t, l)
	require.Equal(t, []string{"1:a", "2:b=1", "3:c=1"}, committed(t, l))
	l = b.reopen(l, Options{Config: compacted()})
	requireDue(t, b, l, false)
	b.advance(time.Millisecond)
	requireDue(t, b, l, true)
	rollAndCompact(t, l)
	require.Equal(t, []string{"2:b=1", "3:c=1"}, committed(t, l))
	requireDue(t, b, l, false)
}

func TestMarkersOutliveTheirData(t *testing.T) {
	b, c := newBench(t), compacted()
	c.SegmentBytes = 1 << 20
	l := b.open(Options{Config: c})
	put(t, l, "a=1")
	putInTxn(t, l, 1, "a=aborted")
	putInTxn(t, l, 2, "b=committed")
	require.Zero(t, rollAndCompact(t, l), "the transactions are open")
	endTxn(t, l, 1, false)
	endTxn(t, l, 2, true)
	l.RemoveExpiredProducers(b.now(), 0)
	for _, want := range [][]int64{{0, 2, 3, 4, 5}, {0, 2, 3, 4, 6}, {0, 2, 4, 7}} {
		put(t, l, "\x00\x00\x00\x01=the key of a commit marker")
		rollAndCompact(t, l)
		require.Equal(t, want, baseOffsets(t, allBytes(t, l)))
		require.Equal(t, []string{"0:a=1", "2:b=committed"}, committed(t, l)[:2])
		b.advance(time.Minute)
	}
}

func TestAProducersSequenceSurvivesCompactionWithoutSnapshots(t *testing.T) {
	b := newBench(t)
	l := b.open(Options{Config: compacted()})
	sent := keyed(t, batch.BuilderOptions{HasProducer: true, ProducerID: 7}, epochMs+9, "a=1", "b=1")
	_, err := l.Append(sent, AppendOptions{})
	require.NoError(t, err)
	put(t, l, "a=2", "b=2")
	rollAndCompact(t, l)
	require.NoError(t, errors.Join(l.Close(), l.snapshots.RemoveAll()))
	l = b.open(Options{Config: compacted()})
	again, err := l.Append(sent, AppendOptions{})
	require.NoError(t, err)
	require.True(t, again.Duplicate)

	// The emptied batch keeps its timestamp, which hides no record from lookups.
	b.advance(5 * time.Millisecond)
	put(t, l, "c=1")
	byTime, _, err := l.OffsetForTimestampChecked(epochMs + 1)
	require.NoError(t, err)
	newest, _, err := l.MaxTimestampOffset()
	require.NoError(t, err)
	require.Equal(t, []int64{4, 4}, []int64{byTime.Offset, newest.Offset})
}

func TestCompactionIsDueByRatioAndLags(t *testing.T) {
	b, c := newBench(t), compacted()
	c.MinCompactionLagMs, c.MaxCompactionLagMs = 1000, 5000
	l := b.open(Options{Config: c})
	put(t, l, "a=1")
	b.advance(999 * time.Millisecond)
	require.Zero(t, rollAndCompact(t, l))
	b.advance(time.Millisecond)
	requireDue(t, b, l, true)
	untouched := l.view.Load().segments[0]
	require.True(t, rollAndCompact(t, l).Installed)
	require.Same(t, untouched, l.view.Load().segments[0])
	put(t, l, "a=2")
	mustRoll(t, l)
	b.advance(5 * time.Second)
	requireDue(t, b, l, false) // exactly half is dirty
	b.advance(time.Millisecond)
	requireDue(t, b, l, true)
}

func TestCompactionSpansHugeOffsetGaps(t *testing.T) {
	l := newBench(t).open(Options{Config: compacted()})
	for i, offset := range []int64{0, 1<<31 - 2, 1 << 31, 1 << 32, 1<<32 + 5, 1 << 40} {
		_, err := l.AppendAt(keyed(t, batch.BuilderOptions{}, epochMs, "same=1", fmt.Sprint(i, "=1")), offset)
		require.NoError(t, err)
	}
	all := committed(t, l)
	for range 4 {
		rollAndCompact(t, l)
	}
	requireCompactionOf(t, all, l)
	require.Len(t, committed(t, l), 7)
}

// churn writes values, tombstones and interleaved transactions on a few keys.
func churn(t require.TestingT, l *Log, rng *rand.Rand, steps int) {
	for range steps {
		records := make([]string, 1+rng.IntN(3))
		for i := range records {
			records[i] = fmt.Sprint("k", rng.IntN(12))
			if rng.IntN(4) > 0 {
				records[i] += fmt.Sprint("=", rng.Uint32())
			}
		}
		switch id := 1 + rng.Int64N(3); rng.IntN(3) {
		case 0:
			put(t, l, records...)
		case 1:
			putInTxn(t, l, id, records...)
		default:
			endTxn(t, l, id, rng.IntN(2) == 0)
		}
	}
}

func TestACompactedLogAgreesWithItsUncompactedTwin(t *testing.T) {
	for seed := range sweep.Seeds(t, numberOf(t, "LOG_COMPACTION_RUNS", sweep.Count(4, 15))) {
		rng, disk := rand.New(rand.NewPCG(seed, 0)), memfs.New()
		b := makeBench(t, disk)
		l, twin := b.open(Options{Config: compacted(), Contiguous: true}), newBench(t).open(Options{})
		for step := range uint64(25) {
			start := l.LogStart() + rng.Int64N(2)
			for _, l := range []*Log{l, twin} {
				churn(t, l, rand.New(rand.NewPCG(seed, step)), 6)
				_, err := l.TrimTo(start)
				require.NoError(t, err)
			}
			now := b.advance(time.Duration(rng.IntN(40)) * time.Second)
			_, err := l.Compact(t.Context(), CompactionOptions{LastStable: l.LogEnd() - rng.Int64N(5), MapBytes: 32 << rng.IntN(6)})
			require.NoError(t, err)
			if rng.IntN(4) == 0 {
				require.NoError(t, l.Sync())
				disk = disk.Crash(memfs.CrashOptions{Seed: step, KeepUnsynced: 0.5, Torn: true})
				require.NoError(t, b.env.Close())
				b = makeBench(t, disk)
				b.ms.Store(now.UnixMilli())
				l = b.open(Options{Config: compacted(), Contiguous: true})
			}
			requireCompactionOf(t, committed(t, twin), l, "seed %d, step %d", seed, step)
		}
		for id := range int64(3) {
			endTxn(t, l, id+1, true)
			endTxn(t, twin, id+1, true)
		}
		rollAndCompact(t, l)
		b.advance(time.Hour)
		rollAndCompact(t, l)
		require.ElementsMatch(t, slices.Collect(maps.Values(latest(committed(t, twin)))), committed(t, l), "seed %d", seed)
		require.NoError(t, b.env.Close())
	}
}

// dirtyLog returns the files of a log that has been compacted before and is dirty again, and its records.
func dirtyLog(t *testing.T) (vfs.FS, []string) {
	b, rng := newBench(t), rand.New(rand.NewPCG(1, 1))
	l := b.open(Options{Config: compacted()})
	churn(t, l, rng, 15)
	rollAndCompact(t, l)
	churn(t, l, rng, 12)
	for id := range int64(3) {
		endTxn(t, l, id+1, false)
	}
	mustRoll(t, l)
	require.NoError(t, l.Sync())
	return b.fs, committed(t, l)
}

func TestCompactionSurvivesAFailureAndAPowerCutAtEveryWrite(t *testing.T) {
	t.Run("merging", func(t *testing.T) { failCompactionAtEveryWrite(t, 1200) })
	t.Run("splitting", func(t *testing.T) { failCompactionAtEveryWrite(t, 200) })
}

func failCompactionAtEveryWrite(t *testing.T, segmentBytes int64) {
	source, all := dirtyLog(t)
	c := compacted()
	c.SegmentBytes = segmentBytes
	for n, reached := 0, true; reached; n++ {
		base := copyDir(t, source)
		disk := faultfs.New(base, nil)
		b := makeBench(t, disk)
		l := b.open(Options{Config: c, Clean: true})
		b.advance(time.Hour)
		var images []*memfs.FS
		fail := faultfs.FailNth(n, syscall.EIO)
		disk.SetInjector(faultfs.When(faultfs.Writes, func(op faultfs.Op) faultfs.Fault {
			f := fail(op)
			for seed := uint64(0); f.Err != nil && seed < cutSeeds; seed++ {
				images = append(images, base.Crash(memfs.CrashOptions{Seed: seed + uint64(n), KeepUnsynced: 0.5, Torn: true}))
			}
			return f
		}))
		_, err := l.Compact(t.Context(), CompactionOptions{LastStable: l.LogEnd()})
		disk.SetInjector(nil)
		reached = len(images) > 0
		require.True(t, reached || (err == nil && n > 40))
		requireCompactionOf(t, all, l, "call %d", n)
		if l.Failed() == nil {
			rollAndCompact(t, l)
			require.Less(t, len(committed(t, l)), len(all))
		}
		require.NoError(t, b.env.Close())
		for _, image := range append(images, base) {
			after := makeBench(t, image)
			l := after.open(Options{Config: smallSegments(), Contiguous: true})
			requireCompactionOf(t, all, l, "call %d", n)
			requireNoPassFiles(t, image)
			require.NoError(t, after.env.Close())
		}
	}
}

func requireNoPassFiles(t *testing.T, fsys vfs.FS) {
	entries, err := fsys.List(testDir)
	require.NoError(t, err)
	for _, e := range entries {
		require.NotContains(t, []string{".cleaned", ".swap"}, path.Ext(e.Name()))
	}
}

func TestAJobIsStaleOnceTheLogLosesSegments(t *testing.T) {
	source, _ := dirtyLog(t)
	for name, change := range map[string]func(*Log) error{
		"truncate": func(l *Log) error { return l.TruncateTo(l.LogEnd() - 1) },
		"trim":     func(l *Log) error { _, err := l.TrimTo(l.LogEnd()); return err },
		"reset":    func(l *Log) error { return l.ResetTo(3) },
		"fence":    func(l *Log) error { l.Fence(); return nil },
		"close":    (*Log).Close,
	} {
		for _, midway := range []bool{false, true} {
			b := newBenchOn(t, copyDir(t, source))
			l := b.open(Options{Config: compacted()})
			o, ready := CompactionOptions{LastStable: l.LogEnd()}, make(chan error, 2)
			if midway {
				o.Throttle = func(ctx context.Context, _ int) error {
					ready <- nil
					<-ctx.Done()
					return ctx.Err()
				}
			}
			job, err := l.PrepareCompaction(o)
			require.NoError(t, err)
			require.Zero(t, rollAndCompact(t, l), "a job is out")
			go func() { ready <- job.Build(t.Context()) }()
			require.NoError(t, <-ready)
			require.NoError(t, change(l))
			requireNoPassFiles(t, b.fs)
			done, err := l.FinishCompaction(job)
			require.NoError(t, err)
			require.Equal(t, CompactionResult{Stale: true}, done, name)
		}
	}
}

func TestCompactionRefusesACorruptBatch(t *testing.T) {
	b := makeBench(t, memfs.New())
	l := b.open(Options{Config: compacted()})
	corrupt := keyed(t, batch.BuilderOptions{}, epochMs, "a=1", "a=2")
	corrupt[len(corrupt)-1]++
	_, err := l.Append(corrupt, AppendOptions{})
	require.NoError(t, err)
	mustRoll(t, l)
	_, err = l.Compact(t.Context(), CompactionOptions{LastStable: 2})
	require.ErrorAs(t, err, new(*ChecksumError))
	require.Equal(t, []byte(corrupt), allBytes(t, l))
	require.NoError(t, b.env.Close())
}

func TestReadsAndAppendsContinueDuringCompaction(t *testing.T) {
	c := compacted()
	c.FileDeleteDelayMs = 0
	l := newBench(t).open(Options{Config: c})
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	failed := make(chan error, 2)
	random := rand.New(rand.NewPCG(1, 2))
	for _, work := range []func() error{
		func() error { _, err := l.Read(random.Int64N(l.LogEnd()+1), 2000); return err },
		func() error { _, err := l.Compact(t.Context(), CompactionOptions{LastStable: l.LogEnd()}); return err },
	} {
		go func() {
			var err error
			for ; err == nil && ctx.Err() == nil; runtime.Gosched() {
				err = work()
			}
			failed <- err
		}()
	}
	for i := range 1000 {
		put(t, l, fmt.Sprint(i%2, "=", i))
		runtime.Gosched()
	}
	stop()
	require.NoError(t, errors.Join(<-failed, <-failed))
	rollAndCompact(t, l)
	require.Equal(t, []string{"998:0=998", "999:1=999"}, committed(t, l))
}

func TestRecoveryKeepsTheGapsThatTheLogMade(t *testing.T) {
	for name, gap := range map[string]func(*Log){
		"compaction": func(l *Log) { put(t, l, "a=2", "b=2"); rollAndCompact(t, l) },
		"truncation": func(l *Log) { require.NoError(t, l.TruncateTo(1)) },
		"frontier":   func(l *Log) { l.ReconcileNextOffset(9) },
		"follower": func(l *Log) {
			_, err := l.AppendAt(keyed(t, batch.BuilderOptions{}, epochMs, "a=2"), 50)
			require.NoError(t, err)
		},
	} {
		b := newBench(t)
		l := b.open(Options{Config: compacted(), Contiguous: true})
		put(t, l, "a=1", "b=1")
		gap(l)
		put(t, l, "c=1")
		want := committed(t, l)
		require.NoError(t, errors.Join(l.Close(), l.snapshots.RemoveAll()))
		l = b.open(Options{Contiguous: true}) // the policy is now delete
		require.Equal(t, want, committed(t, l), name)
		require.NoError(t, errors.Join(l.Close(), l.snapshots.RemoveAll()))
		logtest.StoreFile(t, b.fs, path.Join(testDir, cleanerStateFile), []byte("corrupt"))
		require.Equal(t, want, committed(t, b.open(Options{Contiguous: true})), name)
	}
}

func TestCleanerStateFormat(t *testing.T) {
	data, want := logtest.FormatBytes(t, "cleaner-state"), cleanerState{gapsBelow: 9, cleanBelow: 7, lastHorizon: 1000}
	require.Equal(t, data, want.encode())
	got, err := decodeCleanerState("f", data)
	require.NoError(t, err)
	require.Equal(t, want, got)
	for n := range data {
		_, err = decodeCleanerState("f", data[:n])
		require.ErrorAs(t, err, new(*CorruptionError))
	}
	data[11] = 2
	_, err = decodeCleanerState("f", data)
	require.ErrorAs(t, err, new(*CorruptionError))
	binary.BigEndian.PutUint32(data[36:], crc32.Checksum(data[:36], castagnoli))
	_, err = decodeCleanerState("f", data)
	require.ErrorAs(t, err, new(*UnsupportedVersionError))
}

func TestCompactionLeavesNoControlBatchWithoutARecord(t *testing.T) {
	b := newBench(t)
	l := b.open(Options{Config: compacted()})
	for i := range 4 {
		put(t, l, fmt.Sprintf("kept%d=%s", i, strings.Repeat("x", 120)))
		putInTxn(t, l, 1, fmt.Sprint("counter=", i))
		endTxn(t, l, 1, true)
		mustRoll(t, l)
	}
	_, err := l.Append(batch.RetainEmpty(marker(2, 0, true).Header()), AppendOptions{Origin: Coordinator}) // as a release left it
	require.NoError(t, err)
	all := committed(t, l)
	for range 3 {
		rollAndCompact(t, l)
		requireCompactionOf(t, all, l)
		read, err := l.Read(0, 1<<20)
		require.NoError(t, err)
		for _, b := range read.Batches {
			require.False(t, b.Header().IsEmptyControl(), "offset %d", b.BaseOffset())
		}
		b.advance(time.Minute)
	}
	requireDue(t, b, l, false)
}

func TestCleanedSegmentsStayWithinSegmentBytes(t *testing.T) {
	b := newBench(t)
	l := b.open(Options{Config: compacted()})
	for i := range 14 { // two full segments, whose batches grow by their delete horizons
		put(t, l, fmt.Sprintf("key%02d", i))
	}
	all := committed(t, l)
	done := rollAndCompact(t, l)
	require.Greater(t, done.BytesAfter, done.BytesBefore)
	require.Equal(t, all, committed(t, l))
	for _, s := range l.view.Load().segments {
		require.LessOrEqual(t, s.size.Load(), compacted().SegmentBytes)
	}
}
