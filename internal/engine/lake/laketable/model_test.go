package laketable_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketable"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
)

// model runs rounds that fail at random steps, with two nodes that each have an index, against logs kept in memory.
type model struct {
	*fixture
	r       *rand.Rand
	faults  *faultstore.Store
	indexes []*laketable.Index
	sweeper laketable.Sweeper

	logs          map[laketable.Bucket]*modelLog
	lastPartition int64
	sorts         bool               // the sort order and the Bloom filters change at random
	expected      map[int64][]string // rows by snapshot id
}

type modelLog struct {
	batches []laketable.Batch
	events  []event // by offset
	start   int64
}

type event struct {
	key, value, time int64
	change           byte
}

func newModel(t *testing.T, seed uint64, primaryKey ...string) *model {
	m := &model{fixture: newFixture(t, arrowtest.Schema("p int64 not null, k int64 not null, v int32"), primaryKey...), r: rand.New(rand.NewPCG(4, seed))}
	m.def.PartitionBy = []laketable.PartitionField{{Column: "p"}}
	m.policy.MaxSnapshots, m.policy.Grace, m.policy.TargetFileBytes = 6, 3*time.Minute, 256<<10
	m.faults = faultstore.New(m.storage.Store, nil)
	m.use(laketable.Storage{Store: m.faults, Prefix: m.storage.Prefix, URL: m.storage.URL, Metrics: m.storage.Metrics}, "")
	for range 2 {
		m.newIndex("")
		m.indexes = append(m.indexes, m.index)
	}
	m.logs, m.expected = map[laketable.Bucket]*modelLog{first: {}}, map[int64][]string{}
	return m
}

func (m *model) keyed() bool { return len(m.def.PrimaryKey) > 0 }

func (m *model) buckets() []laketable.Bucket {
	return slices.SortedFunc(maps.Keys(m.logs), func(a, b laketable.Bucket) int { return int(a.Partition - b.Partition) })
}

func (m *model) line(b laketable.Bucket, e event) string {
	return fmt.Sprintf("[%d,%d,%d%s]", b.Partition, e.key, e.value, strings.Repeat(",null", m.newest().Schema.NumFields()-3))
}

func (m *model) produce(b laketable.Bucket) {
	log := m.logs[b]
	batch := laketable.Batch{SchemaID: m.newest().ID, Offset: int64(len(log.events)), Time: m.now.UnixMilli()}
	var lines []string
	for range 1 + m.r.IntN(12) {
		e := event{key: m.r.Int64N(60), value: m.r.Int64N(1000), time: batch.Time}
		if m.keyed() {
			e.change = []byte{arrowbatch.Insert, arrowbatch.UpdateBefore, arrowbatch.UpdateAfter, arrowbatch.Delete}[m.r.IntN(4)]
			batch.Changes = append(batch.Changes, e.change)
		}
		log.events, lines = append(log.events, e), append(lines, m.line(b, e))
	}
	batch.Rows = m.rows(strings.Join(lines, " "))
	log.batches = append(log.batches, batch)
}

// rowsAt returns what a bucket has when it reflects the offsets [from, to).
func (m *model) rowsAt(b laketable.Bucket, from, to int64) (lines []string) {
	current := map[int64]string{}
	for _, e := range m.logs[b].events[from:to] {
		switch e.change {
		case arrowbatch.Append:
			lines = append(lines, m.line(b, e))
		case arrowbatch.Insert, arrowbatch.UpdateAfter:
			current[e.key] = m.line(b, e)
		case arrowbatch.Delete:
			delete(current, e.key)
		}
	}
	return append(lines, slices.Sorted(maps.Values(current))...)
}

