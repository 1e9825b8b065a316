package sqlhandler

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/apache/arrow-go/v18/arrow/flight/flightsql"
	"github.com/apache/arrow-go/v18/arrow/flight/flightsql/schema_ref"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/sql/sqlquery"
	"github.com/tidemark-io/tidemark/internal/sql/sqlserver"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const tableType, viewType = "TABLE", "VIEW"

// askedTableType returns the name under which a request asks for a type, or "" if it asks only for other types. Tools do not
// look the name up: Grafana asks for "BASE TABLE" and "table", Power BI for "BASE TABLE".
func askedTableType(types []string, kind string) string {
	if len(types) == 0 {
		return kind
	}
	for _, name := range types {
		if strings.EqualFold(name, kind) || strings.EqualFold(name, "BASE "+kind) {
			return name
		}
	}
	return ""
}

// Short names for the signatures of the library's interface.
type (
	descriptor = *flight.FlightDescriptor
	chunks     = <-chan flight.StreamChunk
)

// newInfo announces a result of one endpoint. Without a location, clients fetch it from the address that they have.
func newInfo(d descriptor, schema *arrow.Schema, ticket []byte) *flight.FlightInfo {
	return &flight.FlightInfo{
		Schema: arrowbatch.EncodeSchema(schema), FlightDescriptor: d, TotalRecords: -1, TotalBytes: -1,
		Endpoint: []*flight.FlightEndpoint{{Ticket: &flight.Ticket{Ticket: ticket}}},
	}
}

// listingInfo announces a catalog call, whose ticket is its command.
func listingInfo(d descriptor, schema *arrow.Schema) (*flight.FlightInfo, error) {
	return newInfo(d, schema, d.Cmd), nil
}

func isOurs(catalog *string) bool {
	return catalog == nil || *catalog == "" || *catalog == sqlquery.Catalog
}

// GetFlightInfoCatalogs implements [flightsql.Server].
func (*Handler) GetFlightInfoCatalogs(_ context.Context, d descriptor) (*flight.FlightInfo, error) {
	return listingInfo(d, schema_ref.Catalogs)
}

// DoGetCatalogs implements [flightsql.Server].
func (*Handler) DoGetCatalogs(context.Context) (*arrow.Schema, chunks, error) {
	l := newListing(schema_ref.Catalogs)
	l.add(sqlquery.Catalog)
	return l.result()
}

// GetFlightInfoTableTypes implements [flightsql.Server].
func (*Handler) GetFlightInfoTableTypes(_ context.Context, d descriptor) (*flight.FlightInfo, error) {
	return listingInfo(d, schema_ref.TableTypes)
}

// DoGetTableTypes lists the types that the caller's tables can have.
func (h *Handler) DoGetTableTypes(ctx context.Context) (*arrow.Schema, chunks, error) {
	l := newListing(schema_ref.TableTypes)
	l.add(tableType)
	if len(h.tables.Catalog.PlainViewNames(ctx, "")) > 0 {
		l.add(viewType)
	}
	return l.result()
}

// GetFlightInfoSchemas implements [flightsql.Server].
func (*Handler) GetFlightInfoSchemas(_ context.Context, _ flightsql.GetDBSchemas, d descriptor) (*flight.FlightInfo, error) {
	return listingInfo(d, schema_ref.DBSchemas)
}

// DoGetDBSchemas lists the databases that the caller may see.
func (h *Handler) DoGetDBSchemas(ctx context.Context, request flightsql.GetDBSchemas) (*arrow.Schema, chunks, error) {
	databases, err := h.databases(ctx, request)
	if err != nil {
		return nil, nil, err
	}
	l := newListing(schema_ref.DBSchemas)
	for _, name := range databases {
		l.add(sqlquery.Catalog, name)
	}
	return l.result()
}

func (h *Handler) databases(ctx context.Context, request flightsql.GetDBSchemas) ([]string, error) {
	matches, err := namePattern(request.GetDBSchemaFilterPattern())
	if err != nil || !isOurs(request.GetCatalog()) {
		return nil, err
	}
	all, err := h.tables.Catalog.ListDatabases(ctx)
	slices.Sort(all.Names)
	return slices.DeleteFunc(all.Names, func(name string) bool { return !matches(name) }), err
}

func tablesSchema(request flightsql.GetTables) *arrow.Schema {
	if request.GetIncludeSchema() {
		return schema_ref.TablesWithIncludedSchema
	}
	return schema_ref.Tables
}

// GetFlightInfoTables implements [flightsql.Server].
func (*Handler) GetFlightInfoTables(_ context.Context, request flightsql.GetTables, d descriptor) (*flight.FlightInfo, error) {
	return listingInfo(d, tablesSchema(request))
}

// DoGetTables lists the tables, plain views and topics that the caller may describe.
func (h *Handler) DoGetTables(ctx context.Context, request flightsql.GetTables) (*arrow.Schema, chunks, error) {
	l := newListing(tablesSchema(request))
	names, err := h.tableNames(ctx, request)
	if err != nil {
		return nil, nil, err
	}
	for _, name := range names {
		database, table := protocol.SplitName(name)
		kind := askedTableType(request.GetTableTypes(), tableType)
		view := h.tables.Catalog.PlainView(ctx, name)
		if view != nil {
			kind = askedTableType(request.GetTableTypes(), viewType)
		}
		if kind == "" {
			continue
		}
		if !request.GetIncludeSchema() {
			l.add(sqlquery.Catalog, database, table, kind)
			continue
		}
		schema, err := h.shownSchema(ctx, name, view)
		if isNotFound(err) { // dropped meanwhile
			continue
		}
		if err != nil {
			return nil, nil, err
		}
		l.add(sqlquery.Catalog, database, table, kind, arrowbatch.EncodeSchema(withSQLTypes(sqlserver.ClientSchema(ctx, schema))))
	}
	return l.result()
}

