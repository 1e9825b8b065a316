package capture

import (
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/postgres/pgvalue"
	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestColumnsAreFollowedByTheirNumbers(t *testing.T) {
	body := func(kind arrow.DataType) protocol.Schema {
		return schemaOf([]arrow.Field{{Name: "body", Type: kind, Nullable: true}})
	}
	for name, c := range map[string]struct {
		change func(*pgsource.Table)
		want   protocol.Alteration
	}{
		"unchanged":   {func(*pgsource.Table) {}, protocol.Alteration{}},
		"renamed":     {func(t *pgsource.Table) { t.Columns[2].Name = "text" }, protocol.Alteration{Rename: map[string]string{"body": "text"}}},
		"dropped":     {func(t *pgsource.Table) { t.Columns = t.Columns[:2] }, protocol.Alteration{Drop: []string{"body"}}},
		"added again": {func(t *pgsource.Table) { t.Columns[2].Number = 4 }, protocol.Alteration{Drop: []string{"body"}, Add: body(arrow.BinaryTypes.String)}},
		"retyped":     {func(t *pgsource.Table) { t.Columns[2].Type.Kind = pgvalue.Int32 }, protocol.Alteration{Widen: body(arrow.PrimitiveTypes.Int32)}},
	} {
		before, after := orders(), orders(c.change)
		got, err := alterationFor(arrow.NewSchema(before.fields(false), nil), after.fields(false), before, columnRenames(before, after))
		require.NoError(t, err, name)
		require.Equal(t, c.want, got, name)
	}
}

func TestAColumnThatWasNeverCapturedIsNotDropped(t *testing.T) {
	s := orders()
	schema := arrow.NewSchema(append(s.fields(false), arrow.Field{Name: "theirs", Type: arrow.BinaryTypes.String}), nil)
	for _, before := range []*shape{nil, s} {
		_, err := alterationFor(schema, s.fields(false), before, nil)
		require.ErrorContains(t, err, "has the column theirs")
	}
}
