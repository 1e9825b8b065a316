package meta

import (
	"encoding/hex"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestChangesOfTablesApplyTogetherOrNotAtAll(t *testing.T) {
	create := func(name string) CreateTable {
		return CreateTable{Name: name, Buckets: 1, Options: []byte("{}"), Schema: goldenSchema(7)}
	}
	s, _ := Empty().Apply(1, Entry{Commands: []Command{create("d.a"), create("d.b"), create("d.c"), PutKv{Key: "k"}}})
	a, _ := s.Table("d.a")
	k, _ := s.Get("k")
	change := func(edit func(*ChangeTables)) ChangeTables {
		c := ChangeTables{
			ExpectKeys: []ExpectedKey{{"k", k.Version}, {"absent", 0}}, ExpectTables: []ExpectedTable{a.Expected()},
			Drop: []DropTable{{3}}, Rename: []TableName{{1, "d.b"}, {2, "d.a"}}, Create: []CreateTable{create("d.c")},
			Delete: []DeleteKv{{"k"}}, Put: []PutKv{{"new", []byte("v")}},
		}
		edit(&c)
		return c
	}
	for _, refused := range []struct {
		code Code
		edit func(*ChangeTables)
	}{
		{ConfigConflict, func(c *ChangeTables) { c.ExpectKeys[0].Version++ }},
		{ConfigConflict, func(c *ChangeTables) { c.ExpectKeys[1].Key = "k" }},
		{ConfigConflict, func(c *ChangeTables) { c.ExpectTables[0].Schema++ }},
		{ConfigConflict, func(c *ChangeTables) { c.ExpectTables[0].ID = 9 }},
		{TableNotExist, func(c *ChangeTables) { c.Rename[1].ID = 3 }},
		{InvalidArgument, func(c *ChangeTables) { c.Rename[1].ID = 1 }},
		{InvalidArgument, func(c *ChangeTables) { c.Rename[1].Name = "no name" }},
		{TableExists, func(c *ChangeTables) { c.Rename = c.Rename[:1] }},
		{TableExists, func(c *ChangeTables) { c.Drop = nil }},
		{InvalidArgument, func(c *ChangeTables) { c.Put[0].Key = "" }},
	} {
		after, results := s.Apply(1, Entry{Commands: []Command{change(refused.edit)}})
		require.Equal(t, refused.code, results[0].Code)
		require.Equal(t, s, after)
	}

	whole := change(func(*ChangeTables) {})
	require.Equal(t, LevelRebuild, levelOf(whole))
	encoded, err := encodeCommand(whole)
	require.NoError(t, err)
	require.Equal(t, whole, decodeCommand(&reader{b: encoded}))
	s, results := s.Apply(2, Entry{Commands: []Command{whole}})
	require.Equal(t, Result{ID: 4}, results[0])
	for name, id := range map[string]TableID{"d.a": 2, "d.b": 1, "d.c": 4} {
		table, _ := s.Table(name)
		require.Equal(t, id, table.ID)
		require.Equal(t, name, table.Name)
	}
	_, kept := s.Get("k")
	_, put := s.Get("new")
	require.True(t, put && !kept)
}

func TestTheStoredFormOfChangesOfTablesStays(t *testing.T) {
	encoded, err := encodeCommand(ChangeTables{
		ExpectKeys: []ExpectedKey{{"k", 1}}, ExpectTables: []ExpectedTable{{2, "a", 3, 4}}, Drop: []DropTable{{5}},
		Rename: []TableName{{6, "b"}}, Delete: []DeleteKv{{"d"}}, Put: []PutKv{{"p", []byte("v")}},
	})
	require.NoError(t, err)
	require.Equal(t, "2d"+
		"01000000"+"010000006b"+"0100000000000000"+
		"01000000"+"0200000000000000"+"0100000061"+"0300"+"04000000"+
		"01000000"+"0500000000000000"+
		"01000000"+"0600000000000000"+"0100000062"+
		"00000000"+
		"01000000"+"0100000064"+
		"01000000"+"0100000070"+"0100000076", hex.EncodeToString(encoded))
}