// shownSchema returns the columns of a plain view, or if view is nil, the visible columns of the table with a name.
func (h *Handler) shownSchema(ctx context.Context, name string, view *tablecatalog.PlainView) (*arrow.Schema, error) {
	if view != nil {
		return view.Schema.Schema, nil
	}
	schema, err := h.schemaOf(ctx, name)
	if err != nil {
		return nil, err
	}
	return h.tables.Feeds.SQLColumns(name).Shown(schema), nil
}

func (h *Handler) tableNames(ctx context.Context, request flightsql.GetTables) (names []string, _ error) {
	matches, err := namePattern(request.GetTableNameFilterPattern())
	if err != nil {
		return nil, err
	}
	databases, err := h.databases(ctx, request)
	if err != nil {
		return nil, err
	}
	for _, database := range databases {
		listed, err := h.tables.Catalog.ListTables(ctx, flightrpc.ListTables{Database: database})
		if err != nil && !isNotFound(err) {
			return nil, err
		}
		listed.Names = append(listed.Names, h.tables.Catalog.PlainViewNames(ctx, database)...)
		for _, name := range slices.Sorted(slices.Values(listed.Names)) {
			isHidden := slices.Contains(listed.SourceDropped, name) || slices.Contains(listed.Internal, name)
			if _, table := protocol.SplitName(name); matches(table) && !isHidden {
				names = append(names, name)
			}
		}
	}
	return names, nil
}

func isNotFound(err error) bool {
	return err != nil && tableservice.KindOf(err) == tableservice.NotFound
}

// GetFlightInfoPrimaryKeys implements [flightsql.Server].
func (*Handler) GetFlightInfoPrimaryKeys(_ context.Context, _ flightsql.TableRef, d descriptor) (*flight.FlightInfo, error) {
	return listingInfo(d, schema_ref.PrimaryKeys)
}

// DoGetPrimaryKeys implements [flightsql.Server]. An unknown table has none.
func (h *Handler) DoGetPrimaryKeys(ctx context.Context, ref flightsql.TableRef) (*arrow.Schema, chunks, error) {
	l := newListing(schema_ref.PrimaryKeys)
	t, err := h.tables.Catalog.Definition(ctx, protocol.Named{Name: tableName(ref.DBSchema, ref.Table)})
	if isNotFound(err) || !isOurs(ref.Catalog) {
		return l.result()
	}
	if err != nil {
		return nil, nil, err
	}
	database, table := protocol.SplitName(t.Name)
	for i, column := range h.tables.Feeds.SQLColumns(t.Name).ShownKey(t.Options.PrimaryKey) {
		l.add(sqlquery.Catalog, database, table, column, int32(i+1), nil)
	}
	return l.result()
}

// tableName joins the parts of a name. Without a database, the table may have its own.
func tableName(database *string, table string) string {
	if database == nil {
		return table
	}
	return cmp.Or(*database, protocol.DefaultDatabase) + "." + table
}

// GetFlightInfoImportedKeys implements [flightsql.Server]. There are no foreign keys.
func (*Handler) GetFlightInfoImportedKeys(_ context.Context, _ flightsql.TableRef, d descriptor) (*flight.FlightInfo, error) {
	return listingInfo(d, schema_ref.ImportedKeys)
}

// DoGetImportedKeys implements [flightsql.Server].
func (*Handler) DoGetImportedKeys(context.Context, flightsql.TableRef) (*arrow.Schema, chunks, error) {
	return newListing(schema_ref.ImportedKeys).result()
}

// GetFlightInfoExportedKeys implements [flightsql.Server].
func (*Handler) GetFlightInfoExportedKeys(_ context.Context, _ flightsql.TableRef, d descriptor) (*flight.FlightInfo, error) {
	return listingInfo(d, schema_ref.ExportedKeys)
}

// DoGetExportedKeys implements [flightsql.Server].
func (*Handler) DoGetExportedKeys(context.Context, flightsql.TableRef) (*arrow.Schema, chunks, error) {
	return newListing(schema_ref.ExportedKeys).result()
}

// GetFlightInfoCrossReference implements [flightsql.Server].
func (*Handler) GetFlightInfoCrossReference(_ context.Context, _ flightsql.CrossTableRef, d descriptor) (*flight.FlightInfo, error) {
	return listingInfo(d, schema_ref.CrossReference)
}

// DoGetCrossReference implements [flightsql.Server].
func (*Handler) DoGetCrossReference(context.Context, flightsql.CrossTableRef) (*arrow.Schema, chunks, error) {
	return newListing(schema_ref.CrossReference).result()
}

func (h *Handler) schemaOf(ctx context.Context, name string) (*arrow.Schema, error) {
	t, err := h.tables.Catalog.Definition(ctx, protocol.Named{Name: name})
	if err != nil {
		return nil, err
	}
	return t.Schema(), nil
}
