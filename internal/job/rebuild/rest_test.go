package rebuild

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestTheValuesOfDroppedColumnsLeaveTheRest(t *testing.T) {
	const schema = "id int64, phone int64, age int64, user struct<name string, ssn int64>, _rest string"
	run(t, schema, protocol.Options{}, func(t *testing.T, r *rig) {
		r.write(schema, `[1,null,null,null,"{\"ph\\u006fne\":\"+1\"}"]
			[2,null,null,null,"{\"other\":{\"phone\":1.50}, \"phone\":[],\"user\":{\"ssn\":\"x\"}}"]
			[3,null,null,null,"{\"age\":\"old\",\"user\":[{\"ssn\":\"x\",\"a\":1}]}"]
			[4,null,null,null,"{\"phone\""]`)
		r.alter(protocol.Alteration{Drop: []string{"user.ssn", "age"}})
		r.alter(protocol.Alteration{Rename: map[string]string{"phone": "tel"}})
		purge, err := r.tables.Purges.PurgeTable(r.ctx, tableT)
		require.NoError(t, err)
		require.Len(t, purge.Left, 1)
		require.Contains(t, purge.Left[0], "_rest has values of dropped columns (age, user.ssn); to remove them, run: tidemark table rebuild default.t &&")

		r.rebuild(protocol.Reshape{Drop: []string{"tel"}, Add: columns("age string")})
		require.Equal(t, []string{
			`[1,null,null,null]`,
			`[2,null,"{\"other\":{\"phone\":1.50}}",null]`,
			`[3,null,"{\"user\":[{\"a\":1}]}","old"]`,
			`[4,null,"{\"phone\"",null]`,
		}, r.lines("t"))
	})
}

func TestValuesInTheRestFollowTheRenamesOfTheirColumns(t *testing.T) {
	const schema = "id int64, a int64, b int64, user struct<n int64>, gone struct<zip int64>, _rest string"
	run(t, schema, protocol.Options{}, func(t *testing.T, r *rig) {
		r.write(schema, `[1,null,null,null,null,"{\"a\":\"one\",\"b\":\"two\",\"user\":{\"n\":\"x\"}}"]
			[2,null,null,null,null,"{\"a\":1.5,\"c\":\"taken\"}"]
			[3,null,null,null,null,"{\"gone\":{\"zip\":\"z\"}}"]`)
		r.alter(protocol.Alteration{Rename: map[string]string{"a": "c", "user.n": "m"}, Widen: columns("gone string")})
		r.rebuild(protocol.Reshape{Rename: map[string]string{"b": "d"}, Types: columns("d string")})
		require.Equal(t, []string{
			`[1,null,"two",{"m":null},null,"{\"c\":\"one\",\"user\":{\"m\":\"x\"}}"]`,
			`[2,null,null,null,null,"{\"a\":1.5,\"c\":\"taken\"}"]`,
			`[3,null,null,null,"{\"zip\":\"z\"}",null]`,
		}, r.lines("t"))
	})
}
