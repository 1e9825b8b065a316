package sqlserver

import (
	"context"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/apache/arrow-go/v18/arrow/flight/flightsql"
	"github.com/apache/arrow-go/v18/arrow/flight/flightsql/schema_ref"
	flightpb "github.com/apache/arrow-go/v18/arrow/flight/gen/flight"

	"github.com/tidemark-io/tidemark/internal/arrow/filter"
)

// sqlInfo describes the dialect. JDBC's DatabaseMetaData throws on an entry that is missing.
func sqlInfo(version string) map[flightsql.SqlInfo]any {
	info := map[flightsql.SqlInfo]any{
		flightsql.SqlInfoFlightSqlServerName:         "Tidemark",
		flightsql.SqlInfoFlightSqlServerVersion:      version,
		flightsql.SqlInfoFlightSqlServerArrowVersion: arrow.PkgVersion,
		flightsql.SqlInfoFlightSqlServerTransaction:  int32(flightsql.SqlTransactionNone),
		flightsql.SqlInfoIdentifierQuoteChar:         `"`,
		flightsql.SqlInfoIdentifierCase:              int32(flightpb.SqlSupportedCaseSensitivity_SQL_CASE_SENSITIVITY_UNKNOWN),
		flightsql.SqlInfoQuotedIdentifierCase:        int32(flightpb.SqlSupportedCaseSensitivity_SQL_CASE_SENSITIVITY_UNKNOWN),
		flightsql.SqlInfoSearchStringEscape:          `\`,
		flightsql.SqlInfoExtraNameChars:              "",
		flightsql.SqlInfoSchemaTerm:                  "database",
		flightsql.SqlInfoCatalogTerm:                 "catalog",
		flightsql.SqlInfoProcedureTerm:               "procedure",
		flightsql.SqlInfoKeywords:                    []string{"ILIKE", "LIMIT"},
		flightsql.SqlInfoNumericFunctions:            []string{},
		flightsql.SqlInfoStringFunctions:             []string{},
		flightsql.SqlInfoSystemFunctions:             []string{},
		flightsql.SqlInfoDateTimeFunctions:           []string{"NOW"},
		flightsql.SqlInfoMaxStatementLen:             int64(filter.MaxBytes),
		flightsql.SqlInfoMaxTablesInSelect:           int64(1),
		flightsql.SqlInfoDefaultTransactionIsolation: int32(0),
		flightsql.SqlInfoSupportedGroupBy:            int32(0),
		flightsql.SqlInfoSupportedSubqueries:         int32(0),
		flightsql.SqlInfoSupportedUnions:             int32(0),
		flightsql.SqlInfoOuterJoinsSupportLevel:      int32(0),
		flightsql.SqlInfoSupportedResultSetTypes:     int32(1 << flightpb.SqlSupportedResultSetType_SQL_RESULT_SET_TYPE_FORWARD_ONLY),
	}
	for _, yes := range []flightsql.SqlInfo{
		flightsql.SqlInfoFlightSqlServerSql, flightsql.SqlInfoFlightSqlServerBulkIngestion, flightsql.SqlInfoCatalogAtStart,
		flightsql.SqlInfoSupportsColumnAliasing, flightsql.SqlInfoSupportsTableCorrelationNames,
		flightsql.SqlInfoSupportsLikeEscapeClause, flightsql.SqlInfoSupportsNonNullableColumns,
	} {
		info[yes] = true
	}
	for _, no := range []flightsql.SqlInfo{
		flightsql.SqlInfoFlightSqlServerReadOnly, flightsql.SqlInfoFlightSqlServerSubstrait, flightsql.SqlInfoFlightSqlServerCancel,
		flightsql.SqlInfoFlightSqlServerIngestTransactionsSupported, flightsql.SqlInfoDDLCatalog, flightsql.SqlInfoDDLSchema,
		flightsql.SqlInfoDDLTable, flightsql.SqlInfoAllTablesAreASelectable, flightsql.SqlInfoTransactionsSupported,
		flightsql.SqlInfoBatchUpdatesSupported, flightsql.SqlInfoSavePointsSupported, flightsql.SqlInfoNamedParametersSupported,
		flightsql.SqlInfoStoredProceduresSupported, flightsql.SqlInfoSelectForUpdateSupported, flightsql.SqlInfoCorrelatedSubqueriesSupported,
		flightsql.SqlInfoSupportsExpressionsInOrderBy, flightsql.SqlInfoSupportsOrderByUnrelated,
	} {
		info[no] = false
	}
	return info
}

// DoGetSqlInfo leaves out the entries that the server does not have, for which the library would fail the call.
func (s *Server) DoGetSqlInfo(ctx context.Context, request flightsql.GetSqlInfo) (*arrow.Schema, <-chan flight.StreamChunk, error) {
	asked := slices.Compact(slices.Sorted(slices.Values(request.GetInfo())))
	known := slices.DeleteFunc(asked, func(id uint32) bool { return s.info[flightsql.SqlInfo(id)] == nil })
	if len(known) == 0 && len(request.GetInfo()) > 0 {
		return newListing(schema_ref.SqlInfo).result()
	}
	return s.BaseServer.DoGetSqlInfo(ctx, &flightpb.CommandGetSqlInfo{Info: known})
}
