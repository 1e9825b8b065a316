package sqlhandler

import (
	"context"
	"strconv"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/apache/arrow-go/v18/arrow/flight/flightsql"
	"github.com/apache/arrow-go/v18/arrow/flight/flightsql/schema_ref"
	flightpb "github.com/apache/arrow-go/v18/arrow/flight/gen/flight"
)

// sqlType is a type to which a statement can cast.
type sqlType struct {
	name string
	code flightpb.XdbcDataType
	// size is the most digits of a number or characters of a time, and 0 if there is no such limit.
	size int32
	// prefix begins a literal that ends with an apostrophe. Numbers and booleans have none.
	prefix   string
	number   bool
	unsigned bool
	subcode  flightpb.XdbcDatetimeSubcode
}

const zonedTimestamp = "TIMESTAMP WITH TIME ZONE"

// sqlTypes is ordered by code and then by name, as the protocol requires.
var sqlTypes = []sqlType{
	{name: "BOOLEAN", code: flightpb.XdbcDataType_XDBC_BIT, size: 1},
	{name: "TINYINT", code: flightpb.XdbcDataType_XDBC_TINYINT, size: 3, number: true},
	{name: "UTINYINT", code: flightpb.XdbcDataType_XDBC_TINYINT, size: 3, number: true, unsigned: true},
	{name: "BIGINT", code: flightpb.XdbcDataType_XDBC_BIGINT, size: 19, number: true},
	{name: "UBIGINT", code: flightpb.XdbcDataType_XDBC_BIGINT, size: 20, number: true, unsigned: true},
	{name: "BLOB", code: flightpb.XdbcDataType_XDBC_VARBINARY, prefix: "BLOB '"},
	{name: "UUID", code: flightpb.XdbcDataType_XDBC_BINARY, size: 16, prefix: "UUID '"},
	{name: "DECIMAL", code: flightpb.XdbcDataType_XDBC_DECIMAL, size: 38, number: true},
	{name: "INTEGER", code: flightpb.XdbcDataType_XDBC_INTEGER, size: 10, number: true},
	{name: "UINTEGER", code: flightpb.XdbcDataType_XDBC_INTEGER, size: 10, number: true, unsigned: true},
	{name: "SMALLINT", code: flightpb.XdbcDataType_XDBC_SMALLINT, size: 5, number: true},
	{name: "USMALLINT", code: flightpb.XdbcDataType_XDBC_SMALLINT, size: 5, number: true, unsigned: true},
	{name: "FLOAT", code: flightpb.XdbcDataType_XDBC_REAL, size: 7, number: true},
	{name: "DOUBLE", code: flightpb.XdbcDataType_XDBC_DOUBLE, size: 15, number: true},
	{name: "INTERVAL", code: flightpb.XdbcDataType_XDBC_INTERVAL, prefix: "INTERVAL '"},
	{name: "VARCHAR", code: flightpb.XdbcDataType_XDBC_VARCHAR, prefix: "'"},
	{name: "DATE", code: flightpb.XdbcDataType_XDBC_DATE, size: 10, prefix: "DATE '", subcode: flightpb.XdbcDatetimeSubcode_XDBC_SUBCODE_DATE},
	{name: "TIME", code: flightpb.XdbcDataType_XDBC_TIME, size: 15, prefix: "TIME '", subcode: flightpb.XdbcDatetimeSubcode_XDBC_SUBCODE_TIME},
	{
		name: "TIMESTAMP", code: flightpb.XdbcDataType_XDBC_TIMESTAMP, size: 26, prefix: "TIMESTAMP '",
		subcode: flightpb.XdbcDatetimeSubcode_XDBC_SUBCODE_TIMESTAMP,
	},
	{
		name: zonedTimestamp, code: flightpb.XdbcDataType_XDBC_TIMESTAMP, size: 32, prefix: "TIMESTAMPTZ '",
		subcode: flightpb.XdbcDatetimeSubcode_XDBC_SUBCODE_TIMESTAMP_WITH_TIMEZONE,
	},
}

