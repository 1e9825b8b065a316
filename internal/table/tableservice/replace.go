package tableservice

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// ReplaceTable drops a table, and creates an empty one without options that the caller may write to. That is not atomic, so
// the rights and the schema are checked first.
func (s *Service) ReplaceTable(ctx context.Context, name string, schema *arrow.Schema) error {
	for _, call := range []string{protocol.ActionCreateTable, protocol.OpAppendTable} {
		if err := s.authorize(ctx, call, name); err != nil {
			return err
		}
	}
	if err := tablecatalog.CheckSchema(schema); err != nil {
		return err
	}
	named := protocol.Named{Name: name}
	if err := s.DropTable(ctx, named); err != nil {
		return err
	}
	_, err := s.CreateTable(ctx, protocol.CreateTable{Named: named, Schema: protocol.Schema{Schema: schema}})
	return err
}
