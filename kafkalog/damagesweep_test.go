package kafkalog

import (
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/format/kafka/logfile"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

func ledgerConfig() Config {
	c := DefaultConfig()
	c.Policy, c.IndexIntervalBytes, c.FileDeleteDelayMs = PolicyCompact, 100, 0
	return c
}

// ledgerActive is the base offset of the last segment that writeLedger begins.
const ledgerActive = 17

// writeLedger fills a log with a compacted segment, two dirty ones and an active one. Transactions overlap, and span segments. A value
// says whether its record is committed.
func writeLedger(t *testing.T, l *Log) {
	sequences := map[int64]int32{}
	epoch := int32(1)
	add := func(b batch.Batch, origin Origin) {
		_, err := l.Append(b, AppendOptions{LeaderEpoch: epoch, Origin: origin})
		require.NoError(t, err)
	}
	put := func(producer int64, value string, keys ...string) {
		b := batch.NewBuilder(batch.BuilderOptions{
			HasProducer: producer > 0, Transactional: producer > 0, ProducerID: producer, BaseSequence: sequences[producer],
		})
		for _, key := range keys {
			b.Add(epochMs+l.LogEnd(), []byte(key), fmt.Appendf(nil, "%s %d", value, l.LogEnd()))
		}
		sequences[producer] += int32(len(keys))
		built, err := b.Build()
		require.NoError(t, err)
		add(built, Client)
	}
	end := func(producer int64, commit bool) { add(marker(producer, 0, commit), Coordinator) }
	roll := func() {
		_, err := l.Roll()
		require.NoError(t, err)
	}
	put(0, "deleted", "x")
	put(0, "committed", "a", "b")
	put(0, "committed", "c")
	put(7, "aborted", "a")
	end(7, false)
	put(7, "committed", "c", "d")
	end(7, true)
	roll()
	_, err := l.Compact(context.Background(), CompactionOptions{LastStable: l.LastStable(l.LogEnd())})
	require.NoError(t, err)
	require.NoError(t, l.SetLogStart(1))
	put(7, "aborted", "a", "b")
	put(8, "aborted", "c")
	end(7, false)
	put(7, "committed", "e")
	roll()
	epoch++
	end(7, true)
	end(8, false)
	put(0, "committed", "b")
	roll()
	put(8, "committed", "f")
	end(8, true)
	put(8, "aborted", "f")
	end(8, false)
	put(8, "committed", "g")
	end(8, true)
	put(0, "committed", "h", "i")
}

// readCommitted returns "key=value" by offset, as far as the log can be read.
func readCommitted(l *Log) (map[int64]string, error) {
	records := map[int64]string{}
	for r, err := range l.ReadRecords(context.Background(), l.LogStart(), End, ReadOptions{}) {
		if err != nil {
			return records, err
		}
		records[r.Offset] = fmt.Sprintf("%s=%s", r.Key, r.Value)
	}
	return records, nil
}

// storedBatches returns the base offset and checksum of each batch. With the committed records, they determine the aborted ones.
func storedBatches(l *Log) (batches []string, err error) {
	read, err := l.Read(l.LogStart(), 1<<20)
	for _, b := range read.Batches {
		batches = append(batches, fmt.Sprint(b.BaseOffset(), b.CRC()))
	}
	return batches, err
}

func inOrder(records map[int64]string) (ordered []string) {
	for _, offset := range slices.Sorted(maps.Keys(records)) {
		ordered = append(ordered, records[offset])
	}
	return ordered
}

// latestValues returns the last of the records of each key.
func latestValues(records map[int64]string) map[string]string {
	latest := map[string]string{}
	for _, record := range inOrder(records) {
		key, value, _ := strings.Cut(record, "=")
		latest[key] = value
	}
	return latest
}

// fileDamage is one fault of one file.
type fileDamage struct {
	name string
	at   int  // of the changed byte
	mask byte // 0: the file is emptied
	gone bool
}

func (d fileDamage) String() string {
	return fmt.Sprintf("%s, byte %d, mask %#x, deleted %v", d.name, d.at, d.mask, d.gone)
}

func (d fileDamage) apply(t *testing.T, fsys vfs.FS) {
	name := path.Join(testDir, d.name)
	if d.gone {
		require.NoError(t, fsys.Remove(name))
		return
	}
	edit(t, fsys, name, func(data []byte) []byte {
		if d.mask == 0 {
			return nil
		}
		data[d.at] ^= d.mask
		return data
	})
}

// everyDamage deletes and empties each file, and changes each byte, or a sample of them.
func everyDamage(t *testing.T, fsys vfs.FS) (all []fileDamage) {
	entries, err := fsys.List(testDir)
	require.NoError(t, err)
	n, step := sweep.Seed(t), sweep.Count[uint64](23, 1)
	for _, e := range entries {
		all = append(all, fileDamage{name: e.Name(), gone: true}, fileDamage{name: e.Name()})
		info, err := e.Info()
		require.NoError(t, err)
		for at := range int(info.Size()) {
			for _, mask := range []byte{0x01, 0x02, 0x10, 0x80} {
				n++
				if n%step == 0 {
					all = append(all, fileDamage{name: e.Name(), at: at, mask: mask})
				}
			}
		}
	}
	return all
}

// staysInGap reports whether the damage moves a batch within the offsets that compaction has freed around it. No check can see that.
func (d fileDamage) staysInGap(t *testing.T, fsys vfs.FS) (stays bool) {
	base, _ := logfile.ParseOffset(d.name)
	if d.mask == 0 || !logfile.IsLogName(d.name) {
		return false
	}
	var moved batch.Batch
	require.NoError(t, ReadSegmentFile(fsys, path.Join(testDir, d.name), func(position int64, b batch.Batch) error {
		if moved != nil {
			stays, moved = moved.LastOffset() < b.BaseOffset(), nil
		}
		if at := d.at - int(position); at >= 0 && at < 8 {
			moved = slices.Clone(b)
			moved[at] ^= d.mask
			if moved.BaseOffset() < base {
				moved = nil
			}
		}
		base = b.NextOffset()
		return nil
	}))
	return stays
}

// ledgerScene is a stopped log, and how its owner opens it.
type ledgerScene struct {
	files   *memfs.FS
	options Options
	want    map[int64]string
	batches []string

	hasCrashed bool
}

func TestAfterAnyDamageToOneFileTheRecordsAreAsBeforeOrAnErrorNamesTheFile(t *testing.T) {
	disk := memfs.New()
	source := newBenchOn(t, disk)
	l := source.open(Options{Config: ledgerConfig(), Contiguous: true})
	writeLedger(t, l)
	end, err := l.SyncTo()
	require.NoError(t, err)
	want, err := readCommitted(l)
	require.NoError(t, err)
	require.Len(t, want, 10)
	for _, record := range want {
		require.Contains(t, record, "committed")
	}
	batches, err := storedBatches(l)
	require.NoError(t, err)
	crashed := disk.Crash(memfs.CrashOptions{KeepUnsynced: 1})
	require.NoError(t, l.Close())
	summary, _ := l.Summary()

	for name, scene := range map[string]ledgerScene{
		"closed, with empty options":            {disk, Options{Config: ledgerConfig()}, want, batches, false},
		"closed, and known to be":               {disk, Options{Config: ledgerConfig(), Contiguous: true, Clean: true, Summary: summary}, want, batches, false},
		"crashed":                               {crashed, Options{Config: ledgerConfig(), Contiguous: true, RecoveryPoint: end}, want, batches, true},
		"crashed, and the caller knows nothing": {crashed, Options{Config: ledgerConfig(), Contiguous: true}, want, batches, true},
	} {
		t.Run(name, func(t *testing.T) {
			for _, d := range everyDamage(t, scene.files) {
				if d.staysInGap(t, scene.files) {
					continue
				}
				files := scene.files.Crash(memfs.CrashOptions{KeepUnsynced: 1})
				d.apply(t, files)
				if isCut := scene.start(t, files, d); !isCut {
					scene.repair(t, files, d)
				}
			}
		})
	}
}

// start opens, reads and checks the damaged log, and compacts a copy of it. It reports whether the log has lost records of which nobody
// knew that they were synced.
func (s ledgerScene) start(t *testing.T, files *memfs.FS, d fileDamage) (isCut bool) {
	b := makeBench(t, files)
	defer func() { require.NoError(t, b.env.Close()) }()
	mayBeUnsynced := s.hasCrashed && s.options.RecoveryPoint == 0 && d.name == logfile.Name(ledgerActive, logfile.LogSuffix)
	l, err := Open(b.env, testDir, s.options)
	if err != nil {
		assert.ErrorContains(t, err, d.name, d)
		return mayBeUnsynced && d.gone
	}
	if d.name == logfile.EpochFileName {
		assert.Equal(t, []EpochEntry{{Epoch: 1, Start: 1}, {Epoch: 2, Start: 14}}, l.Epochs(), d)
	}
	got, err := readCommitted(l)
	assert.Subset(t, s.want, got, d)
	cuts := eventsOf[PartialBatchEvent](b)
	switch {
	case mayBeUnsynced && len(cuts) > 0:
		assert.Contains(t, cuts[0].File, d.name, d)
		assert.NotEmpty(t, cuts[0].Kept, d)
		return true
	case mayBeUnsynced && d.mask == 0:
		return true // as if nothing had reached the disk since the roll
	case len(eventsOf[LogEndBehindEvent](b)) > 0:
		// Only the caller knew of these records, and is told.
		assert.True(t, d.mask == 0 && logfile.IsLogName(d.name) && s.options.RecoveryPoint > 0, d)
		return false
	case err != nil:
		assert.ErrorContains(t, err, d.name, d)
		assert.Contains(t, fmt.Sprint(l.Check()), d.name, d)
	default:
		assert.Equal(t, s.want, got, d)
		batches, err := storedBatches(l)
		assert.NoError(t, err, d)
		assert.Equal(t, s.batches, batches, d)
	}

	copied := makeBench(t, files.Crash(memfs.CrashOptions{KeepUnsynced: 1}))
	defer func() { require.NoError(t, copied.env.Close()) }()
	l = copied.open(s.options)
	if _, err = l.Compact(context.Background(), CompactionOptions{LastStable: l.LogEnd()}); err == nil {
		got, err = readCommitted(l)
	}
	if err != nil {
		assert.ErrorContains(t, err, d.name, d)
	} else {
		assert.Equal(t, latestValues(s.want), latestValues(got), "compacted: %v", d)
	}
	return false
}

// repair repairs what the start has left. It may lose only the records that it names, and show no others.
func (s ledgerScene) repair(t *testing.T, files *memfs.FS, d fileDamage) {
	plan, err := PlanRepair(files, testDir, RepairOptions{Flushed: s.options.RecoveryPoint, LogStart: 1, Abort: func(int64) bool { return true }})
	require.NoError(t, err, d)
	if _, err = plan.Apply(); !assert.NoError(t, err, d) {
		return
	}
	b := makeBench(t, files)
	defer func() { require.NoError(t, b.env.Close()) }()
	l := b.open(Options{Config: ledgerConfig(), Contiguous: true})
	assert.Empty(t, l.Check(), d)
	got, err := readCommitted(l)
	assert.NoError(t, err, d)
	movesAnother := func(step RepairStep) bool {
		return step.Action == PutRight && step.Position+step.Bytes == int64(d.at-7) // the batch before the damaged offset
	}
	if d.name == logfile.Name(0, logfile.LogSuffix) && slices.ContainsFunc(plan.Steps, movesAnother) {
		// Two batches overlap beside a gap that compaction has left, and either may be the one that has moved.
		assert.Equal(t, inOrder(s.want), inOrder(got), "repaired: %v", d)
		return
	}
	assert.Subset(t, s.want, got, "repaired: %v", d)
	for offset := range s.want {
		isLost := slices.ContainsFunc(plan.Steps, func(step RepairStep) bool { return step.First <= offset && offset < step.Next })
		isAborted := slices.ContainsFunc(plan.Transactions, func(txn RepairTransaction) bool { return txn.End == AbortAtEnd && txn.First <= offset })
		assert.True(t, got[offset] != "" || isLost || isAborted, "the repair has lost offset %d: %v: %+v", offset, d, plan.Steps)
	}
}
