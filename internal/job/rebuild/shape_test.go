package rebuild

import (
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// An ingestion gives a partition's time a finer unit only while that counts as inferred.
func TestOnlyAColumnThatJoinsTheKeyStopsCountingAsInferred(t *testing.T) {
	fields := columns("seen timestamp(us), n int64").Fields()
	for i := range fields {
		fields[i] = arrowcast.WithInferred(fields[i], true)
	}
	p, err := newPlan(protocol.Reshape{PrimaryKey: []string{"seen", "n"}}, arrow.NewSchema(fields, nil), keyedBy("seen"))
	require.NoError(t, err)
	require.True(t, arrowcast.IsInferred(p.schema.Field(0), false))
	require.False(t, arrowcast.IsInferred(p.schema.Field(1), false))
}

func TestAColumnWithAnotherTypeStillHasItsDefault(t *testing.T) {
	fields := columns("id int64, n int64").Fields()
	fields[1] = arrowcast.WithDefault(fields[1], arrowcast.Default{JSON: "7"})
	shape := protocol.Reshape{Types: columns("n string")}
	p, err := newPlan(shape, arrow.NewSchema(fields, nil), keyedBy("id"))
	require.NoError(t, err)
	require.Equal(t, arrowcast.Default{JSON: `"7"`}, arrowcast.DefaultOf(p.schema.Field(1)))
}
