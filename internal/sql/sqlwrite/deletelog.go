package sqlwrite

import (
	"context"
	"fmt"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/arrow/filter"
	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/security/auth"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	notDeleted  = "No row was deleted"
	rebuildPoll = 50 * time.Millisecond
)

// logDeletion rebuilds a log table without the rows that match a filter.
type logDeletion struct {
	service *Service
	ctx     context.Context
	table   *tablecatalog.Table
	where   *filter.Expr
}

func (s *Service) openLogDeletion(ctx context.Context, t *tablecatalog.Table, where string) (Statement, error) {
	if err := s.authorize(ctx, t.Name, auth.Read, auth.Alter); err != nil { // as a rebuild does, also if no row matches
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
	ctx, cancel := detached(d.ctx)
	defer cancel()
	request := protocol.RebuildTable{Named: protocol.Named{Name: d.table.Name}, Reshape: protocol.Reshape{Where: d.where.Complement().String()}}
	started, err := d.service.o.Rebuilds.Start(ctx, request)
	if kind := tableservice.KindOf(err); err != nil && (kind == tableservice.Unavailable || kind == tableservice.TimedOut) {
		return 0, d.unknown(err)
	}
	if err != nil {
		return 0, failure(err, notDeleted, false)
	}
	return d.await(started)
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
	counted, err := d.service.o.Tables.Plans.Count(d.ctx, d.table.Name, protocol.Selection{Filter: d.where.String()})
	return counted.Rows, err
}

// await returns the number of rows that a rebuild has left out. It cancels the rebuild if the caller goes.
func (d *logDeletion) await(state *protocol.Rebuild) (int64, error) {
	rebuilds := d.service.o.Rebuilds
	named := protocol.OnRebuild{Named: protocol.Named{Name: d.table.Name}, TableID: state.TableID}
	waiting, stop := d.service.o.Tables.Nodes.UntilStopped(d.ctx)
	defer stop()
	startedMs := state.StartedMs
	for state.State == protocol.RebuildRunning {
		err := backoff.Sleep(waiting, rebuildPoll)
		if err == nil {
			state, err = rebuilds.Describe(waiting, named)
		}
		if err != nil {
			return 0, d.cancel(named, err)
		}
		if state.StartedMs != startedMs { // which can follow only one that did not swap
			return 0, failure(tableservice.Errorf(tableservice.Aborted, "the rebuild has stopped, and another has begun"), notDeleted, false)
		}
	}
	if state.State != protocol.RebuildDone {
		return 0, failure(tableservice.Errorf(tableservice.Aborted, "the rebuild has stopped: %s", state.Reason), notDeleted, false)
	}
	if d.table.Options.Lake {
		warning.Add(d.ctx, "DELETE has rebuilt table %q, so its lake's history has ended: engines find a new Iceberg table under that name, "+
			"without the earlier snapshots", d.table.Name)
	}
	return state.LeftOut, nil
}

func (d *logDeletion) cancel(named protocol.OnRebuild, cause error) error {
	ctx, cancel := detached(d.ctx)
	defer cancel()
	if _, err := d.service.o.Rebuilds.Cancel(ctx, named); err != nil {
		return d.unknown(cause)
	}
	return failure(cause, notDeleted, false)
}

func (d *logDeletion) unknown(cause error) error {
	return failure(cause, fmt.Sprintf("A rebuild may still delete all the rows, or has; see 'tidemark table rebuild %s --status'", d.table.Name), true)
}
