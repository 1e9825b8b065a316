package kvtablet

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/memplan"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet/tablettest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/testing/orders"
	"github.com/tidemark-io/tidemark/objstore/mem"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// The changelog is trimmed, so only the snapshot has the older rows. Faults affect the snapshot's objects and its manifest.
func TestEveryOrderOfASnapshotAndTheNextLeadersDownload(t *testing.T) {
	orders.Explore(t, orders.DefaultBound(), func(w *orders.World) {
		b := &keyedBucket{world: w, log: tablettest.New(w.T, version.Schema), objects: mem.NewBucket(time.Now)}
		b.log.Options.Changelog = true
		first, second, last := &leader{bucket: b, name: "A"}, &leader{bucket: b, name: "B"}, &leader{bucket: b, name: "D"}
		w.Prepare("A stores a snapshot", func(ctx context.Context) {
			first.takeOver(ctx)
			first.write(ctx)
			first.replaceSnapshot(ctx)
			first.write(ctx)
		})
		w.Step("A", "replaces the snapshot's files, and writes", func(ctx context.Context) {
			first.replaceSnapshot(ctx)
			first.write(ctx)
		})
		w.Step("B", "takes over, downloads, and writes", func(ctx context.Context) {
			second.takeOver(ctx)
			second.write(ctx)
		})
		w.Step("A", "stores a snapshot", first.snapshot)
		w.Step("B", "replaces the snapshot's files", second.replaceSnapshot)
		w.Settle()
		w.Prepare("D takes over and reads", func(ctx context.Context) {
			last.takeOver(ctx)
			last.write(ctx)
			last.check()
		})
	})
}

// A leader that was replaced still finds the rows expired, and stores what it knows of their times.
func TestEveryOrderOfAnExpiryAndTheNextLeadersWrites(t *testing.T) {
	orders.Explore(t, orders.DefaultBound(), func(w *orders.World) {
		b := &keyedBucket{world: w, log: tablettest.New(w.T, version.Schema), objects: mem.NewBucket(time.Now), ttl: byLastWrite}
		b.log.Options.Changelog = true
		first, second, last := &leader{bucket: b, name: "A"}, &leader{bucket: b, name: "B"}, &leader{bucket: b, name: "D"}
		w.Prepare("A writes rows, which expire", func(ctx context.Context) {
			first.takeOver(ctx)
			first.write(ctx)
			first.replaceSnapshot(ctx)
			first.write(ctx)
			b.expireAll()
		})
		w.Step("A", "stores a snapshot, and deletes the rows", func(ctx context.Context) {
			first.snapshot(ctx)
			first.expire(ctx)
		})
		w.Step("B", "takes over, gets the copy of an expired row, and writes", func(ctx context.Context) {
			second.takeOver(ctx)
			second.copyExpiredRow(ctx)
			second.write(ctx)
		})
		w.Step("A", "deletes the rows, and becomes idle", func(ctx context.Context) {
			first.expire(ctx)
			first.note("PrepareIdle", first.tablet.PrepareIdle(ctx))
		})
		w.Step("B", "deletes the rows, and replaces the snapshot's files", func(ctx context.Context) {
			second.expire(ctx)
			second.replaceSnapshot(ctx)
		})
		w.Settle()
		w.Prepare("D takes over, and lets all rows expire", func(ctx context.Context) {
			last.takeOver(ctx)
			last.expire(ctx)
			last.check()
			if last.err == nil {
				last.checkExpiry(ctx)
			}
		})
	})
}

// expireAll moves the clock beyond the TTL of all rows.
func (b *keyedBucket) expireAll() {
	b.log.Clock.Add(2 * b.ttl.Age.Milliseconds())
	b.acknowledged = nil
}

// copyExpiredRow writes a row of A as a rebuild would, with the time of its last write.
func (l *leader) copyExpiredRow(ctx context.Context) {
	if l.tablet == nil {
		return
	}
	b := l.bucket
	written := b.log.Options.Now().Add(-2 * b.ttl.Age)
	source := &arrowbatch.Source{ID: expirySource + 1, Ranges: []arrowbatch.SourceRange{WrittenAt(written.UnixMilli())}}
	rows := arrowtest.Rows(b.world.T, version.Schema, `[99,0,"A"]`)
	pending, err := l.tablet.Submit(ctx, Write{Rows: rows, Columns: version, WriterID: -1, Sequence: -1, Source: source})
	if l.note("Submit", err) {
		l.note("Wait", pending.Wait(ctx))
	}
}

func (l *leader) expire(ctx context.Context) {
	if l.tablet != nil {
		_, err := l.tablet.Expire(ctx, Expiry{Source: expirySource})
		l.note("Expire", err)
	}
}

