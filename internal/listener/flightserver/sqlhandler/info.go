package sqlhandler

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/apache/arrow-go/v18/arrow/flight/flightsql"
	"github.com/apache/arrow-go/v18/arrow/flight/flightsql/schema_ref"
	flightpb "github.com/apache/arrow-go/v18/arrow/flight/gen/flight"

	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
)

// DuckDB's reserved words that SQL:2003 lacks, and its commonest functions. Tools quote the first and offer the others.
const (
	keywords = "ANALYSE ANALYZE ANTI ASOF DESCRIBE GLOB ILIKE ISNULL LAMBDA LIMIT NOTNULL OFFSET PIVOT PIVOT_LONGER PIVOT_WIDER POSITIONAL " +
		"QUALIFY RETURNING SEMI SHOW SUMMARIZE UNPACK UNPIVOT VARIADIC VERBOSE"
	numericFunctions = "ABS ACOS ASIN ATAN ATAN2 CEILING COS COT DEGREES EXP FLOOR LN LOG10 MOD PI POWER RADIANS RANDOM ROUND SIGN SIN SQRT TAN TRUNC"
	stringFunctions  = "ASCII CHR CONCAT LCASE LEFT LENGTH LOWER LPAD LTRIM REGEXP_MATCHES REGEXP_REPLACE REPEAT REPLACE REVERSE RIGHT RPAD RTRIM " +
		"STRPOS SUBSTRING TRIM UCASE UPPER"
	systemFunctions   = "CURRENT_SETTING NULLIF TYPEOF VERSION"
	dateTimeFunctions = "DATE_DIFF DATE_PART DATE_TRUNC DAYNAME DAYOFMONTH DAYOFWEEK DAYOFYEAR HOUR MINUTE MONTH MONTHNAME NOW QUARTER SECOND " +
		"STRFTIME STRPTIME TIME_BUCKET WEEK YEAR"
)

// withoutWorkers has what differs if the server only selects, filters and counts.
var withoutWorkers = map[flightsql.SqlInfo]any{
	flightsql.SqlInfoFlightSqlServerReadOnly:       true, // tools take it to be about statements; bulk ingest has its own entry
	flightsql.SqlInfoNumericFunctions:              []string{},
	flightsql.SqlInfoStringFunctions:               []string{},
	flightsql.SqlInfoSystemFunctions:               []string{},
	flightsql.SqlInfoDateTimeFunctions:             []string{"NOW"},
	flightsql.SqlInfoMaxTablesInSelect:             int64(1),
	flightsql.SqlInfoOuterJoinsSupportLevel:        int32(0),
	flightsql.SqlInfoSupportedGroupBy:              int32(0),
	flightsql.SqlInfoSupportedSubqueries:           int32(0),
	flightsql.SqlInfoSupportedUnions:               int32(0),
	flightsql.SqlInfoSupportedGrammar:              int32(0),
	flightsql.SqlInfoANSI92SupportedLevel:          int32(0),
	flightsql.SqlInfoCorrelatedSubqueriesSupported: false,
	flightsql.SqlInfoSupportsExpressionsInOrderBy:  false,
	flightsql.SqlInfoSupportsOrderByUnrelated:      false,
}

// bitmask has the bit of each of an enumeration's values.
func bitmask[E ~int32](values ...E) (mask int32) {
	for _, value := range values {
		mask |= 1 << value
	}
	return mask
}

