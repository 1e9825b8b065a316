package objecttopic

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

// keyedLog is a partition of either kind, behind the interface that the broker and the cleaner use.
type keyedLog struct {
	*testing.T
	log     *partition.Log
	clock   *atomic.Int64 // ms since 1970
	objects *fixture      // nil on disk
	// seal ends the active segment, or the object that takes new records.
	seal func()
	// reopen crashes the node and opens the log again.
	reopen func() *partition.Log
	// stored returns all bytes that are kept, once replaced ones had time to go.
	stored func() []byte
}

var compactedSettings = map[string]string{"cleanup.policy": "compact", "delete.retention.ms": "60000", "segment.ms": "1000000"}

// onBothKinds runs a test on a compacted log on disk and on one in an object store.
func onBothKinds(t *testing.T, test func(l *keyedLog)) {
	for name, open := range map[string]func(*testing.T) *keyedLog{"disk": diskLog, "object": objectLog} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(open(t).with(compactedSettings)) })
		})
	}
}

func onObjects(t *testing.T, test func(l *keyedLog)) {
	synctest.Test(t, func(t *testing.T) { test(objectLog(t).with(compactedSettings)) })
}

func objectLog(t *testing.T) *keyedLog {
	f := newFixture(t)
	l := &keyedLog{T: t, log: f.log, clock: &f.storage.Clock, objects: f}
	l.seal = func() { require.NoError(t, f.storage.Options.Engine.Upload(t.Context())) }
	l.reopen = func() *partition.Log {
		f.crash()
		return f.log
	}
	l.stored = func() (all []byte) {
		<-time.After(15 * time.Minute)
		for object, err := range objstore.Objects(t.Context(), f.storage.Objects.List, "") {
			require.NoError(t, err)
			data, err := f.storage.Objects.Get(t.Context(), object.Key)
			require.NoError(t, err)
			all = append(all, data...)
		}
		return all
	}
	return l
}

func diskLog(t *testing.T) *keyedLog {
	l := &keyedLog{T: t, clock: &atomic.Int64{}}
	l.clock.Store(1_760_000_000_000)
	disk, stop := memfs.New(), func() {}
	l.reopen = func() *partition.Log {
		config, epoch := topicconfig.Default(), int32(1)
		if l.log != nil {
			config, epoch = l.log.Config(), l.log.Offsets().LeaderEpoch+1
			disk = disk.Crash(memfs.CrashOptions{})
		}
		stop()
		o := partition.Options{
			Env: kafkalog.NewEnv(kafkalog.EnvOptions{FS: disk, Now: l.now}), Flusher: partition.NewFlusher(partition.FlusherOptions{}),
			Maintainer: partition.NewMaintainer(partition.MaintainerOptions{}), Now: l.now, Dir: "t-0", Topic: "t", Config: config,
			LeaderEpoch: epoch, RecoveryPoint: -1, HighWatermark: -1, LogStart: -1,
		}
		log, err := partition.Open(o)
		require.NoError(t, err)
		stop = func() { // without errors only if the power is on
			_ = log.Close()
			o.Maintainer.Close()
			o.Flusher.Close()
			_ = o.Env.Close()
		}
		return log
	}
	l.log = l.reopen()
	t.Cleanup(func() { stop() })
	l.seal = func() {
		_, err := l.log.Segments().Roll()
		require.NoError(t, err)
	}
	l.stored = func() (all []byte) {
		l.crash()
		entries, err := disk.List("t-0")
		require.NoError(t, err)
		for _, e := range entries {
			data, err := vfs.ReadFile(disk, "t-0/"+e.Name())
			require.True(t, err == nil || errors.Is(err, fs.ErrNotExist), err)
			all = append(all, data...)
		}
		return all
	}
	return l
}

func (l *keyedLog) now() time.Time { return time.UnixMilli(l.clock.Load()) }

func (l *keyedLog) advance(d time.Duration) { l.clock.Add(d.Milliseconds()) }

func (l *keyedLog) with(settings map[string]string) *keyedLog {
	c, err := l.log.Config().With(settings)
	require.NoError(l, err)
	l.log.SetConfig(c)
	return l
}

func (l *keyedLog) crash() {
	config := l.log.Config()
	l.log = l.reopen()
	l.log.SetConfig(config)
}

// build makes a batch of records that are written as "key=value", "key" for a tombstone, or "=value" without a key.
func (l *keyedLog) build(o batch.BuilderOptions, records ...string) batch.Batch {
	var all []batch.Record
	for _, r := range records {
		key, value, _ := bytes.Cut([]byte(r), []byte("="))
		if len(key) == 0 {
			key = nil
		}
		all = append(all, batch.Record{Timestamp: l.clock.Load(), Key: key, Value: value})
	}
	return buildBatch(l, o, all...)
}

