package sqlhandler

import (
	"cmp"
	"slices"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/flight/flightsql"
	flightpb "github.com/apache/arrow-go/v18/arrow/flight/gen/flight"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
)

func TestEveryPropertyOfTheDialectHasAnAnswer(t *testing.T) {
	info := sqlInfo("1", true)
	for id, name := range flightpb.SqlInfo_name {
		if flightsql.SqlInfo(id) >= flightsql.SqlInfoDDLCatalog { // those below are about the server
			require.Contains(t, info, flightsql.SqlInfo(id), name)
		}
	}
	require.IsType(t, int64(0), info[flightsql.SqlInfoDefaultTransactionIsolation], "JDBC casts it to a Long")
}

func TestWithoutWorkersToolsAreNotOfferedWholeSQL(t *testing.T) {
	whole, simple := sqlInfo("1", true), sqlInfo("1", false)
	require.NotZero(t, whole[flightsql.SqlInfoSupportedGroupBy])
	require.Zero(t, simple[flightsql.SqlInfoSupportedGroupBy])
	for id, value := range whole {
		require.IsType(t, value, simple[id], id)
	}
}

func TestTablesAreListedUnderTheTypeThatAToolAsksFor(t *testing.T) {
	require.Equal(t, "TABLE", askedTableType(nil, tableType))
	require.Equal(t, "TABLE", askedTableType([]string{"VIEW", "TABLE"}, tableType))
	require.Equal(t, "BASE TABLE", askedTableType([]string{"BASE TABLE", "table"}, tableType))
	require.Equal(t, "table", askedTableType([]string{"table"}, tableType))
	require.Empty(t, askedTableType([]string{"VIEW", "SYSTEM TABLE"}, tableType))
}

type typeRequest struct{ code *int32 }

func (r typeRequest) GetDataType() *int32 { return r.code }

func TestTypesAreListedInOrderAndByCode(t *testing.T) {
	names := func(code *int32) (names []string) {
		schema, batches, err := new(Handler).DoGetXdbcTypeInfo(t.Context(), typeRequest{code})
		require.NoError(t, err)
		for batch := range batches {
			for i, f := range schema.Fields() {
				require.True(t, f.Nullable || batch.Data.Column(i).NullN() == 0, f.Name)
			}
			for i := range int(batch.Data.NumRows()) {
				names = append(names, batch.Data.Column(0).ValueStr(i))
			}
		}
		return names
	}
	require.Len(t, names(nil), len(sqlTypes))
	require.Equal(t, []string{"BIGINT", "UBIGINT"}, names(new(int32(flightpb.XdbcDataType_XDBC_BIGINT))))
	require.Empty(t, names(new(int32(1234))))
	require.True(t, slices.IsSortedFunc(sqlTypes, func(a, b sqlType) int { return cmp.Or(cmp.Compare(a.code, b.code), cmp.Compare(a.name, b.name)) }))
}

func TestColumnsNameTheirSQLTypeAndKeepTheirMetadata(t *testing.T) {
	fields := arrowtest.Schema("a uint64, b decimal(9, 2), c timestamp(ms), d timestamp(ms, Europe/Oslo), e list<string>, f binary(16)").Fields()
	fields[5].Metadata = arrow.MetadataFrom(map[string]string{"ARROW:extension:name": "arrow.uuid"})
	var got []map[string]string
	for _, f := range withSQLTypes(arrow.NewSchema(fields, nil)).Fields() {
		got = append(got, f.Metadata.ToMap())
	}
	require.Equal(t, []map[string]string{
		{flightsql.TypeNameKey: "UBIGINT"},
		{flightsql.TypeNameKey: "DECIMAL", flightsql.PrecisionKey: "9", flightsql.ScaleKey: "2"},
		{flightsql.TypeNameKey: "TIMESTAMP"},
		{flightsql.TypeNameKey: "TIMESTAMP WITH TIME ZONE"},
		{flightsql.TypeNameKey: "LIST"},
		{flightsql.TypeNameKey: "UUID", "ARROW:extension:name": "arrow.uuid"},
	}, got)
}