func (m *model) changeTable() {
	m.now = m.now.Add(time.Minute)
	buckets := m.buckets()
	b := buckets[m.r.IntN(len(buckets))]
	switch log := m.logs[b]; m.r.IntN(30) {
	case 0, 1:
		m.lastPartition++
		m.logs[laketable.Bucket{Partition: m.lastPartition}] = &modelLog{}
		if len(buckets) == 3 {
			delete(m.logs, b)
		}
	case 2, 3, 4, 5:
		log.start += m.r.Int64N(int64(len(log.events)) - log.start + 1)
	case 6:
		m.alter(arrowtest.Schema("p int64 not null, k int64 not null, v int64" + []string{"", ", extra string"}[m.r.IntN(2)]))
	case 7:
		m.use(m.storage, m.table.Pointer())
		m.sweeper = laketable.Sweeper{}
	case 8, 9, 10:
		if m.sorts {
			m.def.SortBy = [][]string{nil, {"k"}, {"v"}, {"extra", "k", "v"}}[m.r.IntN(4)]
			m.def.BloomFilter = [][]string{nil, {"k", "extra"}}[m.r.IntN(2)]
		}
	}
	for _, b := range m.buckets() {
		for range m.r.IntN(3) {
			m.produce(b)
		}
	}
}

func (m *model) changeOf(b laketable.Bucket) (laketable.Change, error) {
	log, offset := m.logs[b], m.table.Offset(b)
	if end := int64(len(log.events)); m.keyed() && log.start > offset {
		rows := m.rows(strings.Join(m.rowsAt(b, 0, end), " "))
		return m.table.Replace(m.ctx, m.def, b, sourceOf(m.batch(b, rows)), end)
	}
	batches := slices.DeleteFunc(slices.Clone(log.batches), func(batch laketable.Batch) bool {
		return batch.Offset+batch.Rows.NumRows() <= max(offset, log.start)
	})
	options := laketable.AppendOptions{Index: m.indexes[m.r.IntN(2)], MaxBytes: 1 + m.r.Int64N(4000)}
	return m.table.Append(m.ctx, m.def, b, sourceOf(batches...), options)
}

// round returns the error of the store. Its pointer is sometimes lost, as by an owner that is fenced.
func (m *model) round(plan func() ([]laketable.Change, error)) error {
	changes, err := plan()
	if err != nil {
		return err
	}
	next, err := m.table.Commit(m.ctx, m.def, changes, m.policy)
	if err == nil && m.r.IntN(10) > 0 {
		m.table = next
	}
	return err
}

func (m *model) appendAll() (changes []laketable.Change, err error) {
	for _, b := range m.buckets() {
		change, err := m.changeOf(b)
		if err != nil {
			return nil, err
		}
		changes = append(changes, change)
	}
	return changes, nil
}

func (m *model) maintainAll() ([]laketable.Change, error) {
	return m.maintenance(laketable.Compact, func(b laketable.Bucket) (int64, bool) {
		if log := m.logs[b]; log != nil {
			return log.start, true
		}
		return 0, false
	})
}

func (m *model) step() {
	m.changeTable()
	inject := []func(int, error) faultstore.Injector{faultstore.FailNth, faultstore.LoseReply}[m.r.IntN(2)]
	m.faults.SetInjector(inject(1+m.r.IntN(150), objstore.ErrTransient))
	err := m.round(m.appendAll)
	before := m.table
	if err == nil {
		err = m.round(m.maintainAll)
	}
	maintained := m.table != before
	if err == nil {
		_, err = m.sweeper.Sweep(m.ctx, m.table, m.policy)
	}
	m.faults.SetInjector(nil)
	if err != nil {
		require.ErrorIs(m, err, objstore.ErrTransient)
	}
	if maintained {
		m.check()
	}
}

// check compares the table with the logs after a round of maintenance, and the oldest snapshot with what it was.
func (m *model) check() {
	var want []string
	engine := m.engine()
	for _, b := range m.buckets() {
		log, offset := m.logs[b], m.table.Offset(b)
		require.Equal(m, offset, engine.Offsets(engine.Current())[b.String()])
		if m.keyed() {
			want = append(want, m.rowsAt(b, 0, offset)...)
			continue
		}
		require.Equal(m, log.start, m.table.Start(b))
		want = append(want, m.rowsAt(b, log.start, offset)...)
		m.checkRead(b, log, offset)
	}
	slices.Sort(want)
	require.Equal(m, want, slices.Sorted(slices.Values(engine.Lines(engine.Current()))))
	require.EqualValues(m, len(want), m.table.Stats().Rows)
	engine.RequireSorted()
	m.expected[engine.Current().ID] = want
	oldest := slices.Sorted(slices.Values(engine.Lines(engine.Snapshots[0])))
	if was, known := m.expected[engine.Snapshots[0].ID]; known {
		require.Equal(m, was, oldest)
	}
}

