package integration

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

var amountWithoutPassword = protocol.Alteration{Drop: []string{"password"}, Rename: map[string]string{"amt": "amount"}}

func TestIngest_RenamesAndDropsLastThroughRebuildsUntilAColumnIsAdded(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(protocol.IngestionSpec{})
		var want []string
		step := func(change func()) {
			r.produce(0, `{"amt":10,"password":"secret","u":{"nick":"a","pin":1}}`)
			want = append(want, `{"amount":10,"user":{"name":"a"}}`)
			r.caughtUp()
			change()
		}
		step(func() {
			r.must(r.tables.AlterTable(r.ctx, "rows", amountWithoutPassword))
			r.must(r.tables.AlterTable(r.ctx, "rows", protocol.Alteration{Drop: []string{"u.pin"}, Rename: map[string]string{"u.nick": "name"}}))
		})
		step(func() { r.reshape(protocol.Reshape{Rename: map[string]string{"u": "user"}}) })
		step(func() { r.reshape(protocol.Reshape{}) })
		step(func() { r.rebuild(protocol.RebuildIngestion{}, `{}`, protocol.RebuildDone) })
		step(func() { require.Equal(t, want, r.read("rows")) })

		r.produce(0, `{"password":"secret"`, "garbage")
		require.NotContains(t, r.caughtUp().LastError, "secret")
		require.Equal(t, []string{`{"value":"bnVsbA=="}`, `{"value":"Z2FyYmFnZQ=="}`}, r.read("rows_errors", "value"), "null, and the garbage")
		require.NotContains(t, r.reasons(), "secret")

		r.must(r.tables.AlterTable(r.ctx, "rows", protocol.Alteration{Add: columns(t, "password string")}))
		step(func() { require.Contains(t, r.read("rows", "password"), `{"password":"secret"}`) })
	})
}

func TestIngest_RenamesAndDropsFollowAFieldThroughItsAliases(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		first := r.register("t-value", `{"name":"amt","type":"long"},{"name":"password","type":{"type":"array","items":"long"}}`)
		r.create(protocol.IngestionSpec{})
		r.produce(0, first+"\x02\x02\x02\x00")
		r.caughtUp()
		r.must(r.tables.AlterTable(r.ctx, "rows", amountWithoutPassword))
		second := r.register("t-value", `{"name":"sum","aliases":["amt"],"type":"long"},{"name":"pins","aliases":["password"],"type":{"type":"array","items":"long"}}`)
		r.produce(0, first+"\x04\x02\x02\x00", second+"\x06\x02\x02\x00")
		require.Zero(t, r.caughtUp().Errors)
		require.Equal(t, []string{`{"amount":1}`, `{"amount":2}`, `{"amount":3}`}, r.read("rows"))
	})
}

func TestIngest_AColumnThatDebeziumStillSendsStaysDropped(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		spec := debezium
		spec.Where = "amt > 0"
		r.create(spec)
		c := r.connector()
		c.event("c", `"id":1`, `"amt":10,"password":"secret"`)
		c.stored()
		r.must(r.tables.AlterTable(r.ctx, "rows", amountWithoutPassword))
		for _, key := range []string{`"id":2`, `"id":3`} {
			c.event("c", key, `"amt":20,"password":"secret"`)
			require.Zero(t, c.stored().Errors)
		}
		require.ElementsMatch(t, []string{`{"amount":10,"id":1}`, `{"amount":20,"id":2}`, `{"amount":20,"id":3}`}, r.read("rows"))

		// Once the source has lost it too, a column of that name may be a new one.
		c.event("c", `"id":4`, `"amt":20`)
		c.event("c", `"id":5`, `"amt":20,"password":"new"`)
		c.send()
		r.stopped(protocol.IngestionFailing, "the table has dropped such a column")
		r.must(r.tables.AlterTable(r.ctx, "rows", protocol.Alteration{Add: columns(t, "password string")}))
		r.caughtUp()
		require.Contains(t, r.read("rows", "password"), `{"password":"new"}`)
	})
}

func TestIngest_AColumnThatASettingNamesIsNotRemoved(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(protocol.IngestionSpec{Include: []string{"offset"}, Columns: []protocol.IngestionColumn{{Name: "id", Path: "user.id"}}})
		r.produce(0, `{"user":{"id":1}}`)
		r.caughtUp()
		for flag, alteration := range map[string]protocol.Alteration{"--column": {Drop: []string{"id"}}, "--include": {Rename: map[string]string{"_offset": "at"}}} {
			_, err := r.tables.AlterTable(r.ctx, "rows", alteration)
			require.ErrorContains(t, err, flag+" would add the column")
		}
		r.must(r.tables.AlterTable(r.ctx, "rows", protocol.Alteration{Drop: []string{"user"}, Rename: map[string]string{"id": "user_id"}}))
		r.produce(0, `{"user":{"id":2}}`)
		r.caughtUp()
		require.Equal(t, []string{`{"_offset":0,"user_id":1}`, `{"_offset":1,"user_id":2}`}, r.read("rows"))
	})
}

func TestIngest_RenamesAndDropsReachTheValuesOfAMap(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		const values = `{"type":"record","name":"V","fields":[{"name":"n","type":"long"},{"name":"pin","type":"long"}]}`
		avro := r.register("t-value", `{"name":"m","type":{"type":"map","values":`+values+`}}`) + "\x02\x02k\x02\x04\x00"
		r.create(protocol.IngestionSpec{})
		r.produce(0, avro)
		r.caughtUp()
		r.must(r.tables.AlterTable(r.ctx, "rows", protocol.Alteration{Drop: []string{"m.pin"}, Rename: map[string]string{"m.n": "count"}}))
		r.produce(0, avro, `{"m":{"k":{"n":1,"pin":2}}}`)
		require.Zero(t, r.caughtUp().Errors)
		const row = `{"m":[{"key":"k","value":{"count":1}}]}`
		require.Equal(t, []string{row, row, row}, r.read("rows"))
	})
}