func (l *keyedLog) write(b batch.Batch, o partition.AppendOptions) *partition.Append {
	if l.objects != nil && l.objects.writesArrow {
		return l.objects.appendArrow(l.Context(), b)
	}
	o.Acks, o.ProduceVersion, o.LeaderEpoch = -1, -1, l.log.Offsets().LeaderEpoch
	a, err := l.log.Append(l.Context(), b, o)
	require.NoError(l, err)
	require.NoError(l, a.Wait(l.Context()))
	return a
}

func (l *keyedLog) put(records ...string) {
	l.write(l.build(batch.BuilderOptions{}, records...), partition.AppendOptions{})
}

func (l *keyedLog) putInTxn(id int64, records ...string) {
	l.write(l.build(transactional(id, 0), records...), partition.AppendOptions{Coordinator: true})
}

func (l *keyedLog) endTxn(id int64, commit bool) {
	a, err := l.log.AppendMarker(l.Context(), partition.Marker{ProducerID: id, Commit: commit}, l.log.Offsets().LeaderEpoch)
	require.NoError(l, err)
	require.NoError(l, a.Wait(l.Context()))
}

// compact seals the log and runs a pass, due or not.
func (l *keyedLog) compact() kafkalog.CompactionResult {
	l.seal()
	done, err := l.log.Compact(l.Context(), kafkalog.CompactionOptions{})
	require.NoError(l, err)
	return done
}

func (l *keyedLog) due() bool {
	c, err := l.log.Cleanable()
	require.NoError(l, err)
	return c.Due
}

// consumer reads as a read_committed client does: like one, it relies on the abort markers.
type consumer struct {
	next int64
	seen []string // "offset:record"
}

// poll takes the records of one fetch, and returns its batches.
func (c *consumer) poll(l *keyedLog, maxBytes int) []batch.Batch {
	c.next = max(c.next, l.log.Offsets().LogStart)
	if c.next >= l.log.Offsets().LastStable {
		return nil
	}
	batches, aborted := (&fixture{t: l, tabletBackend: &tabletBackend{log: l.log}}).fetch(c.next, partition.ReadCommitted, maxBytes)
	require.NotEmpty(l, batches, "at offset %d", c.next)
	slices.SortFunc(aborted, func(a, b partition.AbortedTxn) int { return cmp.Compare(a.FirstOffset, b.FirstOffset) })
	skipping := map[int64]bool{}
	for _, b := range batches {
		for ; len(aborted) > 0 && aborted[0].FirstOffset <= b.LastOffset(); aborted = aborted[1:] {
			skipping[aborted[0].ProducerID] = true
		}
		if control, found, _ := b.Control(); found && control.Type == batch.Abort {
			delete(skipping, b.ProducerID())
		}
		if !b.Attributes().Control() && !skipping[b.ProducerID()] {
			c.take(l, b)
		}
		c.next = b.NextOffset()
	}
	return batches
}

func (c *consumer) take(l *keyedLog, b batch.Batch) {
	records := b.Records(batch.Limits{})
	defer records.Close()
	for records.Next() {
		r := records.Record()
		text := fmt.Sprintf("%d:%s", r.Offset, r.Key)
		if r.Value != nil {
			text += "=" + string(r.Value)
		}
		if r.Offset >= c.next {
			c.seen = append(c.seen, text)
		}
	}
	require.NoError(l, records.Err())
}

// drain polls up to the last stable offset.
func (c *consumer) drain(l *keyedLog) (batches []batch.Batch) {
	for more := c.poll(l, 1<<20); more != nil; more = c.poll(l, 1<<20) {
		batches = append(batches, more...)
	}
	return batches
}

func (l *keyedLog) committed() []string {
	var c consumer
	c.drain(l)
	return c.seen
}

// markers returns the offsets of the transaction markers.
func (l *keyedLog) markers() (offsets []int64) {
	for _, b := range new(consumer).drain(l) {
		if b.Attributes().Control() {
			offsets = append(offsets, b.BaseOffset())
		}
	}
	return offsets
}

// latest returns the last record of each key that is not deleted, sorted as text.
func latest(records []string) []string {
	table := map[string]string{}
	for _, r := range records {
		_, text, _ := strings.Cut(r, ":")
		key, _, live := strings.Cut(text, "=")
		table[key] = r
		if !live {
			delete(table, key)
		}
	}
	return slices.Sorted(maps.Values(table))
}
