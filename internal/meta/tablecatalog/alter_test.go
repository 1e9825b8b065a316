package tablecatalog

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/tableschema"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// altered is a table "t" in a metadata log of its own.
type altered struct {
	*Catalog
	t *testing.T
}

func newAltered(t *testing.T, level meta.Level, schema string) altered {
	log, err := meta.Open(t.Context(), metatest.NewMemory("c").Join(), meta.Options{})
	require.NoError(t, err)
	t.Cleanup(func() { _ = log.Close() })
	_, err = log.Do(t.Context(), meta.RegisterNode{Node: 1, ExpectedEpoch: -1, Incarnation: [16]byte{1}})
	require.NoError(t, err)
	a := altered{New(log, Options{}), t}
	a.raise(level)
	_, err = a.Create(t.Context(), "t", arrowtest.Schema(schema), protocol.Options{})
	require.NoError(t, err)
	return a
}

func (a altered) raise(level meta.Level) {
	for _, c := range []meta.Command{meta.AnnounceLevel{Node: 1, Incarnation: [16]byte{1}, Level: level}, meta.RaiseLevel{Level: level, Nodes: []int32{1}}} {
		_, err := a.log.Do(a.t.Context(), c)
		require.NoError(a.t, err)
	}
}

func (a altered) current() *Table {
	table, err := a.Table("t")
	require.NoError(a.t, err)
	return table
}

func (a altered) alter(change protocol.Alteration) error {
	noRows := func(context.Context, *Table, arrowcast.Version, arrowcast.Version) error { return nil }
	_, err := a.Alter(a.t.Context(), a.current(), change, noRows)
	return err
}

func widen(text string) protocol.Alteration {
	return protocol.Alteration{Widen: protocol.Schema{Schema: arrowtest.Schema(text)}}
}

// idsOf lists the fields of a version with their ids.
func idsOf(v arrowcast.Version) string {
	var list func(fields []arrow.Field, ids []int32) string
	list = func(fields []arrow.Field, ids []int32) string {
		var parts []string
		for i, f := range fields {
			children := list(arrowcast.Children(f.Type), v.Nested[ids[i]])
			parts = append(parts, strings.TrimSuffix(fmt.Sprintf("%s=%d(%s)", f.Name, ids[i], children), "()"))
		}
		return strings.Join(parts, " ")
	}
	return list(v.Schema.Fields(), v.Fields)
}

func TestNestedFieldsKeepTheirIDsFromBeforeTheUpgrade(t *testing.T) {
	a := newAltered(t, meta.LevelTables, "k int8, m map<string, struct<a int8, b int8>>")
	require.NoError(t, a.alter(protocol.Alteration{Drop: []string{"k"}, Add: widen("l list<int8>").Widen}))
	require.Equal(t, "m=2(key=3 value=4(a=5 b=6)) l=7(item=8)", idsOf(a.current().Newest()))

	a.raise(meta.LevelRecovery)
	require.NoError(t, a.alter(protocol.Alteration{Rename: map[string]string{"m.b": "m.c"}}))
	again := widen("m map<string, struct<c int64, a int8>>, l list<float32>")
	again.Drop = []string{"m.a"}
	for _, id := range []int{9, 10, 11} {
		require.NoError(t, a.alter(again))
		want := fmt.Sprintf("m=2(key=3 value=4(c=6 a=%d)) l=7(item=8)", id)
		require.Equal(t, want, idsOf(a.current().Newest()))
		restarted := altered{New(a.log, Options{}), t}.current()
		require.Equal(t, want, idsOf(restarted.Newest()))
		require.EqualValues(t, id, restarted.fieldIDs.Last)
	}
}

func TestAnOldEntryOfTheLogCannotMakeAColumnNullable(t *testing.T) {
	a := newAltered(t, meta.LevelTables, "n int64 not null")
	nullable := arrowcast.WithMetadata(arrowtest.Schema("n int64").Field(0), tableschema.FieldIDKey, "0")
	_, err := meta.NewTables(a.log).AddSchema(t.Context(), a.current().ID, 0, arrowbatch.EncodeSchema(arrow.NewSchema([]arrow.Field{nullable}, nil)))
	require.ErrorIs(t, err, meta.SchemaIncompatible)
}

func TestNullabilityTypesNestedFieldsAndOptionsCanChange(t *testing.T) {
	sameTypeNewField := widen("u struct<a int8, b int8>")
	sameTypeNewField.Drop = []string{"u.b"}
	for _, change := range []protocol.Alteration{
		widen("n int32"), widen("n float64"), widen("n string"), sameTypeNewField, {Rename: map[string]string{"u.a": "c"}}, {AddColumns: new(true)},
	} {
		require.NoError(t, newAltered(t, meta.NewestLevel, "n int32 not null, u struct<a int8, b int8>").alter(change))
	}
}

func TestAChangeThatWouldLoseValuesIsRefused(t *testing.T) {
	const schema = "n int64, u struct<a int16, b struct<c bool>>"
	a := newAltered(t, meta.LevelRecovery, schema)
	for want, change := range map[string]protocol.Alteration{
		"from int64 to float32, which is not wider": widen("n float32"),
		"cannot become not null":                    widen("n int64 not null"),
		`lacks the field "u.b"`:                     widen("u struct<a int16>"),
		`field "a" changes its type`:                widen("u.a int8"),
		`"d" is new but not nullable`:               widen("u.b struct<c bool, d bool not null>"),
		`no column "u.x"`:                           widen("u.x int8"),
		`"b" appears twice`:                         {Rename: map[string]string{"u.a": "b"}},
		"only field":                                {Drop: []string{"u.b.c"}},
	} {
		require.ErrorContains(t, a.alter(change), want)
	}
	require.Len(t, a.current().Versions, 1)
}

func TestAColumnWithADotComesBeforeAPath(t *testing.T) {
	a := newAltered(t, meta.LevelRecovery, "u struct<a int8, b int8>, u.a bool")
	require.NoError(t, a.alter(protocol.Alteration{Drop: []string{"u.a"}}))
	require.Equal(t, "u struct<a int8, b int8>", arrowtext.FormatFields(a.current().Newest().Schema.Fields()))
}
