package convert

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/table/formernames"
)

func TestAnExclusionByANewNameGainsThePathsOfTheRecords(t *testing.T) {
	inner := formernames.Names{"tel": {Name: "phone"}}
	former := formernames.Names{
		"p.w": {Name: "secret"}, "a": {Name: "b"}, "b": {Name: "a"}, "gone": {IsDropped: true},
		"addr":  {Name: "address"},
		"owner": {Name: "owner", Fields: inner},
		"byID":  {Name: "byID", Fields: formernames.Names{formernames.AnyKey: {Name: formernames.AnyKey, Fields: inner}}},
	}
	for given, added := range map[string][]string{
		"secret": {`"p.w"`}, "address.city": {"addr.city"}, "owner.phone": {"owner.tel"}, "**.phone": {"byID.*.tel", "owner.tel"},
		"addr": nil, "owner": nil, "a": nil, "other": nil, "**.city": nil,
	} {
		require.Equal(t, append([]string{given}, added...), WithFormerPaths([]string{given}, nil, former), given)
	}
	both := []string{"address", "addr"}
	require.Equal(t, both, WithFormerPaths(both[:1], both, former), "a repeated setting keeps its meaning")
	require.Equal(t, both[:1], WithFormerPaths(both[:1], both[:1], former), "so does one from before the rename")
}
