package httpapi

import (
	"context"
	"errors"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// maxLookupBytes bounds the rows of a prefix, which are found at once.
const maxLookupBytes = 16 << 20

// lookupParameters are all that a lookup takes. Another would look like a condition, and be none.
var lookupParameters = []string{"key", "format", "numbers", "stale_reads", "token"}

// getRows looks up a primary key, or its first columns. The parameter key is given once for each.
func (r *request) getRows() error {
	out, err := r.newOutput()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(r.ctx, tableservice.CallTimeout)
	defer cancel()
	found, err := r.lookUp(ctx, out)
	if errors.Is(err, tableservice.ErrSchemaChanged) {
		found, err = r.lookUp(ctx, out)
	}
	if err != nil {
		return err
	}
	if found.Release != nil {
		defer found.Release()
	}
	if err := out.Send(found.Rows); err != nil {
		return err
	}
	return out.finish()
}

// lookUp begins the output anew.
func (r *request) lookUp(ctx context.Context, out *output) (tableservice.Found, error) {
	database, table := protocol.SplitName(r.http.PathValue("table"))
	lookup, err := r.o.Tables.Lookups.OpenLookup(ctx, flightrpc.Lookup{Op: flightrpc.OpLookup, Path: []string{database, table}})
	if err != nil {
		return tableservice.Found{}, err
	}
	for name := range r.query {
		if !slices.Contains(lookupParameters, name) {
			return tableservice.Found{}, invalid("a lookup has no parameter %.100q; give key once for each column of the primary key, or use /v0/sql", name)
		}
	}
	texts, columns := r.query["key"], lookup.PrimaryKey()
	if len(texts) == 0 || len(texts) > len(columns) {
		return tableservice.Found{}, invalid("give the parameter key once for each column of the primary key %q, or for its first ones", columns)
	}
	out.begin(r.server.layouts.get(lookup.Schema()))
	key, err := arrowtext.Row(out.layout.schema, columns[:len(texts)], texts)
	if err != nil {
		return tableservice.Found{}, invalid("the key is not valid: %v", err)
	}
	if out.layout.isConverted {
		key = withoutExtensions(key)
	}
	if err := lookup.MatchKeys(key.Schema()); err != nil {
		return tableservice.Found{}, err
	}
	switch r.query.Get("stale_reads") {
	case "true":
		ctx = tableservice.WithStaleReads(ctx)
	case "", "false":
	default:
		return tableservice.Found{}, invalid("stale_reads is true or false")
	}
	if err := lookup.CheckRead(ctx, nil); err != nil {
		return tableservice.Found{}, err
	}
	return lookup.Find(ctx, key, maxLookupBytes)
}

func withoutExtensions(rows arrow.RecordBatch) arrow.RecordBatch {
	fields := rows.Schema().Fields()
	columns := make([]arrow.Array, len(fields))
	for i, values := range rows.Columns() {
		if extension, ok := values.(array.ExtensionArray); ok {
			values = extension.Storage()
		}
		columns[i] = values
		fields[i].Type = values.DataType()
	}
	return array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, rows.NumRows())
}
