package rebuild

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// agedRow is a row of a log, whose n rises with each one.
type agedRow struct {
	modelRow
	commitMs int64
}

// agedLog models a log table with the commit times of its rows.
type agedLog struct {
	rig     *rig
	random  *rand.Rand
	rows    map[int]agedRow // by n
	written int
}

const modelRetention = 4 * time.Hour

// write stores rows of different ids, since the order within a write is lost among buckets.
func (m *agedLog) write() {
	var texts []string
	for _, id := range m.random.Perm(8)[:1+m.random.IntN(6)] {
		m.written++
		row := agedRow{id: id, zone: m.random.IntN(9), n: m.written, commitMs: m.rig.node.Now().UnixMilli()}
		m.rows[row.n] = row
		texts = append(texts, fmt.Sprintf("[%d,%d,%d]", row.id, row.zone, row.n))
	}
	m.rig.write(modelColumns, strings.Join(texts, " "))
	m.rig.node.Jump(time.Duration(1+m.random.IntN(3)) * time.Millisecond)
}

func (m *agedLog) remove(goes func(agedRow) bool) {
	for n, row := range m.rows {
		if goes(row) {
			delete(m.rows, n)
		}
	}
}

// rebuild writes and interrupts while the rows are copied.
func (m *agedLog) rebuild(shape protocol.Reshape) {
	r := m.rig
	release := r.holdBack()
	r.start(shape)
	for range 4 {
		r.pass(time.Duration(m.random.IntN(30_000)) * time.Microsecond)
		r.interrupt()
		m.write()
	}
	release()
	r.done()
	record, err := r.service.find(r.table(), 0)
	require.NoError(r.t, err)
	require.Zero(r.t, record.Restarts)
}

func (m *agedLog) someTime() int64 {
	times := []int64{m.rig.node.Now().UnixMilli()}
	for n := range m.written + 1 {
		if row, exists := m.rows[n]; exists {
			times = append(times, row.commitMs)
		}
	}
	return pick(m.random, times...)
}

func (m *agedLog) step() {
	r := m.rig
	switch m.random.IntN(6) {
	case 0, 1:
		shape := pick(m.random, protocol.Reshape{BucketKey: []string{"id"}}, protocol.Reshape{BucketKey: []string{}},
			protocol.Reshape{PartitionBy: []string{"zone"}}, protocol.Reshape{PartitionBy: []string{"id"}}, protocol.Reshape{PartitionBy: []string{}})
		shape.Buckets = 1 + m.random.Int32N(3)
		m.rebuild(shape)
	case 2: // as DELETE does
		zone := m.random.IntN(9)
		m.rebuild(protocol.Reshape{Where: fmt.Sprint("zone != ", zone)})
		m.remove(func(row agedRow) bool { return row.zone == zone })
	case 3:
		before := min(m.someTime(), m.someTime())
		r.trimBefore(before)
		m.remove(func(row agedRow) bool { return row.commitMs < before })
	default:
		r.node.Jump(modelRetention*2/3 - 20*time.Minute)
		r.node.Pass(20 * time.Minute)
		cutoff := r.node.Now().Add(-modelRetention).UnixMilli()
		m.remove(func(row agedRow) bool { return row.commitMs < cutoff })
	}
}

// check compares the rows from a time on, and their commit times.
func (m *agedLog) check(fromMs int64) {
	r := m.rig
	var want, got []agedRow
	for _, row := range m.rows {
		if row.commitMs >= fromMs {
			want = append(want, row)
		}
	}
	plan, err := r.tables.Plans.Plan(r.ctx, "t", flightrpc.Selection{Timestamp: &fromMs})
	require.NoError(r.t, err)
	plan.KeepStoredBatches()
	require.NoError(r.t, r.tables.Scans.Read(r.ctx, plan, func(rows arrow.RecordBatch, info protocol.Batch) error {
		for _, line := range arrowtest.Lines(rows) {
			var values [3]int
			if err := json.Unmarshal([]byte(line), &values); err != nil {
				return err
			}
			got = append(got, agedRow{id: values[0], zone: values[1], n: values[2], commitMs: info.CommitTimestamp})
		}
		return nil
	}))
	require.ElementsMatch(r.t, want, got)
}

func (m *agedLog) checkKeep(keep string) {
	m.rebuild(protocol.Reshape{PrimaryKey: []string{"id"}, PartitionBy: []string{}, BucketKey: []string{}, Keep: keep})
	kept := &model{current: map[int]modelRow{}}
	for _, row := range m.rows {
		if other, exists := kept.current[row.id]; !exists || (row.n > other.n) == (keep == protocol.KeepLast) {
			kept.current[row.id] = row.modelRow
		}
	}
	require.Equal(m.rig.t, kept.rows(), m.rig.rows())
	changed, _ := m.rig.changedSince(0)
	for id, row := range kept.current {
		require.Equal(m.rig.t, m.rows[row.n], changed[id])
	}
}

func TestRowsKeepTheirAgeAndOrderThroughRebuilds(t *testing.T) {
	for seed := range sweep.Seeds(t, sweep.Count(2, 8)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			options := protocol.Options{Buckets: 3, BucketKey: []string{"id"}, RetentionMs: modelRetention.Milliseconds()}
			if seed%2 == 0 { // which has more buckets than open scans
				options.PartitionBy = []string{"zone"}
			}
			run(t, modelColumns, options, func(t *testing.T, r *rig) {
				m := &agedLog{rig: r, random: rand.New(rand.NewPCG(seed, 3)), rows: map[int]agedRow{}}
				for range 7 {
					for range 5 {
						m.write()
					}
					m.step()
					m.check(0)
					m.check(m.someTime())
				}
				m.checkKeep(pick(m.random, protocol.KeepFirst, protocol.KeepLast))
			})
		})
	}
}

func TestCopiedRowsThatExpireBeforeTheSwapAreStillCounted(t *testing.T) {
	const schema = "day int32"
	run(t, schema, protocol.Options{PartitionBy: []string{"day"}, RetentionMs: 60_000}, func(t *testing.T, r *rig) {
		r.write(schema, "[1] [2]")
		r.node.Jump(time.Second)
		release := r.holdBack()
		r.start(protocol.Reshape{})
		r.pass(time.Second)
		for range 10 {
			r.node.Pass(time.Minute)
		}
		r.write(schema, "[3]")
		release()
		r.done()
		require.Equal(t, "[3]", r.rows())
		require.EqualValues(t, 2, r.table().ID, "the copy has not begun again")
	})
}