// row has the columns of [schema_ref.XdbcTypeInfo].
func (t sqlType) row() []any {
	var size, prefix, suffix, parameters, unsigned, autoIncrement, minScale, maxScale, subcode, radix any
	if t.size > 0 {
		size = t.size
	}
	if t.prefix != "" {
		prefix = t.prefix
		suffix = "'"
	}
	if t.number {
		unsigned = t.unsigned
		autoIncrement = false
		radix = int32(10)
	}
	if t.code == flightpb.XdbcDataType_XDBC_DECIMAL {
		parameters = []string{"precision", "scale"}
		minScale = int32(0)
		maxScale = t.size
	}
	family := t.code
	if t.subcode != 0 {
		family = flightpb.XdbcDataType_XDBC_DATETIME
		subcode = int32(t.subcode)
	}
	isText := t.code == flightpb.XdbcDataType_XDBC_VARCHAR
	searchable := flightpb.Searchable_SEARCHABLE_BASIC
	if isText {
		searchable = flightpb.Searchable_SEARCHABLE_FULL
	}
	return []any{
		t.name, int32(t.code), size, prefix, suffix, parameters, int32(flightpb.Nullable_NULLABILITY_NULLABLE), isText, int32(searchable),
		unsigned, false, autoIncrement, t.name, minScale, maxScale, int32(family), subcode, radix, nil,
	}
}

// GetFlightInfoXdbcTypeInfo implements [flightsql.Server].
func (*Handler) GetFlightInfoXdbcTypeInfo(_ context.Context, _ flightsql.GetXdbcTypeInfo, d descriptor) (*flight.FlightInfo, error) {
	return listingInfo(d, schema_ref.XdbcTypeInfo)
}

// DoGetXdbcTypeInfo implements [flightsql.Server].
func (*Handler) DoGetXdbcTypeInfo(_ context.Context, request flightsql.GetXdbcTypeInfo) (*arrow.Schema, chunks, error) {
	l := newListing(schema_ref.XdbcTypeInfo)
	for _, t := range sqlTypes {
		if code := request.GetDataType(); code == nil || *code == int32(t.code) {
			l.add(t.row()...)
		}
	}
	return l.result()
}

var typeNames = map[arrow.Type]string{
	arrow.BOOL: "BOOLEAN", arrow.INT8: "TINYINT", arrow.INT16: "SMALLINT", arrow.INT32: "INTEGER", arrow.INT64: "BIGINT",
	arrow.UINT8: "UTINYINT", arrow.UINT16: "USMALLINT", arrow.UINT32: "UINTEGER", arrow.UINT64: "UBIGINT",
	arrow.FLOAT16: "FLOAT", arrow.FLOAT32: "FLOAT", arrow.FLOAT64: "DOUBLE",
	arrow.DECIMAL32: "DECIMAL", arrow.DECIMAL64: "DECIMAL", arrow.DECIMAL128: "DECIMAL", arrow.DECIMAL256: "DECIMAL",
	arrow.STRING: "VARCHAR", arrow.LARGE_STRING: "VARCHAR", arrow.BINARY: "BLOB", arrow.LARGE_BINARY: "BLOB", arrow.FIXED_SIZE_BINARY: "BLOB",
	arrow.DATE32: "DATE", arrow.DATE64: "DATE", arrow.TIME32: "TIME", arrow.TIME64: "TIME", arrow.TIMESTAMP: "TIMESTAMP",
	arrow.DURATION: "INTERVAL", arrow.INTERVAL_MONTHS: "INTERVAL", arrow.INTERVAL_DAY_TIME: "INTERVAL", arrow.INTERVAL_MONTH_DAY_NANO: "INTERVAL",
	arrow.LIST: "LIST", arrow.LARGE_LIST: "LIST", arrow.FIXED_SIZE_LIST: "LIST", arrow.STRUCT: "STRUCT", arrow.MAP: "MAP",
}

// typeName is empty for a type that SQL does not have.
func typeName(f arrow.Field) string {
	if extension, _ := f.Metadata.GetValue("ARROW:extension:name"); extension == "arrow.uuid" {
		return "UUID"
	}
	if timestamp, ok := f.Type.(*arrow.TimestampType); ok && timestamp.TimeZone != "" {
		return zonedTimestamp
	}
	return typeNames[f.Type.ID()]
}

// withSQLTypes adds each column's SQL type to its metadata. Power BI and SQLAlchemy learn the types only from there.
func withSQLTypes(schema *arrow.Schema) *arrow.Schema {
	fields := schema.Fields()
	for i, f := range fields {
		name := typeName(f)
		if name == "" {
			continue
		}
		metadata := f.Metadata.ToMap()
		metadata[flightsql.TypeNameKey] = name
		if decimal, ok := f.Type.(arrow.DecimalType); ok {
			metadata[flightsql.PrecisionKey] = strconv.Itoa(int(decimal.GetPrecision()))
			metadata[flightsql.ScaleKey] = strconv.Itoa(int(decimal.GetScale()))
		}
		fields[i].Metadata = arrow.MetadataFrom(metadata)
	}
	return arrow.NewSchema(fields, new(schema.Metadata()))
}
