package sqlwrite

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// tableDrop is DROP TABLE.
type tableDrop struct {
	tables   []tableName
	ifExists bool
	// cascade also drops the views that read the tables.
	cascade bool
}

func parseTableDrop(p *parser) (d tableDrop) {
	d.ifExists = p.take("if", "exists")
	d.tables = list(p, ",", p.tableName)
	d.cascade = p.cascade()
	return d
}

// run checks all names and rights before it drops the first table.
func (d tableDrop) run(ctx context.Context, s *Service, session Session) error {
	tables, err := d.find(ctx, s, session)
	if err != nil {
		return err
	}
	if d.cascade {
		return dropEach(ctx, tables, s.o.Tables.DDL.DropWithViews)
	}
	return dropEach(ctx, tables, s.o.Tables.DDL.DropTable)
}

func (d tableDrop) check(ctx context.Context, s *Service, session Session) error {
	_, err := d.find(ctx, s, session)
	return err
}

// find returns the full names of the tables, if the caller may drop them.
func (d tableDrop) find(ctx context.Context, s *Service, session Session) (tables []string, _ error) {
	for _, table := range d.tables {
		t, err := s.find(ctx, session, table)
		switch {
		case d.ifExists && isMissing(err):
			session.skip("table %.100q does not exist", table.table().text)
			continue
		case err != nil:
			return nil, err
		case s.o.Catalog.IsView(t.ID):
			return nil, invalidAs("42809", "%q is a view; use DROP MATERIALIZED VIEW", t.Name)
		}
		if err := s.authorize(ctx, t.Name, auth.Delete); err != nil {
			return nil, err
		}
		if !slices.Contains(tables, t.Name) {
			tables = append(tables, t.Name)
		}
	}
	return tables, nil
}

// dropEach skips what has gone meanwhile, as a view does with its source.
func dropEach(ctx context.Context, names []string, drop func(context.Context, protocol.Named) error) error {
	for i, each := range names {
		err := drop(ctx, protocol.Named{Name: each})
		if err != nil && !isMissing(err) {
			return afterChanging("Dropped", names[:i], err)
		}
	}
	return nil
}

// afterChanging adds to an error which tables a statement had changed by then.
func afterChanging(verb string, changed []string, err error) error {
	const maxNames = 10
	if err == nil || len(changed) == 0 {
		return err
	}
	outcome := verb + " before that: " + strings.Join(changed[:min(len(changed), maxNames)], ", ")
	if len(changed) > maxNames {
		outcome += fmt.Sprintf(" and %d more", len(changed)-maxNames)
	}
	return failure(err, outcome, true)
}
