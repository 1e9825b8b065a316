package replay

import (
	"context"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/job/ingest/reason"
	testsweep "github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// The model is that an event counts unless it is in the errors table, and that the events of a key apply in the order of their times.
func TestReplaysUnderCrashesAndOtherWritersAgreeWithAModel(t *testing.T) {
	tables := []protocol.Options{keyed, keyed, {Buckets: 1}, {PrimaryKey: []string{"k"}, VersionColumn: "id", Buckets: 1}}
	for seed := range testsweep.Seeds(t, testsweep.Count(12, 24)) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			random := rand.New(rand.NewPCG(seed, 0))
			withRig(t, tables[seed%uint64(len(tables))], func(r *rig) {
				r.isUntallied = seed%3 == 0
				if seed%5 < 2 { // which must keep no more records in the errors table
					r.unrecordedUntilMs = math.MaxInt64
				}
				m := &model{rig: r, random: random}
				r.sweepRows = []int64{4, 1000}[random.IntN(2)]
				for range 3 {
					m.ingest()
					r.width++
					m.replayAndCheck()
				}
			})
		})
	}
}

type model struct {
	*rig
	random *rand.Rand
}

func (m *model) ingest() {
	for range 25 {
		e := event{key: m.random.Int64N(8), deletes: m.random.IntN(5) == 0, width: m.random.IntN(m.width + 3)}
		switch chance := m.random.IntN(100); {
		case chance < 2:
			m.retained = max(m.retained, m.random.Int64N(int64(len(m.events)+1)))
		case chance < 10:
			m.writeAsAnother()
		default:
			m.produce(m.random.Int32N(partitions), e)
		}
	}
}

// writeAsAnother deletes no absent key, which would leave no trace.
func (m *model) writeAsAnother() {
	e := event{key: m.random.Int64N(8)}
	if m.table.Keyed() && m.random.IntN(2) == 0 {
		_, e.deletes = m.rows()[e.key]
	}
	m.overwrite(e)
}

// replayWithFaults reports whether an attempt has failed.
func (m *model) replayWithFaults() (hasCrashed bool) {
	crashes := m.random.IntN(2) * 4
	m.begin()
	for !m.state.Done {
		ctx, crash := context.WithCancel(m.ctx)
		m.between = func() {
			switch chance := m.random.IntN(30); {
			case chance == 0:
				m.writeAsAnother()
			case chance < 4 && crashes > 0:
				crashes--
				crash()
			}
		}
		err := m.attempt(ctx)
		if ctx.Err() == nil {
			require.NoError(m.t, err)
		}
		hasCrashed = hasCrashed || err != nil
		crash()
		synctest.Wait()
	}
	m.between = func() {}
	return hasCrashed
}

func (m *model) replayAndCheck() {
	t := m.t
	before := m.kept(m.state.Run)
	hasCrashed := m.replayWithFaults()
	after := m.kept(m.state.Run)
	require.Empty(t, m.kept(m.state.From))

	newest := map[int64]*event{}
	var appended []int64
	for _, e := range m.events {
		if _, isKept := after[e]; !isKept {
			newest[e.key] = e
			if !e.deletes {
				appended = append(appended, e.id)
			}
		}
	}
	var logged []int64
	var changes, upsertsThatLeft int64
	m.scan(flightrpc.Scan{Offset: new(int64), MarkSource: true}, func(_, id int64, change byte, source uint64) {
		if change == arrowbatch.UpdateBefore {
			return
		}
		if change != arrowbatch.Delete {
			logged = append(logged, id)
		}
		if source == m.state.Run {
			changes++
			if _, isKept := after[m.events[id]]; !isKept && change != arrowbatch.Delete {
				upsertsThatLeft++
			}
		}
	})
	slices.Sort(logged)
	require.Equal(t, logged, slices.Compact(slices.Clone(logged)), "no record is stored twice")
	if m.table.Keyed() {
		m.checkRows(newest)
	} else {
		require.Equal(t, appended, logged)
	}

	superseded := int64(0)
	for _, e := range slices.SortedFunc(maps.Keys(after), func(a, b *event) int { return int(a.id - b.id) }) {
		why := after[e]
		require.Contains(t, before, e)
		switch {
		case why.Code.IsSuperseded():
			superseded++
			require.Greater(t, newest[e.key].id, e.id, why.Text)
		case strings.Contains(why.Text, "replaces only a part"):
			require.True(t, e.deletes && m.table.UpsertsCommute())
			require.Greater(t, newest[e.key].id, e.id)
		case why.Code == reason.OrderUnknown:
			require.Less(t, e.id, m.retained, why.Text)
		default:
			require.Greater(t, e.width, m.width, why.Text)
		}
	}
	require.EqualValues(t, len(after), m.state.Kept)
	require.Equal(t, superseded, m.state.Superseded)
	require.EqualValues(t, len(before), m.state.Moved+m.state.Skipped+m.state.Kept)
	// An attempt cannot tell which record of a key an interrupted one has stored.
	if hasCrashed && m.table.Keyed() {
		require.GreaterOrEqual(t, m.state.Moved, upsertsThatLeft)
	} else {
		require.Equal(t, changes, m.state.Moved)
	}
}

func (m *model) checkRows(newest map[int64]*event) {
	want := map[int64]int64{}
	for key, e := range newest {
		if !e.deletes {
			want[key] = e.id
		}
	}
	require.Equal(m.t, want, m.rows())
}
