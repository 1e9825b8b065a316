package capture

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestAnExclusionWithoutASchemaCoversAllOnlyInNewCaptures(t *testing.T) {
	spec := protocol.CaptureSpec{Tables: []string{"*.*"}, ExcludeTables: []string{"keys"}, Exclude: []string{"*.ssn", "public.staff.pay"}}
	for _, isNew := range []bool{false, true} {
		s, err := newSelection(&definition{CaptureSpec: spec, ExcludesEverywhere: isNew})
		require.NoError(t, err)
		require.Equal(t, isNew, s.leavesOut("hr.staff.ssn", len("hr.staff")))
		require.Equal(t, !isNew, s.selects(pgsource.Relation{Schema: "hr", Name: "keys"}))
		require.True(t, s.leavesOut("public.staff.ssn", len("public.staff")))
		require.False(t, s.leavesOut("hr.staff.pay", len("hr.staff")))
	}
}

func TestAPartitionThatWasDetachedUnseenStaysOutWithItsTable(t *testing.T) {
	table := func(oid uint32, name string) pgsource.Listed {
		return pgsource.Listed{OID: oid, Schema: "public", Name: name, ColumnNames: []string{"id", "token"}}
	}
	s, err := newSelection(&definition{Tables: []string{"*"}, ExcludeTables: []string{"keys"}})
	require.NoError(t, err)
	_, excluded := s.chooseFirst(pgsource.NewListing([]pgsource.Listed{table(1, "keys")}))
	later := pgsource.NewListing([]pgsource.Listed{table(1, "keys"), table(2, "january")})
	chosen, _ := s.chooseTables(later, excluded, func(pgsource.Relation) bool { return false })
	require.Empty(t, chosen)
}

func TestANewCopyOfAnExcludedTableStaysOutUntilItIsNamed(t *testing.T) {
	var tables []pgsource.Listed
	create := func(name string, columns ...string) *pgsource.Listing {
		tables = append(tables, pgsource.Listed{OID: uint32(len(tables) + 1), Schema: "public", Name: name, ColumnNames: columns})
		return pgsource.NewListing(tables)
	}
	d := &definition{Tables: []string{"*"}, ExcludeTables: []string{"keys"}}
	s, err := newSelection(d)
	require.NoError(t, err)
	create("keys", "id", "token")
	chosen, excluded := s.chooseFirst(create("keys_help", "text"))
	require.Equal(t, []uint32{2}, chosen)

	create("keys_backup", "t")
	create("saved", "token", "at", "id")
	all := create("other", "id")
	noneIsCaptured := func(pgsource.Relation) bool { return false }
	chosen, excluded = s.chooseTables(all, excluded, noneIsCaptured)
	require.Equal(t, []uint32{2, 5}, chosen)
	require.Len(t, excluded.Warnings, 2)

	d.Tables = append(d.Tables, "saved")
	s, err = newSelection(d)
	require.NoError(t, err)
	require.False(t, s.outdates(excluded.Warnings[0]), "keys_backup is still left out")
	require.True(t, s.outdates(excluded.Warnings[1]))
	chosen, _ = s.chooseTables(pgsource.NewListing(tables[1:]), excluded, noneIsCaptured) // the original was dropped
	require.Equal(t, []uint32{2, 4, 5}, chosen)
}
