package tableservice

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// RenameCheck returns why the job that fills a table could not go on if the table had another name.
type RenameCheck func(context.Context, *tablecatalog.Table) error

// CheckRenamesWith makes the service refuse the renames and swaps that check refuses. Call it before the service takes calls.
func (s *Service) CheckRenamesWith(check RenameCheck) { s.checkRename = check }

// RenameTable gives a table another name. ACLs stay with the names.
func (s *Service) RenameTable(ctx context.Context, body protocol.RenameTable) (*protocol.Table, error) {
	t, err := s.tableToRename(ctx, body.Name, body.To, body.TableID)
	if err != nil {
		return nil, err
	}
	s.audit(ctx, "rename table", t.Name, "to "+body.To)
	if err := s.o.Catalog.Rename(ctx, map[*tablecatalog.Table]string{t: body.To}); err != nil {
		return nil, err
	}
	return s.describe(body.To)
}

// SwapTables exchanges the names of two tables in one step.
func (s *Service) SwapTables(ctx context.Context, body protocol.RenameTable) error {
	first, err := s.tableToRename(ctx, body.Name, body.To, body.TableID)
	if err != nil {
		return err
	}
	second, err := s.tableToRename(ctx, body.To, body.Name, 0)
	if err != nil {
		return err
	}
	s.audit(ctx, "swap tables", first.Name, "with "+second.Name)
	return s.o.Catalog.Rename(ctx, map[*tablecatalog.Table]string{first: second.Name, second: first.Name})
}

// tableToRename asks for the rights that a copy of the rows to the new name and a drop would need.
func (s *Service) tableToRename(ctx context.Context, name, to string, id uint64) (*tablecatalog.Table, error) {
	for _, call := range []string{protocol.ActionCreateTable, protocol.OpAppendTable} {
		if err := s.authorize(ctx, call, to); err != nil {
			return nil, err
		}
	}
	if err := s.authorize(ctx, protocol.OpScan, name); err != nil {
		return nil, err
	}
	t, err := s.table(ctx, protocol.ActionDropTable, name)
	if err == nil && id != 0 && id != uint64(t.ID) {
		return nil, Errorf(Aborted, "the name %q has gone to another table, perhaps by an earlier try of this call", t.Name)
	}
	if err == nil {
		err = s.checkUnused(ctx, t)
	}
	if err == nil && s.checkRename != nil {
		err = s.checkRename(ctx, t)
	}
	return t, err
}
