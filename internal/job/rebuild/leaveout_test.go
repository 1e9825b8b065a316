package rebuild

import (
	"cmp"
	"fmt"
	"maps"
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
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// leavesOut checks that a dry run and a rebuild count the same rows.
func (r *rig) leavesOut(shape protocol.Reshape, rows int) *protocol.Rebuild {
	r.t.Helper()
	check, err := r.service.Check(r.ctx, protocol.RebuildTable{Named: tableT, Reshape: shape})
	require.NoError(r.t, err)
	require.Empty(r.t, check.Reason)
	require.EqualValues(r.t, rows, check.LeftOut)
	state := r.rebuild(shape)
	require.EqualValues(r.t, rows, state.LeftOut)
	return state
}

func TestAConditionLeavesRowsOutBeforeTheyAreConverted(t *testing.T) {
	const schema = "id int32, ssn string, age string"
	for _, options := range []protocol.Options{{Buckets: 2}, keyedBy("id")} {
		run(t, schema, options, func(t *testing.T, r *rig) {
			r.write(schema, `[1,"secret","unknown"] [2,"b","41"] [3,null,"7"] [4,"d","old"]`)
			shape := protocol.Reshape{Where: "ssn != 'secret' or ssn is null", Drop: []string{"ssn"}, Types: columns("age int32")}
			check, err := r.service.Check(r.ctx, protocol.RebuildTable{Named: tableT, Reshape: shape})
			require.NoError(t, err)
			require.Len(t, check.Findings, 1)
			require.Regexp(t, `(id=4|offset 3).*"old"`, check.Findings[0])
			require.NotContains(t, strings.Join(check.Notes, " "), "null")

			shape.Where = "ssn != 'secret' and age != 'old'"
			state := r.leavesOut(shape, 3)
			require.Equal(t, "[2,41]", r.rows())
			require.Contains(t, strings.Join(state.Notes, " "), `add: or "ssn" is null or "age" is null`)
			stored, _ := r.node.Meta.View().Get(recordKey(1))
			require.NotContains(t, string(stored.Value), "secret")
		})
	}
}

func TestKeysThatAConversionMakesEqualAreDuplicates(t *testing.T) {
	run(t, "price string, n int32", protocol.Options{PrimaryKey: []string{"price"}}, func(t *testing.T, r *rig) {
		r.write("price string, n int32", `["1",1] ["1.0",2] ["2",3]`)
		shape := protocol.Reshape{Types: columns("price int64")}
		r.stopsWith(shape, `the row with price="1" and the row with price="1.0" both have price=1`)
		shape.Keep = protocol.KeepLast
		r.leavesOut(shape, 1)
		require.Equal(t, "[1,2] [2,3]", r.rows())
	})
}

func TestAConditionOrRuleThatCannotApplyIsRefusedAtOnce(t *testing.T) {
	run(t, "id int64", protocol.Options{}, func(t *testing.T, r *rig) {
		for want, shape := range map[string]protocol.Reshape{
			"columns that the table has now": {Rename: map[string]string{"id": "n"}, Where: "n > 1"},
			"first or last":                  {PrimaryKey: []string{"id"}, Keep: "any"},
			"the new table has none":         {Keep: protocol.KeepFirst},
			"":                               {Where: " "},
			"needs keep":                     {PrimaryKey: []string{"id"}, KeepBy: "id"},
			`no column "at" to order`:        {PrimaryKey: []string{"id"}, Keep: protocol.KeepLast, KeepBy: "at"},
			"cannot order the rows":          {PrimaryKey: []string{"id"}, Add: columns("l list<int8>"), Keep: protocol.KeepLast, KeepBy: "l"},
		} {
			_, err := r.service.Start(r.ctx, protocol.RebuildTable{Named: tableT, Reshape: shape})
			require.ErrorContains(t, err, want)
			require.Equal(t, tableservice.Invalid, tableservice.KindOf(err))
		}
		for want, shape := range map[string]protocol.Reshape{
			"selects records":       {Where: "id > 1"},
			"not to keep the first": {PrimaryKey: []string{"id"}, Keep: protocol.KeepFirst},
			"does not order them":   {PrimaryKey: []string{"id"}, Keep: protocol.KeepLast, KeepBy: "id"},
		} {
			_, err := r.service.StartRefill(r.ctx, protocol.RebuildTable{Named: tableT, Reshape: shape}, &Refill{By: Ingestion})
			require.ErrorContains(t, err, want)
		}
	})
}

func TestAConditionIsNotAppliedToTwoTypesOfAColumn(t *testing.T) {
	run(t, "n int32", protocol.Options{}, func(t *testing.T, r *rig) {
		r.write("n int32", "[10] [7]")
		release := r.holdBack()
		r.start(protocol.Reshape{Where: "n > '5'"})
		r.pass(time.Second)
		r.alter(protocol.Alteration{Widen: columns("n string")})
		r.write("n string", `["11"]`)
		release()
		r.done()
		require.Equal(t, `["7"]`, r.rows())
	})
}

// selectionModel has the rows of the old table: a log's in the order of their writes, and others by id.
type selectionModel struct {
	rig     *rig
	random  *rand.Rand
	isKeyed bool
	rows    map[int]modelRow
	written int
}

// step writes rows of different zones, since the order within a write is lost among buckets.
func (m *selectionModel) step() bool {
	var texts []string
	deletes := m.isKeyed && m.random.IntN(3) == 0
	for _, zone := range m.random.Perm(12)[:1+m.random.IntN(3)] {
		m.written++
		row := modelRow{id: m.written, zone: zone, n: 20 * m.random.IntN(5)} // so that some are equal
		if m.isKeyed {
			row.id = m.random.IntN(20) - 10
		}
		texts = append(texts, fmt.Sprintf("[%d,%d,%d]", row.id, row.zone, row.n))
		m.rows[row.id] = row
		if deletes {
			delete(m.rows, row.id)
		}
	}
	err := m.rig.tryPut(flightrpc.Put{Path: []string{"t"}, Delete: deletes}, modelColumns, strings.Join(texts, " "))
	_ = backoff.Sleep(m.rig.ctx, time.Duration(1+m.random.IntN(20))*time.Millisecond)
	m.rig.node.Jump(time.Millisecond) // so that commit times differ
	return assert.NoError(m.rig.t, err)
}

func (m *selectionModel) want(shape protocol.Reshape) (lines []string) {
	rows := slices.SortedFunc(maps.Values(m.rows), func(a, b modelRow) int { return cmp.Compare(a.id, b.id) })
	if shape.KeepBy != "" {
		slices.SortStableFunc(rows, func(a, b modelRow) int { return cmp.Compare(a.n, b.n) })
	}
	if shape.Keep == protocol.KeepLast {
		slices.Reverse(rows)
	}
	seen := map[int]bool{}
	for _, row := range rows {
		if (shape.Where != "" && row.n < 40) || (shape.Keep != "" && seen[row.zone]) {
			continue
		}
		seen[row.zone] = true
		lines = append(lines, fmt.Sprintf("[%d,%d,%d]", row.id, row.zone, row.n))
	}
	slices.Sort(lines)
	return lines
}

func TestRowsAreLeftOutExactlyUnderWritesAndInterruptions(t *testing.T) {
	sample := sweep.NewSample(t, 2)
	byID := []string{"id"}
	layouts := []protocol.Options{{Buckets: 1}, {Buckets: 3, BucketKey: byID}, {Buckets: 2, PartitionBy: []string{"zone"}, BucketKey: byID}, keyedBy("id")}
	for seed := range uint64(48) {
		if sample.Omits() {
			continue
		}
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			options := layouts[seed%4]
			shape := protocol.Reshape{Buckets: 2, Keep: []string{"", protocol.KeepFirst, protocol.KeepLast}[seed/4%3]}
			if shape.Keep != "" {
				shape.PrimaryKey = []string{"zone"}
				shape.BucketKey = []string{}
			}
			if shape.Keep != "" && seed >= 24 {
				shape.KeepBy = "n"
			}
			if shape.Keep == "" || seed/12%2 == 0 {
				shape.Where = "n >= 40"
			}
			run(t, modelColumns, options, func(t *testing.T, r *rig) { checkSelection(t, r, seed, shape) })
		})
	}
}

