package rebuild

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const modelColumns = "id int32, zone int32, n int64"

// modelRow is a row of the model. zone changes only while the table has its first key.
type modelRow struct{ id, zone, n int }

// model writes through writers that stay open across the swap, and remembers what they have acknowledged.
type model struct {
	rig      *rig
	random   *rand.Rand
	options  protocol.Options
	moves    bool // an update may change the zone
	upserts  *tableservice.Writer
	deletes  *tableservice.Writer
	log      []modelRow
	current  map[int]modelRow
	sequence int
}

func (m *model) send(w *tableservice.Writer, columns, rows string) bool {
	err := w.Write(m.rig.ctx, tableservice.Input{Rows: arrowtest.Rows(m.rig.t, arrowtest.Schema(columns), rows)})
	return assert.NoError(m.rig.t, err) && assert.NoError(m.rig.t, w.Flush())
}

func (m *model) step() bool {
	m.rig.node.Jump(time.Millisecond) // or a log's rows would all wait for the pause
	var texts []string
	deletes := len(m.options.PrimaryKey) > 0 && m.random.IntN(4) == 0
	for range 1 + m.random.IntN(6) {
		m.sequence++
		row := modelRow{id: m.random.IntN(40), n: m.sequence}
		stored, exists := m.current[row.id]
		row.zone = row.id % 3
		if exists && !m.moves {
			row.zone = stored.zone
		} else if m.moves {
			row.zone = m.random.IntN(3)
		}
		if len(m.options.PrimaryKey) == 0 {
			row.id = m.sequence
		}
		if deletes {
			texts = append(texts, fmt.Sprintf("[%d,%d]", row.id, row.zone))
			delete(m.current, row.id)
			continue
		}
		texts = append(texts, fmt.Sprintf("[%d,%d,%d]", row.id, row.zone, row.n))
		switch {
		case exists && m.options.Merge == protocol.MergeFirst:
			row = stored
		case exists && m.options.Aggregates != nil:
			row.n += stored.n
		}
		m.log = append(m.log, row)
		m.current[row.id] = row
	}
	if deletes {
		return m.send(m.deletes, "id int32, zone int32", strings.Join(texts, " "))
	}
	return m.send(m.upserts, modelColumns, strings.Join(texts, " "))
}

func (m *model) rows() string {
	var lines []string
	for _, row := range m.current {
		lines = append(lines, fmt.Sprintf("[%d,%d,%d]", row.id, row.zone, row.n))
	}
	slices.Sort(lines)
	return strings.Join(lines, " ")
}

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

func TestARebuildUnderWritesAndInterruptionsKeepsEveryRow(t *testing.T) {
	for seed := range sweep.Seeds(t, sweep.Count(12, 40)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 1))
			byID := []string{"id"}
			options := pick(random,
				protocol.Options{}, protocol.Options{BucketKey: byID}, protocol.Options{PartitionBy: []string{"zone"}},
				protocol.Options{PrimaryKey: byID}, protocol.Options{PrimaryKey: byID}, protocol.Options{PrimaryKey: byID, Merge: protocol.MergeFirst},
				protocol.Options{PrimaryKey: byID, Aggregates: map[string]string{"n": "sum"}},
				protocol.Options{PrimaryKey: []string{"zone", "id"}, PartitionBy: []string{"zone"}})
			options.Buckets = 1 + random.Int32N(3)
			shape := pick(random,
				protocol.Reshape{Types: columns("id int64")},
				protocol.Reshape{Rename: map[string]string{"n": "total"}},
				protocol.Reshape{PrimaryKey: byID, PartitionBy: []string{}, BucketKey: []string{}},
				protocol.Reshape{PrimaryKey: []string{"zone", "id"}, PartitionBy: []string{"zone"}})
			shape.Buckets = 1 + random.Int32N(4)
			run(t, modelColumns, options, func(t *testing.T, r *rig) { checkAgainstModel(t, r, random, options, shape) })
		})
	}
}

func checkAgainstModel(t *testing.T, r *rig, random *rand.Rand, options protocol.Options, shape protocol.Reshape) {
	m := &model{rig: r, random: rand.New(rand.NewPCG(random.Uint64(), 2)), options: options, current: map[int]modelRow{}, moves: len(options.PrimaryKey) == 1}
	open := func(columns string, deletes bool) *tableservice.Writer {
		command := flightrpc.Put{Op: flightrpc.OpAppendTable, Path: []string{"t"}, Delete: deletes}
		w, err := r.tables.Writes.OpenWriter(r.ctx, command, arrowtest.Schema(columns), tableservice.WriterOptions{})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, w.Close()) })
		return w
	}
	m.upserts = open(modelColumns, false)
	if len(options.PrimaryKey) > 0 {
		m.deletes = open("id int32, zone int32", true)
	}
	for range 20 {
		require.True(t, m.step())
	}

	// While rows move between the new keys, the swap is held back: afterwards a move would make a second row.
	release := r.holdBack()
	var settles, ends atomic.Bool
	var writing sync.WaitGroup
	writing.Go(func() {
		for !ends.Load() && m.step() {
			if settles.Swap(false) {
				m.moves = false
				release()
			}
			_ = backoff.Sleep(r.ctx, time.Duration(m.random.IntN(20_000))*time.Microsecond)
		}
	})
	defer writing.Wait()
	defer ends.Store(true)
	r.start(shape)
	for i := range 12 {
		r.pass(time.Duration(random.IntN(15_000)) * time.Microsecond)
		r.interrupt()
		settles.Store(settles.Load() || i == 6)
	}
	r.done()
	r.pass(50 * time.Millisecond)
	ends.Store(true)
	writing.Wait()

	require.Equal(t, m.rows(), r.rows())
	require.Equal(t, shape.Buckets, r.table().Buckets)
	require.Equal(t, []string{"tables/rebuilds/1"}, r.keys())
}
