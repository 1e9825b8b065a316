package lakehost

import (
	"fmt"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	unportableColumns = "s time(s), ns time(ns), l list<struct<t time(us)>>, m map<list<int64>, bool>"
	unportableRow     = `[1,1,"00:00:05","00:00:00.000002001",[{"t":"00:00:01"}],[{"key":[1,2],"value":true}]]`
	portableRow       = `[1,1,5000000,2,[{"t":1000000}],[{"key":{"key":[1,2]},"value":true}]]`
)

// requireSameRowsFromTheLake waits until the rows have left the log.
func (r *rig) requireSameRowsFromTheLake() {
	r.Helper()
	want := arrowtest.Text(arrowtest.Rows(r, r.table().Newest().Schema, unportableRow))
	r.pass(settle)
	require.Zero(r, r.inLogs())
	require.Equal(r, want, r.all())
	require.Equal(r, want, r.read(flightrpc.Selection{Filter: "s = '00:00:05' and ns > '00:00:00.000002'"}))
}

func TestPortableTypesShowTimesAsNumbersAndListKeysInStructs(t *testing.T) {
	options := logOptions("day")
	options.LakePortableTypes = true
	run(t, options, func(r *rig) {
		r.add(unportableColumns)
		r.write(unportableRow)
		r.requireSameRowsFromTheLake()
		require.Equal(r, portableRow, r.inLake())

		require.NoError(r, r.node.Catalog.Drop(r.ctx, r.table()))
		metadata := arrow.NewMetadata([]string{"made by"}, []string{"a test"})
		schema := arrow.NewSchema(arrowtest.Schema("day int64, n int64, "+unportableColumns).Fields(), &metadata)
		_, err := r.node.Catalog.Create(r.ctx, "t", schema, options)
		require.NoError(r, err)
		require.Equal(r, metadata, r.table().Newest().Schema.Metadata())
		r.write(unportableRow)
		r.requireSameRowsFromTheLake()
		require.Equal(r, portableRow, r.inLake())
	})
}

func TestALakeKeepsItsTimesUntilPortableTypesConvertThem(t *testing.T) {
	run(t, logOptions("day"), func(r *rig) {
		r.add(unportableColumns)
		r.write(unportableRow)
		r.requireSameRowsFromTheLake()
		require.NoError(r, r.alter(protocol.Alteration{Lake: new(true), Rename: map[string]string{"n": "o"}}))
		require.Contains(r, r.sync().Notes, `column "s": Spark cannot read this type; --lake-portable-types converts it`)
		schemas := laketest.Open(r, r.store, r.state().MetadataKey).Schemas
		require.Equal(r, "time", fmt.Sprint(schemas[len(schemas)-1].Field(2).Type))

		require.NoError(r, r.alter(protocol.Alteration{LakePortableTypes: new(true)}))
		require.ErrorContains(r, r.alter(protocol.Alteration{LakePortableTypes: new(false)}), "cannot be switched off")
		r.requireSameRowsFromTheLake()
		require.Equal(r, portableRow, r.inLake())
	})
}
