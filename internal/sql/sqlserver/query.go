package sqlserver

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Output receives the result of a query. Its errors end the query.
type Output interface {
	// Begin is called once, before the rows.
	Begin(schema *arrow.Schema) error
	Send(rows arrow.RecordBatch) error
}

// Query runs the statement of a ticket, given by the ticket's handle.
func (s *Server) Query(ctx context.Context, ticket []byte, out Output) error {
	h, err := parseHandle(ticket)
	if err != nil {
		return err
	}
	if h.Written != nil {
		return h.Written.send(&clientOutput{ctx: ctx, out: out}, out)
	}
	if h.MayWrite {
		ctx = WithWrites(ctx)
	}
	return s.run(ctx, h, out)
}

// Run answers a statement for the session of ctx. It ends when ctx does, or with the first error of out. See [WithWrites].
func (s *Server) Run(ctx context.Context, query string, out Output) error {
	return s.run(ctx, handle{Query: query}, out)
}

func (s *Server) run(ctx context.Context, h handle, out Output) error {
	if d := s.parseDirect(h.Query, h.Parameters); d != nil {
		return s.runDirect(ctx, d, h.Query, out)
	}
	st, beyond, err := s.analyze(ctx, h)
	if err != nil {
		return err
	}
	if beyond != nil {
		rows, err := beyond.ordered.resultFor(ctx, h)
		if err != nil {
			return err
		}
		if rows != nil {
			return sendAsWorker(ctx, rows, out)
		}
		err = s.runInWorker(ctx, h, out)
		if st == nil || !hasNoWorker(err) {
			return beyond.refusal(err)
		}
	}
	if err := st.bind(h); err != nil {
		return err
	}
	var selection flightrpc.Selection
	if st.where != nil {
		selection.Filter = st.where.String()
	}
	if st.Table == "" || st.projection.Counts {
		return s.sendRow(ctx, st, selection, out)
	}
	return s.sendRows(ctx, st, selection, out)
}

type newestRowsKey struct{}

// WithNewestRows lets the selections of a context see a part of a capture's transaction, or of a view's round.
func WithNewestRows(ctx context.Context) context.Context {
	return context.WithValue(ctx, newestRowsKey{}, true)
}

// atWholeTransactions makes the selection of a captured table end at a commit of its source.
func (s *Server) atWholeTransactions(ctx context.Context, table string, selection flightrpc.Selection) (flightrpc.Selection, error) {
	if ctx.Value(newestRowsKey{}) != nil {
		return selection, nil
	}
	captured, err := s.tables.Plans.CaptureOffsets(ctx, flightrpc.OnTables{Names: []string{table}})
	selection.At = captured.Tables[protocol.FullName(table)]
	return selection, err
}

// checkRead is [tableservice.Feeds.CheckRead] for the table of a statement.
func (s *Server) checkRead(ctx context.Context, st *statement, filter string) error {
	return s.tables.Feeds.CheckRead(ctx, st.Table, append([]string{}, st.projection.Columns...), filter)
}

func (s *Server) sendRow(ctx context.Context, st *statement, selection flightrpc.Selection, out Output) error {
	count := int64(1)
	if st.Table != "" {
		if err := s.tables.Feeds.CheckBeforeRead(ctx, st.Table); err != nil {
			return err
		}
		selection, err := s.atWholeTransactions(ctx, st.Table, selection)
		if err != nil {
			return err
		}
		counted, err := s.tables.Plans.Count(ctx, st.Table, selection)
		if err != nil {
			return err
		}
		count = counted.Rows
		if err := s.checkRead(ctx, st, selection.Filter); err != nil {
			return err
		}
	}
	if err := out.Begin(st.projection.Schema); err != nil || (st.Limit != nil && *st.Limit == 0) {
		return err
	}
	return out.Send(st.projection.Row(count))
}

func (s *Server) sendRows(ctx context.Context, st *statement, selection flightrpc.Selection, out Output) error {
	selection.Columns, selection.Limit = st.projection.Columns, st.Limit
	if len(selection.Columns) == 0 { // constants, as in Spark's SELECT 1
		selection.Columns = []string{st.table.Field(0).Name}
	}
	if err := s.tables.Feeds.CheckBeforeRead(ctx, st.Table); err != nil {
		return err
	}
	selection, err := s.atWholeTransactions(ctx, st.Table, selection)
	if err != nil {
		return err
	}
	plan, err := s.planWhole(ctx, st.Table, selection)
	if err != nil {
		return err
	}
	if !plan.Table.Schema().Equal(st.table) {
		return tableservice.Errorf(tableservice.Aborted, "the columns of %s have changed; run the query again", st.Table)
	}
	if err := s.checkRead(ctx, st, selection.Filter); err != nil {
		return err
	}
	send, err := toClientTypes(ctx, plan.Schema, func(rows arrow.RecordBatch) error { return out.Send(st.projection.Apply(rows)) })
	if err != nil {
		return err
	}
	if err := out.Begin(announced(ctx, st.projection.Schema)); err != nil {
		return err
	}
	return s.tables.Scans.Read(ctx, plan, func(rows arrow.RecordBatch, _ protocol.Batch) error { return send(rows) })
}

// planWhole plans a read that has all rows of a statement or none.
func (s *Server) planWhole(ctx context.Context, table string, selection flightrpc.Selection) (*tableservice.Plan, error) {
	plan, err := s.tables.Plans.Plan(ctx, table, selection)
	if err != nil || tablecatalog.IsTopic(protocol.FullName(table)) {
		return plan, err
	}
	return plan, s.tables.Plans.Pin(ctx, plan)
}
