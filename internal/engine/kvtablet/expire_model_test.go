package kvtablet

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// expiryModel follows the changelog as a consumer does, and judges each delete of an expiry.
type expiryModel struct {
	*expiringRig
	random *rand.Rand

	copied   map[int64]modelRow
	read     int64 // the next offset
	latestMs int64 // of any change
	expired  int
}

type modelRow struct {
	columnMs, writtenMs int64
	// isDated means that the table has counted from the last write ever since, so that it must know writtenMs exactly.
	isDated bool
}

// timeOf returns the bounds of the time that the tablet may have for a row.
func (m *expiryModel) timeOf(row modelRow) (earliestMs, latestMs int64) {
	switch ttl := m.ttl.Load(); {
	case !ttl.IsSet():
		return neverMs, neverMs
	case ttl.Field == timeField:
		return row.columnMs, row.columnMs
	case row.isDated:
		return row.writtenMs, row.writtenMs
	}
	return row.writtenMs, m.latestMs
}

func (m *expiryModel) cutoffMs() int64 { return m.nowMs() - m.ttl.Load().Age.Milliseconds() }

// follow must be called before the TTL or the clock changes.
func (m *expiryModel) follow() {
	require.NoError(m.t, m.AwaitSubmitted(m.t.Context()))
	for m.read < m.options.Log.HighWatermark() {
		read, err := m.options.Log.Read(m.t.Context(), logtablet.ReadRequest{From: m.read, To: math.MaxInt64, MaxBytes: 1 << 30})
		require.NoError(m.t, err)
		for _, b := range read.Batches {
			m.followBatch(b)
		}
		m.read = read.Next
	}
	require.Equal(m.t, slices.Sorted(maps.Keys(m.copied)), m.storedKeys())
}

func (m *expiryModel) storedKeys() (keys []int64) {
	scan, err := m.Scan()
	require.NoError(m.t, err)
	defer scan.Close()
	for !scan.Done() {
		rows, err := scan.Next(math.MaxInt64)
		require.NoError(m.t, err)
		keys = append(keys, rows.Column(0).(*array.Int64).Int64Values()...)
	}
	return keys
}

func (m *expiryModel) followBatch(b arrowbatch.Batch) {
	rows, err := m.options.decode(b)
	require.NoError(m.t, err)
	m.latestMs = b.Header().Timestamp
	keys, times := rows.Column(0).(*array.Int64), rows.Column(int(rows.NumCols())-1).(*array.Timestamp)
	for i, change := range b.Changes() {
		k := keys.Value(i)
		if b.Source() != nil {
			row, exists := m.copied[k]
			earliestMs, _ := m.timeOf(row)
			require.True(m.t, exists && change == arrowbatch.Delete && !m.isPaused.Load(), "key %d", k)
			require.Less(m.t, earliestMs, m.cutoffMs(), "key %d has not expired", k)
			m.expired++
		}
		row := modelRow{columnMs: int64(times.Value(i)), writtenMs: m.nowMs(), isDated: m.ttl.Load().storesWriteTimes()}
		if times.IsNull(i) {
			row.columnMs = neverMs
		}
		m.copied[k] = row
		if change == arrowbatch.Delete {
			delete(m.copied, k)
		}
	}
}

func (m *expiryModel) overdue() (keys []int64) {
	for k, row := range m.copied {
		if _, latestMs := m.timeOf(row); latestMs < m.cutoffMs() {
			keys = append(keys, k)
		}
	}
	return keys
}

