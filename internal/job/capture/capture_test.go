package capture

import (
	"fmt"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/postgres/pgvalue"
	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// The tests against a real PostgreSQL are in interop/capture.

// orders returns the shape of a table with the columns id, note and body, after some changes.
func orders(changes ...func(*pgsource.Table)) *shape {
	t := &pgsource.Table{
		OID: 1, Schema: "public", Name: "orders", File: 1, Membership: 1, Key: []int16{1}, Texts: []uint32{5},
		Columns: []pgsource.Column{{Number: 1, Name: "id", Type: pgvalue.Type{Kind: pgvalue.Int32}}, {Number: 2, Name: "note"}, {Number: 3, Name: "body"}},
	}
	for _, change := range changes {
		change(t)
	}
	return newShape(t, pgsource.Publication{}, selection{}, history{})
}

func TestOnlyChangesThatMayHideRowsStartARepair(t *testing.T) {
	type changes = []func(*pgsource.Table)
	rewrite := func(t *pgsource.Table) { t.File++ }
	redefine := func(t *pgsource.Table) { t.Columns[1].Xmin++ }
	add := func(t *pgsource.Table) { t.Columns = append(t.Columns, pgsource.Column{Number: 4, Name: "n"}) }
	label := func(t *pgsource.Table) { t.Texts = []uint32{5, 6} }
	for _, c := range []struct {
		changes changes
		reason  string
	}{
		{changes{rewrite}, ""},
		{changes{redefine, func(t *pgsource.Table) { t.Columns[1].Name = "remark" }}, ""},
		{changes{add}, ""},
		{changes{func(t *pgsource.Table) { t.Columns = t.Columns[:2] }}, ""},
		{changes{rewrite, redefine}, "the column note may have been rewritten"},
		{changes{add, rewrite}, "the column n is new"},
		{changes{add, func(t *pgsource.Table) { t.Columns[3].HasMissing = true }}, "the column n is new"},
		{changes{func(t *pgsource.Table) { t.Columns[2].Number = 4 }}, "the column body is new"},
		{changes{func(t *pgsource.Table) { t.Columns[1].Name, t.Columns[2].Name = "body", "note" }}, "the column body has the former name of another"},
		{changes{func(t *pgsource.Table) { t.Membership++ }}, "its publication has changed"},
		{changes{func(t *pgsource.Table) { t.SchemaMembership = "again" }}, "its publication has changed"},
		{changes{func(t *pgsource.Table) { t.KeyConstraint++ }}, "its primary key was created again"},
		{changes{func(t *pgsource.Table) { t.Texts = []uint32{6} }}, "a type of its columns has changed"},
		{changes{label}, ""},
	} {
		require.Equal(t, c.reason, driftBetween(orders(), orders(c.changes...)).reason)
	}
}

func TestADailyPartitionDoesNotRestartARepair(t *testing.T) {
	days := func(first uint32) *shape {
		return orders(func(t *pgsource.Table) { t.Partitions = []pgsource.Partition{{OID: first}, {OID: first + 1}} })
	}
	running := &table{tableState: &tableState{Repair: &repair{Kind: repairing, Passes: []pass{{After: []string{"7"}}}}}}
	for day := range uint32(2) {
		d := driftBetween(days(10+day), days(11+day))
		require.False(t, d.isTotal)
		running.repairSome(d.reason, d.passes...)
	}
	require.Equal(t, []pass{{After: []string{"7"}}, {Partition: 12}, {IsSweep: true}, {Partition: 13}}, running.Repair.Passes)
}

func TestChangesOfKeysDoNotHoldAPassUp(t *testing.T) {
	r := &repair{Passes: allPasses()}
	for i := range recheckKeys {
		r.noteMove("from", fmt.Sprint(i))
	}
	require.True(t, r.isRecheckNext())
	r.hasRechecked = true
	require.False(t, r.isRecheckNext())

	r.noteMove("from", "a")
	r.noteMove("a", "b")
	require.Equal(t, [][]byte{[]byte("b")}, r.Recheck[recheckKeys:])

	r = &repair{Recheck: [][]byte{[]byte("doubtful")}}
	r.noteMove("compared", "a")
	r.noteMove("doubtful", "b")
	require.Equal(t, [][]byte{[]byte("doubtful"), []byte("b")}, r.Recheck)
}

func TestAChunkTakesTheChangesThatItsSnapshotMissed(t *testing.T) {
	s := orders()
	l := newLayout(s, arrow.NewSchema(s.fields(false), nil), false)
	row := func(id, note string, body []byte) []byte {
		row, err := l.appendRow(nil, [][]byte{[]byte(id), []byte(note), body})
		require.NoError(t, err)
		return row
	}
	c := &chunk{layout: l} // its snapshot shows no transaction from 0 on
	for _, id := range []string{"1", "2", "3", "4"} {
		old := row(id, "old", []byte("large"))
		c.entries = append(c.entries, entry{key: l.keyOf(old), row: old})
	}
	const seen, unseen = 1<<32 - 1, 1
	withoutBody := []byte{1 << 2}
	c.apply(seen, &change{row: row("1", "older", nil)})
	c.apply(unseen, &change{row: row("2", "new", nil), omitted: withoutBody})
	c.apply(unseen, new(l.deletion(c.entries[2].key, 0)))
	c.apply(unseen, &change{row: row("4", "moved", nil), omitted: withoutBody, movedFrom: "elsewhere"})
	c.apply(unseen, &change{row: row("5", "outside", nil)})
	require.Len(t, c.entries, 4)
	require.Equal(t, row("1", "old", []byte("large")), c.entries[0].row)
	require.Equal(t, row("2", "new", []byte("large")), c.entries[1].row)
	require.Nil(t, c.entries[2].row)
	require.True(t, c.entries[3].isUnknown)
}

func TestAStoredChangeOfAnotherTransactionShowsARestore(t *testing.T) {
	f := streamPosition{sum: commit{LSN: 1}.checksum(), ahead: map[int64]uint32{1: commit{LSN: 1}.checksum(), 2: commit{LSN: 1, Xid: 9}.checksum()}}
	require.NoError(t, f.count())
	require.ErrorIs(t, f.count(), errRestored)
}

func TestPatternsMatchWholeNames(t *testing.T) {
	s, err := newSelection(&definition{Tables: []string{"order*", "sales.a+"}, ExcludeTables: []string{"*.*_old"}})
	require.NoError(t, err)
	for name, want := range map[string]bool{
		"public.orders": true, "sales.a+": true, "sales.orders": false, "public.reorder": false, "sales.aa": false, "public.orders_old": false,
	} {
		schema, table, _ := strings.Cut(name, ".")
		require.Equal(t, want, s.selects(pgsource.Relation{Schema: schema, Name: table}), name)
	}
	_, err = newSelection(&definition{Tables: []string{"*"}, Exclude: []string{"email"}})
	require.ErrorContains(t, err, "names no table")
}

func TestTablesThatWouldShareANameGetTheirOwn(t *testing.T) {
	first := &pgsource.Table{OID: 1, Schema: "a", Name: "b"}
	second := &pgsource.Table{OID: 2, Schema: "public", Name: "a_b"}
	require.Equal(t, map[string]*pgsource.Table{"shop.a_b": first, "shop.a_b_2": second}, nameTables("shop", []*pgsource.Table{first, second}))
}

func TestACommandInAMessageIsSafeToPaste(t *testing.T) {
	require.Equal(t, `tidemark capture alter shop --add --text '"public.t.%,'\''; $(x)*"'`, alterCommand("shop", "text", "public.t.%,'; $(x)\n"))
}

func FuzzEveryTableGetsAValidName(f *testing.F) {
	f.Add("public", "orders")
	f.Add("public", "-")
	f.Add("é.", strings.Repeat("😀", 15))
	f.Fuzz(func(t *testing.T, schema, name string) {
		if name != "" {
			require.NoError(t, tablecatalog.CheckName(tableName("shop", pgsource.Relation{Schema: schema, Name: name})))
		}
	})
}

func TestAFailureThatNeedsAPersonOutlastsItsWorker(t *testing.T) {
	earlier := status{Generation: 2, Failure: "no route to the source", Requested: 3, NeedsPerson: true}
	after := func(now status) status {
		now.inherit(earlier)
		return now
	}
	require.Equal(t, earlier, after(status{Generation: 2}))
	require.Equal(t, status{Generation: 2, Failure: "timeout", NeedsPerson: true}, after(status{Generation: 2, Failure: "timeout"}))
	require.Equal(t, status{Generation: 3}, after(status{Generation: 3}), "a person has changed the capture")
}
