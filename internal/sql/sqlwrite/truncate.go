package sqlwrite

import (
	"context"
	"slices"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// truncation is TRUNCATE. It is a rebuild without rows, so that all buckets lose theirs at once, and views follow.
type truncation struct {
	tables  []tableName
	cascade bool
}

func parseTruncation(p *parser) (t truncation) {
	p.take("table")
	t.tables = list(p, ",", func() tableName {
		p.take("only")
		return p.tableName()
	})
	if !p.take("restart", "identity") { // there are no sequences
		p.take("continue", "identity")
	}
	t.cascade = p.cascade()
	return t
}

// run checks all names and rights before it empties the first table.
func (t truncation) run(ctx context.Context, s *Service, session Session) error {
	var tables []*tablecatalog.Table
	for _, name := range t.tables {
		table, err := s.find(ctx, session, name)
		if err != nil {
			return err
		}
		if err := s.authorizeRebuild(ctx, table); err != nil {
			return err
		}
		if !slices.ContainsFunc(tables, func(other *tablecatalog.Table) bool { return other.ID == table.ID }) {
			tables = append(tables, table)
		}
	}
	var emptied []string
	for _, table := range tables {
		if err := s.empty(ctx, table); err != nil {
			return afterChanging("Emptied", emptied, err)
		}
		emptied = append(emptied, table.Name)
	}
	if t.cascade {
		warning.Add(ctx, "CASCADE empties no further table, since foreign keys are not kept")
	}
	return nil
}

func (s *Service) empty(ctx context.Context, t *tablecatalog.Table) error {
	if err := s.o.Tables.Access.AwaitLoads(ctx, t.ID); err != nil { // the table may be empty only because their rows are on the way
		return err
	}
	counted, err := s.o.Tables.Plans.Count(ctx, t.Name, protocol.Selection{})
	if err != nil || counted.Rows == 0 {
		return err
	}
	unchanged := "No row of " + t.Name + " was deleted"
	_, err = tableRebuild{service: s, table: t, command: "TRUNCATE", shape: protocol.Reshape{Where: "false"}, unchanged: unchanged}.run(ctx)
	return err
}
