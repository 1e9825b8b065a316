package sqlwrite

import (
	"context"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const notDeleted = "No row was deleted"

// logDeletion rebuilds a log table without the rows that match a filter. That is the DELETE of release 0.10.0, whose Python package
// sends it, as does this one's while the cluster has a node of that release.
type logDeletion struct {
	service *Service
	ctx     context.Context
	table   *tablecatalog.Table
	where   *filter.Expr
}

func (s *Service) openLogDeletion(ctx context.Context, t *tablecatalog.Table, where string) (Statement, error) {
	if err := s.authorizeRebuild(ctx, t); err != nil {
		return nil, err
	}
	parsed, err := filter.Parse(where)
	if err != nil {
		return nil, err
	}
	return &logDeletion{service: s, ctx: ctx, table: t, where: parsed}, nil
}

// Add takes the values of the filter's parameters.
func (d *logDeletion) Add(values arrow.RecordBatch) error {
	if values.NumRows() == 0 {
		return nil
	}
	bound, err := d.where.Bind(values, 0)
	if err == nil {
		d.where = bound
	}
	return err
}

func (d *logDeletion) Finish(cause error) (int64, error) {
	if cause != nil {
		return 0, failure(cause, notDeleted, false)
	}
	matching, err := d.count()
	if err != nil {
		return 0, failure(err, notDeleted, false)
	}
	if matching == 0 {
		return 0, nil
	}
	shape := protocol.Reshape{Where: d.where.Complement().String()}
	return tableRebuild{service: d.service, table: d.table, command: Delete, shape: shape, unchanged: notDeleted}.run(d.ctx)
}

// count returns the number of rows that match now, if those are the rows that DuckDB would select.
func (d *logDeletion) count() (int64, error) {
	schema := d.table.Newest().Schema
	if _, err := d.where.Compile(schema, time.Now()); err != nil {
		return 0, err
	}
	if d.where.MayDifferInDuckDB(schema) {
		return 0, invalid("DELETE on a log table takes only conditions that select the same rows as a filter; give each value the type of its column")
	}
	counted, err := d.service.o.Tables.Plans.Count(d.ctx, d.table.Name, flightrpc.Selection{Filter: d.where.String()})
	return counted.Rows, err
}
