package sqlserver

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// atOneMoment makes a selection read all buckets at one moment: that of its transaction, a commit of a captured table's source, or now.
// Its plan must be pinned with the returned function.
func (s *Server) atOneMoment(ctx context.Context, st *statement, selection flightrpc.Selection) (flightrpc.Selection, tableservice.PinFunc, error) {
	plans := s.tables.Plans
	if !st.readsNewestRows {
		captured, err := plans.CaptureOffsets(ctx, flightrpc.OnTables{Names: []string{st.Table}}) // which may also warn
		if err != nil {
			return selection, nil, err
		}
		selection.At = captured.Tables[protocol.FullName(st.Table)]
	}
	switch {
	case st.at != nil:
		return st.at.Apply(selection), plans.Pin, nil
	case st.readsNewestRows || selection.At != nil:
		return selection, plans.Pin, nil
	}
	return selection, plans.PinAtOneMoment, nil
}

// checkRead is [tableservice.Feeds.CheckRead] for the table of a statement.
func (s *Server) checkRead(ctx context.Context, st *statement, where string) error {
	return s.tables.Feeds.CheckRead(ctx, st.Table, append([]string{}, st.projection.Columns...), where)
}

// scan returns the producer of a statement's result. where is its filter with the values of its parameters, or nil.
func (s *Server) scan(st *statement, where *filter.Expr) Producer {
	var selection flightrpc.Selection
	if where != nil {
		selection.Filter = where.String()
	}
	return func(ctx context.Context, out Output) error {
		if st.Table == "" || st.projection.Counts {
			return s.sendRow(ctx, st, selection, out)
		}
		return s.sendRows(ctx, st, selection, out)
	}
}

func (s *Server) sendRow(ctx context.Context, st *statement, selection flightrpc.Selection, out Output) error {
	count := int64(1)
	if st.Table != "" {
		if err := s.tables.Feeds.CheckBeforeRead(ctx, st.Table); err != nil {
			return err
		}
		selection, pin, err := s.atOneMoment(ctx, st, selection)
		if err != nil {
			return err
		}
		counted, err := s.tables.Plans.CountWith(ctx, st.Table, selection, pin)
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
	selection, pin, err := s.atOneMoment(ctx, st, selection)
	if err != nil {
		return err
	}
	plan, err := s.planWhole(ctx, st.Table, selection, pin)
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
func (s *Server) planWhole(ctx context.Context, table string, selection flightrpc.Selection, pin tableservice.PinFunc) (*tableservice.Plan, error) {
	plan, err := s.tables.Plans.Plan(ctx, table, selection)
	if err != nil || tablecatalog.IsTopic(protocol.FullName(table)) {
		return plan, err
	}
	return plan, pin(ctx, plan)
}