func (m *model) checkRead(b laketable.Bucket, log *modelLog, end int64) {
	from := log.start + m.r.Int64N(end-log.start+1)
	to := from + m.r.Int64N(end-from+1)
	all, _ := m.read(b, laketable.ReadOptions{From: from, To: to, Columns: m.newest(), Times: true})
	var lines []string
	for _, rows := range all {
		lines = append(lines, arrowtest.Lines(rows.Batch)...)
		for i, ms := range rows.Times {
			require.Equal(m, log.events[rows.Offset+int64(i)].time, ms)
		}
	}
	require.Equal(m, m.rowsAt(b, from, to), lines)
	ms, want := m.now.Add(-time.Duration(m.r.IntN(60))*30*time.Second).UnixMilli(), log.start
	for want < end && log.events[want].time < ms {
		want++
	}
	offset, found, err := m.table.OffsetForTime(m.ctx, m.def, b, ms)
	require.NoError(m, err)
	require.Equal(m, []any{want, want < end}, []any{offset, found})
}

func TestRoundsWithFaultsKeepEachRowOnceAndFilesLevelOff(t *testing.T) {
	for name, primaryKey := range map[string][]string{"log": nil, "keyed": {"p", "k"}} {
		t.Run(name, func(t *testing.T) {
			m := newModel(t, 1, primaryKey...)
			for range 50 {
				m.step()
				stats := m.table.Stats()
				require.LessOrEqual(t, stats.DataFiles+stats.DeleteFiles, int64(60))
				require.LessOrEqual(t, stats.Manifests, int64(14))
				require.LessOrEqual(t, stats.Snapshots, int64(6))
				require.Less(t, len(m.keys()), 400)
			}
			require.Greater(t, len(m.expected), 5)
			m.requireSettles()
		})
	}
}

func TestSortedFilesKeepEachRowOnceAndAtItsOffsetThroughFaultsAndChangesOfTheOrder(t *testing.T) {
	for seed, primaryKey := range [][]string{nil, nil, {"p", "k"}} {
		t.Run(fmt.Sprint(seed, primaryKey), func(t *testing.T) {
			m := newModel(t, uint64(seed), primaryKey...)
			m.sorts = true
			m.def.SortBy = []string{"v"}
			m.policy.TargetFileBytes = []int64{64 << 10, 8 << 20, 256 << 10}[seed] // which decides if a trimmed file is rewritten at once
			m.policy.SortedFileBytes = 256
			mostFiles := 0
			space := m.sortIn(4 << 10)
			for range 40 {
				m.step()
				require.Zero(t, space.Used())
				if m.table.Pointer() != "" {
					mostFiles = max(mostFiles, m.engine().LongestRun())
				}
			}
			require.Greater(t, mostFiles, 1)
			require.Greater(t, len(m.expected), 5)
			m.def.SortBy = []string{"k"}
			m.requireSettles()
			_, sorted := m.table.SortedRows(m.def)
			require.Equal(t, m.table.Stats().Rows, sorted)
		})
	}
}

// requireSettles checks that an idle table stops committing, and that only its current files are left.
func (m *model) requireSettles() {
	for range 8 {
		m.now = m.now.Add(time.Hour)
		changes, err := m.maintainAll()
		require.NoError(m, err)
		m.commit(changes...)
	}
	m.sweep()
	stats, metadataFiles := m.table.Stats(), 11
	require.EqualValues(m, 1, stats.Snapshots)
	require.Len(m, m.keys(), int(stats.DataFiles+stats.DeleteFiles+stats.Manifests)+1+metadataFiles)
	m.check()
	calls, settled := m.faults.Calls(), m.table
	changes, err := m.maintainAll()
	require.NoError(m, err)
	m.commit(changes...)
	require.Same(m, settled, m.table)
	require.Equal(m, calls, m.faults.Calls())
}
