package tablecatalog

import (
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func defaulted(column, constant string) arrow.Field {
	return arrowcast.WithDefault(arrowtest.Schema(column).Field(0), arrowcast.Default{JSON: constant})
}

func schemaOf(fields ...arrow.Field) protocol.Schema {
	return protocol.Schema{Schema: arrow.NewSchema(fields, nil)}
}

// asVersion converts a row both as a batch and as the row of a primary-key table.
func asVersion(t *testing.T, from, to arrowcast.Version, row string) string {
	rows := arrowtest.Rows(t, from.Schema, row)
	batch, err := arrowcast.ByID(from, to).Convert(rows)
	require.NoError(t, err)
	var cells []byte
	for _, column := range rows.Columns() {
		cells = rowcodec.AppendCell(cells, rowcodec.Values(column)(0))
	}
	cells, err = rowcodec.NewRowConverter(from.Schema, to.Schema, arrowcast.MapIDs(from, to))(nil, cells)
	require.NoError(t, err)
	require.Equal(t, rowsAsJSON(batch), rowsAsJSON(rowcodec.Decode(to.Schema, [][]byte{cells})))
	return rowsAsJSON(batch)[0]
}

func TestOlderRowsKeepTheDefaultThatTheirColumnWasAddedWith(t *testing.T) {
	a := newAltered(t, meta.NewestLevel, "id int64")
	require.NoError(t, a.alter(protocol.Alteration{Add: schemaOf(defaulted("n int32 not null", "7"), defaulted("s struct<a int32, b bool>", `{"a":1}`))}))
	require.NoError(t, a.alter(protocol.Alteration{Widen: schemaOf(defaulted("n int32 not null", "8"))}))
	require.NoError(t, a.alter(protocol.Alteration{Rename: map[string]string{"s.a": "z"}, Drop: []string{"s.b"}}))
	within := arrow.StructOf(arrowtest.Schema("z float64").Field(0), defaulted("c string", `"x"`))
	require.NoError(t, a.alter(protocol.Alteration{Widen: schemaOf(arrow.Field{Name: "s", Type: within, Nullable: true}, arrowtest.Schema("n string").Field(0))}))

	table := altered{New(a.log, Options{}), t}.current()
	require.JSONEq(t, `{"id":1,"n":"7","s":{"z":1,"c":"x"}}`, asVersion(t, table.Versions[0], table.Newest(), "[1]"))
	require.JSONEq(t, `{"id":1,"n":"2","s":null}`, asVersion(t, table.Versions[1], table.Newest(), "[1,2,null]"))
	require.JSONEq(t, `{"id":1,"n":"2","s":{"z":null,"c":"x"}}`, asVersion(t, table.Versions[1], table.Newest(), `[1,2,{"a":null,"b":true}]`))
	require.Equal(t, `"8"`, arrowcast.DefaultOf(table.Newest().Schema.Field(1)).JSON)
	require.JSONEq(t, `{"z":1,"c":"x"}`, arrowcast.DefaultOf(table.Newest().Schema.Field(2)).JSON)
}

func TestADroppedColumnDoesNotShowItsDefaultInLaterRows(t *testing.T) {
	a := newAltered(t, meta.NewestLevel, "id int64")
	require.NoError(t, a.alter(protocol.Alteration{Add: schemaOf(defaulted("n int32", "7"))}))
	require.NoError(t, a.alter(protocol.Alteration{Drop: []string{"n"}}))
	table := a.current()
	require.JSONEq(t, `{"id":1,"n":null}`, asVersion(t, table.Newest(), table.Versions[1], "[1]"))
	require.False(t, table.Newest().Fills(table.Versions[0]))
}

func TestADefaultIsRefusedUntilEveryNodeKnowsIt(t *testing.T) {
	a := newAltered(t, meta.LevelRelease0110, "id int64")
	added := schemaOf(defaulted("n int32 not null", "7"))
	require.ErrorIs(t, a.alter(protocol.Alteration{Add: added}), meta.LevelTooLow)
	_, err := a.Create(t.Context(), "u", added.Schema, protocol.Options{})
	require.ErrorIs(t, err, meta.LevelTooLow)
	require.NotErrorIs(t, err, ErrInvalid, "which would make an ingestion refuse the record")

	a.raise(meta.LevelRelease0120)
	require.ErrorIs(t, a.alter(protocol.Alteration{Add: schemaOf(defaulted("n int32", `"x"`))}), ErrInvalid)
	require.NoError(t, a.alter(protocol.Alteration{Add: added}))
}
