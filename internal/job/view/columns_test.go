package view

import (
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

func TestANewFieldChangesTheValuesOfItsStructOnlyIfItHasADefault(t *testing.T) {
	table := &tablecatalog.Table{}
	var fields []arrow.Field
	var ids []int32
	add := func(name, constant string) uint64 {
		f := arrow.Field{Name: name, Type: arrow.PrimitiveTypes.Int32, Nullable: true}
		fields = append(fields, arrowcast.WithDefault(f, arrowcast.Default{JSON: constant}))
		ids = append(ids, int32(len(fields)))
		schema := arrow.NewSchema([]arrow.Field{{Name: "s", Type: arrow.StructOf(fields...)}}, nil)
		version := arrowcast.Version{ID: int16(len(table.Versions)), Schema: schema, Fields: []int32{0}, Nested: map[int32][]int32{0: ids}}
		if version.ID > 0 {
			version = version.After(table.Newest())
		}
		table.Versions = append(table.Versions, version)
		return hashColumns(table, []string{"s"}).Values
	}
	first := add("a", "")
	require.Equal(t, first, add("b", ""))
	filled := add("c", "7")
	require.NotEqual(t, first, filled)
	require.Equal(t, filled, add("d", ""))
}
