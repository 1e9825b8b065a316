package kvtablet

import (
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/memplan"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet/tablettest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore/mem"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	timeField    = 3
	expirySource = 7
)

var (
	// The second version drops a column, which moves the time column.
	timedVersions = []arrowcast.Version{
		arrowcast.Positional(arrowtest.Schema("k int64 not null, s string, n int64, at timestamp(ms)")),
		{ID: 1, Schema: arrowtest.Schema("k int64 not null, n int64, at timestamp(ms)"), Fields: []int32{0, 2, timeField}},
	}
	byLastWrite = RowTTL{Age: time.Hour, Field: LastWrite}
	byColumn    = RowTTL{Age: time.Hour, Field: timeField}
)

// expiringRig is a tablet with a time column, whose TTL, schema and clock a test changes.
type expiringRig struct {
	*rig
	ttl      atomic.Pointer[RowTTL]
	isPaused atomic.Bool
	newest   atomic.Int32
}

func newExpiringRig(t *testing.T, table protocol.Options, ttl RowTTL) *expiringRig {
	r := &expiringRig{rig: &rig{t: t, fixture: tablettest.New(t, timedVersions[0].Schema, timedVersions[1].Schema)}}
	r.ttl.Store(&ttl)
	env, err := NewEnv("", memplan.Plan{}, 0, &r.counters, slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	r.fixture.Options.Changelog = true
	table.PrimaryKey = []string{"k"}
	r.options = Options{
		Env: env, Name: "0", Log: r.fixture.Open(), Table: table, Objects: mem.New(), Prefix: "kv/", Store: r.fixture.Options.Store, ManifestKey: "manifest",
		Versions: func() []arrowcast.Version { return timedVersions[:r.newest.Load()+1] },
		Now:      r.fixture.Options.Now, RowTTL: func() RowTTL { return *r.ttl.Load() }, MayExpire: func() bool { return !r.isPaused.Load() },
	}
	require.NoError(t, r.reopen())
	t.Cleanup(func() {
		r.close()
		require.NoError(t, env.Close())
	})
	return r
}

func (r *expiringRig) nowMs() int64 { return r.fixture.Clock.Load() }

func (r *expiringRig) pass(d time.Duration) { r.fixture.Clock.Add(d.Milliseconds()) }

// writeOf takes rows of k, n and at.
func (r *expiringRig) writeOf(rows string) Write {
	columns := timedVersions[1]
	return Write{Rows: arrowtest.Rows(r.t, columns.Schema, rows), Columns: columns, WriterID: -1, Sequence: -1}
}

func (r *expiringRig) write(rows string) {
	require.NoError(r.t, r.submit(r.writeOf(rows)).Wait(r.t.Context()))
}

// writeNow gives some keys the present time.
func (r *expiringRig) writeNow(keys ...int) {
	var rows strings.Builder
	for _, k := range keys {
		fmt.Fprintf(&rows, "[%d,1,%d] ", k, r.nowMs())
	}
	r.write(rows.String())
}

func (r *expiringRig) expire() {
	for isDone := false; !isDone; {
		var err error
		isDone, err = r.Expire(r.t.Context(), Expiry{Source: expirySource})
		require.NoError(r.t, err)
	}
}

// beginPass finds the expired rows. The deletes of the last ones wait for finishDeletes.
func (r *expiringRig) beginPass() *expiryPass {
	ttl := *r.ttl.Load()
	p := &expiryPass{expirer: r.expirer, Expiry: Expiry{Source: expirySource}, ttl: ttl, cutoffMs: ttl.cutoffMs(r.options.Now())}
	_, err := p.sweep(r.t.Context())
	require.NoError(r.t, err)
	return p
}

func (r *expiringRig) keys() string {
	var keys []string
	for row := range strings.FieldsSeq(r.current()) {
		key, _, _ := strings.Cut(row[1:], ",")
		keys = append(keys, key)
	}
	return strings.Join(keys, " ")
}

func (r *expiringRig) mayHaveExpiredWhileClosed() bool {
	return MayHaveExpiredRows(r.options.Store, "manifest", r.options.Log.HighWatermark(), *r.ttl.Load(), r.options.Now())
}

func TestExpiry_ARowThatIsWrittenMeanwhileStays(t *testing.T) {
	for _, ttl := range []RowTTL{byLastWrite, byColumn} {
		r := newExpiringRig(t, protocol.Options{}, ttl)
		r.writeNow(1, 2, 3)
		r.pass(2 * time.Hour)
		p := r.beginPass()
		require.Len(t, p.expired, 3)
		r.writeNow(1)

		gate := faultstore.NewGate(faultstore.Writes)
		r.fixture.Objects.SetInjector(gate.Inject)
		r.submit(r.writeOf(fmt.Sprintf("[2,1,%d]", r.nowMs()))) // which is not durable yet
		err := p.submitDeletes(t.Context())
		gate.Open()
		require.NoError(t, err)
		require.NoError(t, p.finishDeletes(t.Context()))
		require.Equal(t, "1 2", r.keys())
	}
}

func TestExpiry_ADeleteGoesByTheTTLAndTheClockOfItsMoment(t *testing.T) {
	for name, change := range map[string]func(*expiringRig){
		"no TTL":         func(r *expiringRig) { r.ttl.Store(&RowTTL{}) },
		"a longer TTL":   func(r *expiringRig) { r.ttl.Store(&RowTTL{Age: 3 * time.Hour, Field: LastWrite}) },
		"a column":       func(r *expiringRig) { r.ttl.Store(&byColumn) },
		"a step back":    func(r *expiringRig) { r.pass(-2 * time.Hour) },
		"a doubted time": func(r *expiringRig) { r.isPaused.Store(true) },
	} {
		r := newExpiringRig(t, protocol.Options{}, byLastWrite)
		r.write("[1,1,null]")
		r.pass(2 * time.Hour)
		p := r.beginPass()
		change(r)
		err := p.finishDeletes(t.Context())
		require.Equal(t, r.isPaused.Load(), errors.Is(err, ErrExpiryPaused), name)
		require.Equal(t, "1", r.keys(), name)

		r.ttl.Store(&byLastWrite)
		r.isPaused.Store(false)
		r.pass(2 * time.Hour)
		r.expire()
		require.Empty(t, r.keys(), name)
	}
}

func TestExpiry_ReadsAsMuchInATableOfTenTimesTheRows(t *testing.T) {
	visits := func(rows int) int {
		r := newExpiringRig(t, protocol.Options{}, byColumn)
		var text strings.Builder
		for k := range rows {
			fmt.Fprintf(&text, "[%d,1,%d] ", k, r.nowMs())
		}
		r.write(text.String())
		r.write("[0,1,0]")
		r.expire() // which reads all rows once
		require.False(t, r.MayHaveExpired(0))
		for k := range 5 {
			r.write(fmt.Sprintf("[%d,1,0]", 1+k*rows/5))
		}
		p := r.beginPass()
		require.Len(t, p.expired, 5)
		return p.visits
	}
	require.LessOrEqual(t, visits(40_000), visits(4_000)+1)
}

func TestExpiry_RowsFromBeforeTheTTLAgeFromTheLastWriteWithoutOne(t *testing.T) {
	r := newExpiringRig(t, protocol.Options{}, RowTTL{})
	r.writeNow(1)
	r.pass(50 * time.Minute)
	r.writeNow(2)
	require.NoError(t, r.Trim(t.Context(), 2))
	r.ttl.Store(&byLastWrite)
	require.NoError(t, r.reopen())
	r.pass(50 * time.Minute)
	r.writeNow(3)
	r.expire()
	require.Equal(t, "1 2 3", r.keys())

	require.NoError(t, r.PrepareIdle(t.Context()))
	require.False(t, r.mayHaveExpiredWhileClosed())
	r.pass(11 * time.Minute)
	require.True(t, r.mayHaveExpiredWhileClosed())
	require.NoError(t, r.reopen())
	r.expire()
	require.Equal(t, "3", r.keys())
}

func TestExpiry_RowsAgeAlthoughCommitTimesLieInTheFuture(t *testing.T) {
	const year = 365 * 24 * time.Hour
	r := newExpiringRig(t, protocol.Options{}, byLastWrite)
	r.pass(year)
	r.writeNow(1)
	r.pass(-year)
	r.writeNow(2)
	r.pass(2 * time.Hour)
	r.expire()
	require.Equal(t, "1", r.keys())
}

func TestExpiry_RowsThatAreWrittenWhileItIsPausedAgeAlthoughCommitTimesLieInTheFuture(t *testing.T) {
	r := newExpiringRig(t, protocol.Options{}, byLastWrite)
	r.pass(1000 * time.Hour)
	r.writeNow(1)
	r.pass(-1000 * time.Hour)
	r.isPaused.Store(true)
	r.writeNow(1)
	r.isPaused.Store(false)
	r.pass(2 * time.Hour)
	r.expire()
	require.Empty(t, r.keys())
}

func TestExpiry_ABucketThatOpensWhileTheClockIsBehindKeepsTheAgesOfItsRows(t *testing.T) {
	for name, ttl := range map[string]RowTTL{"rows with write times": byLastWrite, "rows from before the TTL": {}} {
		r := newExpiringRig(t, protocol.Options{}, ttl)
		r.pass(1000 * time.Hour)
		r.writeNow(1)
		require.NoError(t, r.Snapshot(t.Context()))
		r.writeNow(2) // which is replayed
		r.ttl.Store(&byLastWrite)
		r.pass(-1000 * time.Hour)
		require.NoError(t, r.reopen())
		require.NoError(t, r.Snapshot(t.Context()))

		r.pass(1000*time.Hour + 50*time.Minute)
		require.NoError(t, r.reopen())
		r.expire()
		require.Equal(t, "1 2", r.keys(), name)
		require.False(t, r.MayHaveExpired(0), name)
		r.pass(11 * time.Minute)
		r.expire()
		require.Empty(t, r.keys(), name)
	}
}

func TestExpiry_TimesOfEveryTypeAreInMilliseconds(t *testing.T) {
	const dayMs = 86_400_000
	for _, c := range []struct {
		kind        string
		value, want int64
	}{
		{"timestamp(s)", 3, 3000}, {"timestamp(ms, UTC)", -3, -3}, {"timestamp(us)", 3999, 3}, {"timestamp(ns)", 3_000_000, 3},
		{"timestamp(s)", math.MaxInt64, math.MaxInt64 / 1000 * 1000}, {"date", 2, 3 * dayMs}, {"date", -1, 0}, {"string", 1, neverMs},
	} {
		kind := arrowtest.Schema("c " + c.kind).Field(0).Type
		require.Equal(t, c.want, timeInCell(kind, binary.LittleEndian.AppendUint64(nil, uint64(c.value))), c.kind)
		require.Equal(t, neverMs, timeInCell(kind, nil))
	}
}
