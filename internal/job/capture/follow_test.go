package capture

import (
	"log/slog"
	"maps"
	"slices"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/jackc/pglogrepl"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// unsent stands for a large value that an update has left alone.
const unsent = "(unsent)"

func unconnected() *session {
	def := &definition{Name: "shop"}
	return newSession(&worker{service: &Service{}, def: def, log: slog.New(slog.DiscardHandler)}, selection{})
}

// streaming returns a follower without connections, whose stream has described the table orders with some columns.
func streaming(columns ...string) (*follower, *table) {
	t := following(orders())
	t.target = &target{layout: newLayout(t.Shape, arrow.NewSchema(t.Shape.fields(false), nil), false), table: &tablecatalog.Table{Table: &meta.Table{Buckets: 1}}}
	message := &pglogrepl.RelationMessage{RelationID: 1}
	for _, name := range columns {
		message.Columns = append(message.Columns, &pglogrepl.RelationMessageColumn{Name: name, Flags: 1})
	}
	s := unconnected().follower
	s.tables.byRelation = map[uint32][]*table{1: {t}}
	s.relations[1] = &relation{message: message, xid: 5}
	return s, t
}

// tuple takes "" for null.
func tuple(texts ...string) (values []pgsource.Value) {
	for _, text := range texts {
		value := pgsource.Value{IsUnchanged: text == unsent}
		if text != "" && text != unsent {
			value.Text = []byte(text)
		}
		values = append(values, value)
	}
	return values
}

func TestRowsOfTheStreamBecomeUpsertsAndDeletes(t *testing.T) {
	s, table := streaming("id", "note", "body")
	row := func(texts ...string) []byte {
		values := tuple(texts...)
		row, err := table.target.appendRow(nil, [][]byte{values[0].Text, values[1].Text, values[2].Text})
		require.NoError(t, err)
		return row
	}
	key := row("1", "", "")
	withoutBody := []byte{1 << 2}
	thenDelete := change{row: key, isDelete: true, position: 1}
	for name, c := range map[string]struct {
		old, new []pgsource.Value
		want     []change
	}{
		"insert":          {nil, tuple("1", "a", ""), []change{{row: row("1", "a", "")}}},
		"delete":          {tuple("1", "", ""), nil, []change{{row: key, isDelete: true}}},
		"an unsent value": {nil, tuple("1", "a", unsent), []change{{row: row("1", "a", ""), omitted: withoutBody}}},
		"an unsent key":   {tuple("1", "", ""), tuple(unsent, "a", "b"), []change{{row: row("1", "a", "b")}}},
		"a full identity": {tuple("1", "a", "large"), tuple("2", "", unsent), []change{{row: row("2", "", "large")}, thenDelete}},
		"a move that omits": {tuple("1", "", ""), tuple("2", "a", unsent), []change{
			{row: row("2", "a", ""), omitted: withoutBody, movedFrom: table.target.keyOf(key)}, thenDelete,
		}},
	} {
		clear(s.rounds.next)
		require.NoError(t, s.handleRow(t.Context(), &pgsource.RowChange{Relation: 1, Old: c.old, New: c.new}), name)
		require.Equal(t, c.want, s.rounds.next[table].changes, name)
		require.Nil(t, table.Repair, name)
	}
}

func TestAChangeWithOtherColumnsThanTheCatalogStartsARepair(t *testing.T) {
	for _, columns := range [][]string{{"id", "body"}, {"id", "body", "note"}, {"id", "note", "renamed"}, {"key", "note", "body"}} {
		s, table := streaming(columns...)
		require.NoError(t, s.handleRow(t.Context(), &pgsource.RowChange{Relation: 1, New: tuple("1", "a", "b", "c")[:len(columns)]}))
		require.Equal(t, protocol.TableRepairing, table.describe().State, columns)
	}
}

func TestAChangeFromBeforeAColumnWasAddedOrDroppedNeedsNoRepair(t *testing.T) {
	for _, columns := range [][]string{{"id", "note"}, {"id", "note", "body", "dropped"}} {
		for mayBeNewer, state := range map[bool]string{false: protocol.TableFollowing, true: protocol.TableRepairing} {
			s, table := streaming(columns...)
			s.relations[1].mayBeNewer = mayBeNewer
			require.NoError(t, s.handleRow(t.Context(), &pgsource.RowChange{Relation: 1, New: tuple("1", "a", "b", "c")[:len(columns)]}))
			require.Equal(t, state, table.describe().State, columns)
		}
	}
}

func TestAColumnThatMayHaveTheNameOfADroppedOneStartsARepair(t *testing.T) {
	s, table := streaming("id", "note", "former", "body")
	table.Shape.Source.Columns[2].Xmin = s.relations[1].xid
	require.NoError(t, s.handleRow(t.Context(), &pgsource.RowChange{Relation: 1, New: tuple("1", "a", "b", "c")}))
	require.Equal(t, protocol.TableRepairing, table.describe().State)
}

func TestEqualRowsAreCountedInFewLookups(t *testing.T) {
	stored := map[string]int64{"none": 0, "one": 1, "two": 2, "three": 3, "many": 1_000_001}
	lookups := 0
	counts, err := countEqualRows(slices.Collect(maps.Keys(stored)), func(keys []string, found func(string)) error {
		lookups++
		for _, key := range keys {
			if numberOfKey(key) < stored[hashOfKey(key)] {
				found(key)
			}
		}
		return nil
	})
	require.NoError(t, err)
	require.Equal(t, stored, counts)
	require.LessOrEqual(t, lookups, 41)
}

func TestAValueThatDoesNotFitStopsItsTableButNotTheSession(t *testing.T) {
	s, table := streaming("id", "note", "body")
	for _, id := range []string{"4294967296", "1"} {
		require.NoError(t, s.handleRow(t.Context(), &pgsource.RowChange{Relation: 1, New: tuple(id, "a", "b")}))
	}
	require.Empty(t, s.rounds.next)
	require.Contains(t, table.describe().Reason, "tidemark capture alter shop --add --text public.orders.id")
	require.Equal(t, allPasses(), table.Repair.Passes)
}

func TestAStreamMustBeginWithTheVeryAnchor(t *testing.T) {
	s, _ := streaming()
	saved := commit{LSN: 1, Xid: 2, TimeMicros: 3}
	s.position.resume(&progress{Anchor: anchor{Commit: saved}})
	for _, other := range []commit{{LSN: 9, Xid: 2, TimeMicros: 3}, {LSN: 1, Xid: 9, TimeMicros: 3}, {LSN: 1, Xid: 2, TimeMicros: 9}} {
		require.ErrorIs(t, s.position.begin(other), errRestored)
	}
	require.NoError(t, s.position.begin(saved))
	require.NoError(t, s.handle(t.Context(), []byte{byte(pglogrepl.MessageTypeInsert)}))
	require.Zero(t, s.position.sequence, "the anchor's changes are stored already")
	require.NoError(t, s.handleCommit(t.Context()))
	require.True(t, s.position.hasAnchor)
}

func TestAStoredChangeThatHasNotRecurredByTheFirstMarkerShowsARestore(t *testing.T) {
	s := unconnected().follower
	*s.position = streamPosition{hasAnchor: true, ahead: map[int64]uint32{9: 1}}
	s.markers.first, s.marker = "first", "first"
	require.ErrorIs(t, s.handleCommit(t.Context()), errRestored)
}

func TestChangesThatABucketHasAreLeftOut(t *testing.T) {
	_, table := streaming()
	table.target.positions = []int64{2}
	kept, err := table.target.withoutStored([]change{{position: 1}, {position: 2}, {position: 3}})
	require.NoError(t, err)
	require.Equal(t, []change{{position: 3}}, kept)
}

func TestAMovedRowIsStoredBeforeAnotherBucketDeletesIt(t *testing.T) {
	_, table := streaming()
	changes := []change{{}, {movedFrom: "old"}, {isDelete: true}}
	require.Equal(t, 3, table.target.nextSegment(changes))
	table.target.table.Buckets = 2
	require.Equal(t, 2, table.target.nextSegment(changes))
}