// writeSome writes or deletes neighbouring or scattered keys, with times from long ago to the future.
func (m *expiryModel) writeSome() {
	const keys = 8 * rangeRows
	var rows strings.Builder
	var changes []byte
	k, stride := m.random.IntN(keys), 1+m.random.IntN(2)*m.random.IntN(keys)
	for range 1 + m.random.IntN(1+m.random.IntN(2)*4*rangeRows) {
		k = (k + stride) % keys
		at := fmt.Sprint(m.nowMs() + m.random.Int64N(20_000))
		switch m.random.IntN(200) {
		case 0, 1:
			at = "null"
		case 2, 3:
			at = fmt.Sprint(m.nowMs() + (m.random.Int64N(400)-200)*60_000)
		}
		fmt.Fprintf(&rows, "[%d,%d,%s] ", k, m.nowMs()/60_000-m.random.Int64N(30), at)
		changes = append(changes, arrowbatch.Insert)
		if m.random.IntN(20) == 0 {
			changes[len(changes)-1] = arrowbatch.Delete
		}
	}
	w := m.writeOf(rows.String())
	w.Changes = changes
	m.submit(w)
}

// kill loses the local files, and the changes that are not durable.
func (m *expiryModel) kill() {
	m.fixture.Start(1)
	m.options.Log = m.fixture.Open()
	require.NoError(m.t, m.reopen())
}

func (m *expiryModel) changeTTL() {
	before := m.ttl.Load()
	ttl := []RowTTL{{}, byLastWrite, byLastWrite, byColumn, byColumn}[m.random.IntN(5)]
	ttl.Age *= time.Duration(1 + m.random.IntN(2))
	for k, row := range m.copied {
		row.isDated = row.isDated && before.storesWriteTimes() && ttl.storesWriteTimes()
		m.copied[k] = row
	}
	m.ttl.Store(&ttl)
}

func (m *expiryModel) step() {
	ctx := m.t.Context()
	switch n := m.random.IntN(20); {
	case n < 5:
		m.writeSome()
	case n < 9:
		m.pass(time.Duration(m.random.Int64N(50*60_000)) * time.Millisecond)
		require.True(m.t, m.overdue() == nil || (m.MayHaveExpired(0) && m.mayHaveExpiredWhileClosed()))
	case n < 12:
		m.expire()
		m.follow()
		require.Empty(m.t, m.overdue())
		require.False(m.t, m.MayHaveExpired(0))
	case n < 15 && m.ttl.Load().IsSet():
		p := m.beginPass()
		m.writeSome()
		require.NoError(m.t, p.submitDeletes(ctx))
		if n == 14 {
			m.kill()
		}
	case n == 15:
		m.isPaused.Store(true)
		_, err := m.Expire(ctx, Expiry{Source: expirySource})
		require.True(m.t, err == nil || errors.Is(err, ErrExpiryPaused))
		m.follow()
		m.isPaused.Store(false)
	case n == 16:
		m.changeTTL()
	case n == 17:
		require.NoError(m.t, m.PrepareIdle(ctx))
		require.NoError(m.t, m.reopen())
	case n == 18:
		m.newest.Store(max(m.newest.Load(), m.random.Int32N(2)))
		require.NoError(m.t, m.Trim(ctx, m.read))
		_, err := m.Erase(ctx)
		require.NoError(m.t, err)
	default:
		m.kill()
	}
	m.follow()
}

func TestExpiry_DeletesExactlyTheExpiredRowsThroughKillsAndChangesOfTheTTL(t *testing.T) {
	tables := []protocol.Options{{}, {Merge: protocol.MergeFirst}, versioned, {Aggregates: map[string]string{"n": "sum"}}}
	expired := 0
	for seed := range sweep.Seeds(t, sweep.Count(8, 80)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r := newExpiringRig(t, tables[seed%4], []RowTTL{byLastWrite, byColumn}[seed/4%2])
			r.close()
			r.options.Env.maxBufferBytes = 32 << 10
			require.NoError(t, r.reopen())
			m := &expiryModel{expiringRig: r, random: rand.New(rand.NewPCG(seed, 0)), copied: map[int64]modelRow{}}
			for range sweep.Count(60, 120) {
				m.step()
			}
			expired += m.expired
		})
	}
	require.Greater(t, expired, 1000)
}