// checkExpiry requires that only B's rows are left, and that they expire in turn.
func (l *leader) checkExpiry(ctx context.Context) {
	b, r := l.bucket, &rig{Tablet: l.tablet, t: l.bucket.world.T}
	rows := r.current()
	if strings.Contains(rows, `"A"`) || (b.acknowledged != nil && !strings.HasPrefix(rows, "[0,")) {
		b.world.Failf("the rows of A have expired, and those of B have not, but the rows are %s", rows)
	}
	b.expireAll()
	if rows != "" && !MayHaveExpiredRows(b.log.Options.Store, "manifest", l.tablet.Applied(), b.ttl, b.log.Options.Now()) {
		b.world.Failf("the manifest hides that %s have expired", rows)
	}
	l.expire(ctx)
	if rows := r.current(); rows != "" {
		b.world.Failf("%s do not expire", rows)
	}
}

// keyedBucket is what the leaders of a scene share.
type keyedBucket struct {
	world   *orders.World
	log     *tablettest.Fixture
	objects *mem.Bucket
	ttl     RowTTL

	mu           sync.Mutex
	writes       int
	acknowledged []string
}

type leader struct {
	bucket *keyedBucket
	name   string
	tablet *Tablet
	err    error // of the last call
}

// note reports whether a call has succeeded.
func (l *leader) note(call string, err error) bool {
	l.err = err
	if errors.Is(err, logtablet.ErrDataLoss) {
		l.bucket.world.Failf("%s: %s: %v", l.name, call, err)
	} else if err != nil {
		l.bucket.world.Logf("  %s: %s: %v", l.name, call, err)
	}
	return err == nil
}

func (l *leader) takeOver(ctx context.Context) {
	b := l.bucket
	env, err := NewEnv("", memplan.Plan{}, 0, &Counters{}, slog.New(slog.DiscardHandler))
	require.NoError(b.world.T, err)
	env.minBackgroundBytes = 1
	b.world.Cleanup(func() { _ = env.Close() })
	b.log.Start(1)
	opened, err := Open(ctx, Options{
		Env: env, Name: "0", Log: b.log.Open(), Table: protocol.Options{PrimaryKey: []string{"k"}},
		Versions: func() []arrowcast.Version { return []arrowcast.Version{version} },
		Objects:  b.world.Store(l.name, b.objects.Open()), Prefix: "kv/",
		Store: orderedManifests{Store: b.log.Options.Store, leader: l}, ManifestKey: "manifest",
		Now: b.log.Options.Now, RowTTL: func() RowTTL { return b.ttl },
	})
	if l.note("Open", err) {
		l.tablet = opened
		b.world.Cleanup(func() { _ = opened.Close() })
	}
}

// write adds a row, and replaces the one with key 0.
func (l *leader) write(ctx context.Context) {
	if l.tablet == nil {
		return
	}
	b := l.bucket
	b.mu.Lock()
	b.writes++
	row, replaced := fmt.Sprintf(`[%d,0,%q]`, b.writes, l.name), fmt.Sprintf(`[0,%d,%q]`, b.writes, l.name)
	b.mu.Unlock()
	rows := arrowtest.Rows(b.world.T, version.Schema, replaced+" "+row)
	pending, err := l.tablet.Submit(ctx, Write{Rows: rows, Columns: version, WriterID: -1, Sequence: -1})
	if l.note("Submit", err) && l.note("Wait", pending.Wait(ctx)) {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.acknowledged = append(b.acknowledged, row)
	}
}

func (l *leader) snapshot(ctx context.Context) {
	l.note("Snapshot", l.tablet.Snapshot(ctx))
}

func (l *leader) replaceSnapshot(ctx context.Context) {
	if l.tablet != nil && l.note("Trim", l.tablet.Trim(ctx, l.tablet.o.Log.HighWatermark())) {
		l.note("Purge", l.tablet.Purge(ctx))
	}
}

func (l *leader) check() {
	b := l.bucket
	if l.err != nil {
		b.world.Failf("nobody can write after the faults have ended: %v", l.err)
		return
	}
	rows := (&rig{Tablet: l.tablet, t: b.world.T}).current()
	for _, row := range b.acknowledged {
		if !slices.Contains(strings.Fields(rows), row) {
			b.world.Failf("%s was acknowledged, and the rows are %s", row, rows)
		}
	}
}

type orderedManifests struct {
	logtablet.Store
	leader *leader
}

func (m orderedManifests) Swap(ctx context.Context, key string, expected uint64, value []byte) (uint64, error) {
	var version uint64
	err := m.leader.bucket.world.ChangeMetadata(ctx, m.leader.name, func() (err error) {
		version, err = m.Store.Swap(ctx, key, expected, value)
		return err
	})
	if err != nil {
		return 0, err
	}
	return version, nil
}
