package sqlhandler

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/flight/flightsql"
	flightpb "github.com/apache/arrow-go/v18/arrow/flight/gen/flight"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/sql/sqlquery"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// OpenIngest creates or replaces the table of a bulk ingest as its command says, and returns the writer of its rows.
func (h *Handler) OpenIngest(
	ctx context.Context, command *flightpb.CommandStatementIngest, schema *arrow.Schema, options tableservice.WriterOptions,
) (*tableservice.Writer, error) {
	switch {
	case command.Temporary:
		return nil, invalid("there are no temporary tables")
	case len(command.TransactionId) > 0:
		return nil, ErrTransaction
	case len(command.Options) > 0:
		return nil, invalid("bulk ingest takes no options; create the table first, and append to it")
	case !isOurs(command.Catalog):
		return nil, tableservice.Errorf(tableservice.NotFound, "the only catalog is %q", sqlquery.Catalog)
	}
	name := tableName(command.Schema, command.Table)
	if err := h.prepareTable(ctx, name, schema, command.TableDefinitionOptions); err != nil {
		return nil, err
	}
	return h.tables.Writes.OpenWriter(ctx, flightrpc.Put{Op: flightrpc.OpAppendTable, Path: []string{name}}, schema, options)
}

// DraftOf returns the table that [Handler.OpenIngest] would create where none is, or nil.
func (h *Handler) DraftOf(ctx context.Context, command *flightpb.CommandStatementIngest, schema *arrow.Schema) (*tableservice.Draft, error) {
	if command.TableDefinitionOptions.GetIfNotExist() != flightsql.TableDefinitionOptionsTableNotExistOptionCreate {
		return nil, nil
	}
	named := protocol.Named{Name: tableName(command.Schema, command.Table)}
	if _, err := h.tables.Catalog.Definition(ctx, named); !isNotFound(err) {
		return nil, err
	}
	return h.tables.Writes.OpenDraft(ctx, protocol.CreateTable{Named: named, Schema: protocol.Schema{Schema: schema}}, schema)
}

func (h *Handler) prepareTable(ctx context.Context, name string, schema *arrow.Schema, mode *flightsql.TableDefinitionOptions) error {
	ctx, cancel := context.WithTimeout(ctx, tableservice.CallTimeout)
	defer cancel()
	definition := protocol.CreateTable{Name: name, Schema: protocol.Schema{Schema: schema}}
	appends := mode.GetIfExists() == flightsql.TableDefinitionOptionsTableExistsOptionAppend
	_, err := h.tables.Catalog.Definition(ctx, definition.Named)
	switch {
	case isNotFound(err) && mode.GetIfNotExist() == flightsql.TableDefinitionOptionsTableNotExistOptionCreate:
		_, err = h.tables.DDL.CreateTable(ctx, definition)
		if err != nil && appends && tableservice.KindOf(err) == tableservice.Exists { // by a concurrent ingest
			return nil
		}
		return err
	case err != nil || appends:
		return err
	case mode.GetIfExists() == flightsql.TableDefinitionOptionsTableExistsOptionReplace:
		return h.tables.DDL.ReplaceTable(ctx, name, schema)
	}
	return tableservice.Errorf(tableservice.Exists, "table %q already exists; ingest with the mode append or replace", name)
}