func checkSelection(t *testing.T, r *rig, seed uint64, shape protocol.Reshape) {
	m := &selectionModel{rig: r, random: rand.New(rand.NewPCG(seed, 1)), isKeyed: r.table().Keyed(), rows: map[int]modelRow{}}
	for range 8 {
		require.True(t, m.step())
	}
	r.holdBack()
	var ends atomic.Bool
	var writing sync.WaitGroup
	writing.Go(func() {
		for !ends.Load() && m.step() {
		}
	})
	r.start(shape)
	random := rand.New(rand.NewPCG(seed, 2))
	for range 8 {
		r.pass(time.Duration(random.IntN(40_000)) * time.Microsecond)
		r.interrupt()
	}
	ends.Store(true)
	writing.Wait()

	// These writes come after the last pass before the pause.
	r.hooks.set(func(h *hooks) {
		h.unsettled = nil
		h.sealed = func() {
			for range 3 {
				if r.table().Lifecycle.Phase == tablecatalog.Copying {
					m.step()
				}
			}
		}
	})
	state := r.done()
	want := m.want(shape)
	require.Equal(t, strings.Join(want, " "), r.rows())
	require.EqualValues(t, len(m.rows)-len(want), state.LeftOut)
	record, err := loadRecord(r.node.Meta.View(), 1)
	require.NoError(t, err)
	require.Zero(t, record.Restarts)
}

