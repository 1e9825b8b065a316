package auth

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyItsSessionHasRightsOnATemporaryTable(t *testing.T) {
	database := NewTemporaryDatabase(7, 0xab)
	table := Topic(database + ".t")
	parsed, _ := TemporaryOf(table.Name)
	require.Equal(t, Temporary{Database: database, Node: 7, Process: 0xab}, parsed)
	require.False(t, IsTemporary("pg_temp_1.t") || IsTemporary(database+"0.t"))

	none := Nobody().Authorizer
	open := Authorizer{ACLs: none.ACLs, IsSuper: none.IsSuper, Denied: none.Denied, AllowUnprotected: true}
	user := &Session{Principal: User("ana"), Authorizer: &open}
	require.True(t, user.WithTemporary(database).Lists(Write, table))
	for _, other := range []*Session{user, user.WithTemporary(NewTemporaryDatabase(7, 0xab)), Nobody().WithTemporary(database)} {
		require.False(t, other.Allowed(Read, table))
		require.False(t, other.MayCreate(table.Name))
	}

	var exempt *Session
	require.True(t, exempt.Allowed(Write, table), "nodes store its rows")
	require.False(t, exempt.Lists(Describe, table))
	require.True(t, exempt.WithTemporary(database).Lists(Describe, table))
}
