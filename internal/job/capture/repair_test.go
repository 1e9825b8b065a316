package capture

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestAVerificationGoesOnAfterAPartialRepairAndRestartsAfterATotalOne(t *testing.T) {
	table := following(orders())
	table.requestVerification(verifyRequest{Request: 1})
	table.startVerification()
	table.Repair.Passes[0].After = []string{"7"}
	table.Verification.Differing = 1
	require.Equal(t, protocol.TableFollowing, table.describe().State)

	table.repairSome("a new partition", pass{Partition: 2})
	require.Equal(t, protocol.TableRepairing, table.describe().State)
	table = restarted(t, table)
	table.setRepair(nil)
	table.startVerification()
	require.Equal(t, &repair{Kind: verifying, Passes: []pass{{After: []string{"7"}}, {IsSweep: true}}}, table.Repair)
	require.EqualValues(t, 1, table.Verification.Differing)

	table.repairSome("a new partition", pass{Partition: 3})
	table.repairAll("a new column")
	table.setRepair(nil)
	table.startVerification()
	require.Equal(t, allPasses(), table.Repair.Passes)
	require.Zero(t, table.Verification.Differing)
}

func TestASecondVerificationKeepsTheFirstOnesRequestToMend(t *testing.T) {
	table := following(orders())
	table.requestVerification(verifyRequest{Request: 1, Repair: true})
	table.requestVerification(verifyRequest{Request: 2})
	require.True(t, table.Verification.Repair)
	table.Verification.Done = true
	table.requestVerification(verifyRequest{Request: 3})
	require.False(t, table.Verification.Repair)
}

func TestTooManyMovedKeysBecomeAnotherPass(t *testing.T) {
	r := &repair{Passes: []pass{{After: []string{"7"}}}}
	for range 5 {
		r.noteMove("from", strings.Repeat("k", maxRecheckBytes/2))
	}
	require.Len(t, r.Recheck, 2)
	require.Equal(t, []pass{{After: []string{"7"}}, {IsByKey: true}}, r.Passes)
}

func TestAnUpdateThatOmitsValuesIsReadAgainOnlyDuringAPhysicalPass(t *testing.T) {
	r := &repair{Passes: allPasses()}
	r.noteUpdate("before the pass", false)
	r.noteUpdate("a", true)
	r.Passes[0].Place.Relation = 1
	r.noteUpdate("a", false)
	r.noteUpdate("b", false)
	r.finishPass()
	r.noteUpdate("in the sweep", true)
	require.Equal(t, [][]byte{[]byte("a"), []byte("b")}, r.Recheck)
}

func TestNewDefaultsDuringACopyCostOneMorePassAtMost(t *testing.T) {
	table := following(orders())
	table.startCopy()
	withDefault := orders(func(t *pgsource.Table) {
		t.Columns = append(t.Columns, pgsource.Column{Number: 4, Name: "n", HasMissing: true})
	})
	for _, page := range []uint32{7, 9} {
		place := pgsource.Place{Relation: 1, File: 1, Page: page, Pages: 20}
		table.Repair.Passes[0].Place = place
		table.takeDrift(driftBetween(orders(), withDefault), 0)
		place.Pages = 0
		require.Equal(t, []pass{{Place: place}, {Until: place}}, table.Repair.Passes)
	}
}

func TestTheSmallestTableThatIsDueIsReadFirst(t *testing.T) {
	now := time.Now()
	s := unconnected().repairs
	for rows, name := range []string{"stopped", "waiting", "small", "large"} {
		table := following(orders(func(t *pgsource.Table) { t.Rows = int64(rows) }))
		table.target = &target{}
		table.repairAll("")
		s.tables.byName[name] = table
	}
	s.tables.byName["stopped"].target = nil
	s.tables.byName["waiting"].Repair.retryAfter = now.Add(time.Minute)
	next, _ := s.nextRepair(now)
	require.Same(t, s.tables.byName["small"], next)

	s.planner.throttledUntil = now.Add(time.Second)
	next, later := s.nextRepair(now)
	require.Nil(t, next)
	require.Equal(t, s.planner.throttledUntil, later)
}

func TestARebuildTakesTheFormerRowsOnlyIfTheSourceHasKeptThem(t *testing.T) {
	type changes = []func(*pgsource.Table)
	addDefault := func(t *pgsource.Table) {
		t.Columns = append(t.Columns, pgsource.Column{Number: 4, Name: "n", HasMissing: true})
	}
	newKey := func(t *pgsource.Table) {
		t.Key = []int16{2}
		t.KeyConstraint++
	}
	for name, c := range map[string]struct {
		changes changes
		keeps   bool
	}{
		"a default":         {changes{addDefault}, true},
		"another key":       {changes{newKey}, true},
		"a rewrite":         {changes{addDefault, func(t *pgsource.Table) { t.File++ }}, false},
		"the same key anew": {changes{addDefault, func(t *pgsource.Table) { t.KeyConstraint++ }}, false},
		"published again":   {changes{newKey, func(t *pgsource.Table) { t.Membership++ }}, false},
		"another type":      {changes{addDefault, func(t *pgsource.Table) { t.Columns[1].TypeOID++ }}, false},
		"a renamed label":   {changes{addDefault, func(t *pgsource.Table) { t.Texts = []uint32{6} }}, false},
	} {
		require.Equal(t, c.keeps, keepsRows(orders(), orders(c.changes...)), name)
	}
	full := func(t *pgsource.Table) { t.HasFullIdentity = true }
	require.False(t, keepsRows(orders(full), orders(full, newKey)))
}

func TestTooManyChangedKeysMakeARefillReadTheSource(t *testing.T) {
	table := following(orders())
	table.Repair = &repair{Kind: copying, Refill: &refill{Defaults: map[int16][]byte{4: {}}}}
	key := strings.Repeat("k", maxRecheckBytes/2)
	table.noteUnfilled(key + "1")
	table.noteUnfilled(key + "1")
	table = restarted(t, table)
	require.True(t, table.Repair.isRefilling())
	require.Len(t, table.Repair.Recheck, 1)
	require.NotNil(t, table.Repair.defaults()[4], "an empty text is not null")

	table.noteUnfilled(key + "2")
	require.False(t, table.Repair.isRefilling())
	require.Equal(t, allPasses(), table.Repair.Passes)
}