func TestKeepChoosesAsTheTablesOwnRulesWould(t *testing.T) {
	const schema = "id int32, email string, v float64, _deleted_at int64"
	versioned := protocol.Options{PrimaryKey: []string{"id"}, VersionColumn: "v"}
	for name, c := range map[string]struct {
		options        protocol.Options
		keep, by, rows string
		want           string
	}{
		"the highest version":  {versioned, protocol.KeepLast, "", `[1,"a",10,null] [2,"a",9,null] [3,"a",-20,null]`, `[1,"a",10,null]`},
		"the lowest version":   {versioned, protocol.KeepFirst, "", `[1,"a",10,null] [2,"a",-9,null] [3,"a",-1,null]`, `[2,"a",-9,null]`},
		"another column":       {versioned, protocol.KeepLast, "id", `[1,"a",10,null] [2,"a",9,null]`, `[2,"a",9,null]`},
		"no null as the first": {protocol.Options{}, protocol.KeepFirst, "v", `[1,"a",null,null] [2,"a",9,null] [3,"a",null,null]`, `[2,"a",9,null]`},
		"no null as the last":  {keyedBy("id"), protocol.KeepLast, "v", `[1,"a",-1,null] [2,"a",null,null]`, `[1,"a",-1,null]`},
		"no soft-deleted row":  {keyedBy("id"), protocol.KeepLast, "", `[1,"a",1,null] [2,"a",2,7]`, `[1,"a",1,null]`},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, schema, c.options, func(t *testing.T, r *rig) {
				r.write(schema, c.rows)
				r.leavesOut(protocol.Reshape{PrimaryKey: []string{"email"}, Keep: c.keep, KeepBy: c.by}, len(strings.Fields(c.rows))-1)
				require.Equal(t, c.want, r.rows())
			})
		})
	}
}

func TestAChoiceIsNotSharedWithRelease060(t *testing.T) {
	const schema = "id int32, n int32"
	run(t, schema, protocol.Options{}, func(t *testing.T, r *rig) {
		r.write(schema, "[1,2] [1,1]")
		release := r.holdBack()
		r.start(protocol.Reshape{PrimaryKey: []string{"id"}, Keep: protocol.KeepLast, KeepBy: "n"})
		r.pass(time.Second)
		r.stop()
		stored, _ := r.node.Meta.View().Get(recordKey(1))
		require.NotContains(t, string(stored.Value), `"keep":`, "which that release would apply without the column")

		record, err := loadRecord(r.node.Meta.View(), 1)
		require.NoError(t, err)
		_, err = r.node.Meta.Do(r.ctx, jobrecord.Put(record.statusKey(), status{Attempt: 9})) // as that release stores it
		require.NoError(t, err)
		release()
		r.startService()
		r.done()
		require.Equal(t, "[1,2]", r.rows())
		require.EqualValues(t, 3, r.table().ID, "the copy has begun again")
	})
}