// sqlInfo describes the dialect: DuckDB's. JDBC's DatabaseMetaData throws on an entry that is missing.
func sqlInfo(version string, hasWorkers bool) map[flightsql.SqlInfo]any {
	info := map[flightsql.SqlInfo]any{
		flightsql.SqlInfoFlightSqlServerName:         "Tidemark",
		flightsql.SqlInfoFlightSqlServerVersion:      version,
		flightsql.SqlInfoFlightSqlServerArrowVersion: arrow.PkgVersion,
		flightsql.SqlInfoFlightSqlServerTransaction:  int32(flightsql.SqlTransactionNone),
		flightsql.SqlInfoIdentifierQuoteChar:         `"`,
		// No value fits: the case of a table's name matters, and that of a column's does not.
		flightsql.SqlInfoIdentifierCase:       int32(flightpb.SqlSupportedCaseSensitivity_SQL_CASE_SENSITIVITY_UNKNOWN),
		flightsql.SqlInfoQuotedIdentifierCase: int32(flightpb.SqlSupportedCaseSensitivity_SQL_CASE_SENSITIVITY_UNKNOWN),
		flightsql.SqlInfoNullOrdering:         int32(flightpb.SqlNullOrdering_SQL_NULLS_SORTED_AT_END),
		flightsql.SqlInfoSearchStringEscape:   `\`,
		flightsql.SqlInfoExtraNameChars:       "",
		flightsql.SqlInfoSchemaTerm:           "database",
		flightsql.SqlInfoCatalogTerm:          "catalog",
		flightsql.SqlInfoProcedureTerm:        "procedure",
		flightsql.SqlInfoKeywords:             strings.Fields(keywords),
		flightsql.SqlInfoNumericFunctions:     strings.Fields(numericFunctions),
		flightsql.SqlInfoStringFunctions:      strings.Fields(stringFunctions),
		flightsql.SqlInfoSystemFunctions:      strings.Fields(systemFunctions),
		flightsql.SqlInfoDateTimeFunctions:    strings.Fields(dateTimeFunctions),
		flightsql.SqlInfoSupportsConvert:      map[int32][]int32{}, // there is CAST, but no CONVERT
		flightsql.SqlInfoMaxStatementLen:      int64(filter.MaxBytes),

		// JDBC reads this one as an int64 and the level of outer joins as a bitmask, though the protocol has ordinals.
		flightsql.SqlInfoDefaultTransactionIsolation: int64(flightpb.SqlTransactionIsolationLevel_SQL_TRANSACTION_NONE),
		flightsql.SqlInfoOuterJoinsSupportLevel: bitmask(
			flightpb.SqlOuterJoinsSupportLevel_SQL_LIMITED_OUTER_JOINS, flightpb.SqlOuterJoinsSupportLevel_SQL_FULL_OUTER_JOINS),

		flightsql.SqlInfoSupportedGroupBy: bitmask(
			flightpb.SqlSupportedGroupBy_SQL_GROUP_BY_UNRELATED, flightpb.SqlSupportedGroupBy_SQL_GROUP_BY_BEYOND_SELECT),
		flightsql.SqlInfoSupportedSubqueries: bitmask(
			flightpb.SqlSupportedSubqueries_SQL_SUBQUERIES_IN_COMPARISONS, flightpb.SqlSupportedSubqueries_SQL_SUBQUERIES_IN_EXISTS,
			flightpb.SqlSupportedSubqueries_SQL_SUBQUERIES_IN_INS, flightpb.SqlSupportedSubqueries_SQL_SUBQUERIES_IN_QUANTIFIEDS),
		flightsql.SqlInfoSupportedUnions:         bitmask(flightpb.SqlSupportedUnions_SQL_UNION, flightpb.SqlSupportedUnions_SQL_UNION_ALL),
		flightsql.SqlInfoSupportedGrammar:        bitmask(flightpb.SupportedSqlGrammar_SQL_MINIMUM_GRAMMAR, flightpb.SupportedSqlGrammar_SQL_CORE_GRAMMAR),
		flightsql.SqlInfoANSI92SupportedLevel:    bitmask(flightpb.SupportedAnsi92SqlGrammarLevel_ANSI92_ENTRY_SQL),
		flightsql.SqlInfoSupportedResultSetTypes: bitmask(flightpb.SqlSupportedResultSetType_SQL_RESULT_SET_TYPE_FORWARD_ONLY),

		flightsql.SqlInfoSupportedTransactionsIsolationlevels: bitmask(flightpb.SqlTransactionIsolationLevel_SQL_TRANSACTION_NONE),
		flightsql.SqlInfoSupportedConcurrenciesForResultSetForwardOnly: bitmask(
			flightpb.SqlSupportedResultSetConcurrency_SQL_RESULT_SET_CONCURRENCY_READ_ONLY),
	}
	for _, yes := range []flightsql.SqlInfo{
		flightsql.SqlInfoFlightSqlServerSql, flightsql.SqlInfoFlightSqlServerBulkIngestion, flightsql.SqlInfoCatalogAtStart,
		flightsql.SqlInfoSupportsColumnAliasing, flightsql.SqlInfoSupportsTableCorrelationNames, flightsql.SqlInfoNullPlusNullIsNull,
		flightsql.SqlInfoSupportsLikeEscapeClause, flightsql.SqlInfoSupportsNonNullableColumns, flightsql.SqlInfoCorrelatedSubqueriesSupported,
		flightsql.SqlInfoSupportsExpressionsInOrderBy, flightsql.SqlInfoSupportsOrderByUnrelated, flightsql.SqlInfoDDLSchema, flightsql.SqlInfoDDLTable,
	} {
		info[yes] = true
	}
	for _, no := range []flightsql.SqlInfo{
		flightsql.SqlInfoFlightSqlServerReadOnly, flightsql.SqlInfoFlightSqlServerSubstrait, flightsql.SqlInfoFlightSqlServerCancel,
		flightsql.SqlInfoFlightSqlServerIngestTransactionsSupported, flightsql.SqlInfoDDLCatalog,
		flightsql.SqlInfoAllTablesAreASelectable, flightsql.SqlInfoTransactionsSupported,
		flightsql.SqlInfoBatchUpdatesSupported, flightsql.SqlInfoSavePointsSupported, flightsql.SqlInfoNamedParametersSupported,
		flightsql.SqlInfoStoredProceduresSupported, flightsql.SqlInfoSelectForUpdateSupported,
		flightsql.SqlInfoSupportsDifferentTableCorrelationNames, flightsql.SqlInfoSupportsIntegrityEnhancementFacility,
		flightsql.SqlInfoMaxRowSizeIncludesBlobs, flightsql.SqlInfoDataDefinitionCausesTransactionCommit,
		flightsql.SqlInfoDataDefinitionsInTransactionsIgnored, flightsql.SqlInfoLocatorsUpdateCopy,
		flightsql.SqlInfoStoredFunctionsUsingCallSyntaxSupported,
	} {
		info[no] = false
	}
	for _, none := range []flightsql.SqlInfo{
		flightsql.SqlInfoSchemasSupportedActions, flightsql.SqlInfoCatalogsSupportedActions, flightsql.SqlInfoSupportedPositionedCommands,
		flightsql.SqlInfoSupportedConcurrenciesForResultSetUnspecified, flightsql.SqlInfoSupportedConcurrenciesForResultSetScrollSensitive,
		flightsql.SqlInfoSupportedConcurrenciesForResultSetScrollInsensitive,
	} {
		info[none] = int32(0)
	}
	for _, unknownOrUnlimited := range []flightsql.SqlInfo{
		flightsql.SqlInfoMaxBinaryLiteralLen, flightsql.SqlInfoMaxCharLiteralLen, flightsql.SqlInfoMaxColumnNameLen,
		flightsql.SqlInfoMaxColumnsInGroupBy, flightsql.SqlInfoMaxColumnsInIndex, flightsql.SqlInfoMaxColumnsInOrderBy,
		flightsql.SqlInfoMaxColumnsInSelect, flightsql.SqlInfoMaxColumnsInTable, flightsql.SqlInfoMaxConnections,
		flightsql.SqlInfoMaxCursorNameLen, flightsql.SqlInfoMaxIndexLen, flightsql.SqlInfoDBSchemaNameLen,
		flightsql.SqlInfoMaxProcedureNameLen, flightsql.SqlInfoMaxCatalogNameLen, flightsql.SqlInfoMaxRowSize,
		flightsql.SqlInfoMaxStatements, flightsql.SqlInfoMaxTableNameLen, flightsql.SqlInfoMaxTablesInSelect, flightsql.SqlInfoMaxUsernameLen,
	} {
		info[unknownOrUnlimited] = int64(0)
	}
	if !hasWorkers {
		maps.Copy(info, withoutWorkers)
	}
	return info
}

// DoGetSqlInfo leaves out the entries that the server does not have, for which the library would fail the call.
func (h *Handler) DoGetSqlInfo(ctx context.Context, request flightsql.GetSqlInfo) (*arrow.Schema, <-chan flight.StreamChunk, error) {
	asked := slices.Compact(slices.Sorted(slices.Values(request.GetInfo())))
	known := slices.DeleteFunc(asked, func(id uint32) bool { return h.info[flightsql.SqlInfo(id)] == nil })
	if len(known) == 0 && len(request.GetInfo()) > 0 {
		return newListing(schema_ref.SqlInfo).result()
	}
	return h.BaseServer.DoGetSqlInfo(ctx, &flightpb.CommandGetSqlInfo{Info: known})
}
