package ingest

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/job/ingest/debezium"
	"github.com/tidemark-io/tidemark/internal/job/ingest/reason"
	"github.com/tidemark-io/tidemark/internal/job/ingest/replay"
	"github.com/tidemark-io/tidemark/internal/job/rowscan"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// checkEvents is [debezium.Checker.Check] for a batch of any format. table is nil if the batch has no rows.
func (r *run) checkEvents(ctx context.Context, table *tablecatalog.Table, records []convert.Record, b *convert.Batch) (commit func(), err error) {
	if table == nil || b.Events == nil {
		return r.events.ForgetRejections, nil // they would lack this batch's
	}
	return r.events.Check(ctx, r.checked(table), records, b)
}

// checkSourceKeys is [debezium.CheckSourceKeys] for a batch of any format. A table with aggregates is meant to merge rows.
func (r *run) checkSourceKeys(ctx context.Context, table *tablecatalog.Table, records []convert.Record, changes *convert.Changes, b *convert.Batch) error {
	if len(table.Options.Aggregates) > 0 {
		return nil
	}
	keys, err := r.converter.SourceKeys(ctx, records, changes, b, table.Options.PrimaryKey)
	if err != nil || keys == nil {
		return err
	}
	return debezium.CheckSourceKeys(ctx, r.checked(table), keys, b)
}

func (r *run) checked(table *tablecatalog.Table) debezium.Table {
	return debezium.Table{Name: table.Name, Options: table.Options, Rows: tableRows{run: r, table: table}}
}

// sharingTransactions returns what the positions have saved of [debezium.Checker.SharesKeysIn].
func (p *progress) sharingTransactions() map[int32]string {
	sharing := map[int32]string{}
	for partition, at := range p.Positions {
		if at.SharesKeys {
			sharing[int32(partition)] = at.Transaction
		}
	}
	return sharing
}

// tableRows implements [debezium.Rows]. It needs no right to read the table, since no stored value is shown to the creator.
type tableRows struct {
	run   *run
	table *tablecatalog.Table
}

func (t tableRows) Lookup(ctx context.Context, keys arrow.RecordBatch, visit func(arrow.RecordBatch)) error {
	return t.run.lookupIn(ctx, t.table)(keys, visit)
}

func (t tableRows) Scan(ctx context.Context, columns []string, visit func(arrow.RecordBatch)) error {
	ctx = auth.WithoutSession(ctx)
	tables := t.run.o.Tables
	described, err := tables.Catalog.DescribeTable(ctx, protocol.Named{Name: t.table.Name})
	if err != nil {
		return err
	}
	for _, b := range described.Buckets {
		ticket := flightrpc.Scan{Op: flightrpc.OpScan, Bucket: b.Bucket, Snapshot: true, MaxBytes: -1, SchemaID: new(t.table.Newest().ID)}
		ticket.Columns = columns
		err := rowscan.Bucket(ctx, tables, ticket, nil, func(rows arrow.RecordBatch, _ tableservice.Batch) (bool, error) {
			visit(rows)
			return true, nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (t tableRows) StoredBefore(ctx context.Context, records []convert.Record, b *convert.Batch, matters func(int32) bool) (map[int32]bool, error) {
	return t.run.storedBefore(ctx, t.table, records, b, matters)
}

// runLog implements [debezium.Log].
type runLog struct{ run *run }

// Rejected leaves out the errors without a record, and those whose rows are known to be current again.
func (l runLog) Rejected(ctx context.Context, visit func(*convert.Record, debezium.Run) error) error {
	// The records of a former run were read again from the offsets in below on.
	read := func(id uint64, run debezium.Run, below []int64) error {
		return l.run.worker.errorsTable().Rows(ctx, id, func(rows []replay.Row) error {
			for i := range rows {
				record, code := &rows[i].Record, rows[i].Reason.Code
				wasReadAgain := run == debezium.FormerRun && !replay.Position{Partition: record.Partition, Offset: record.Offset}.IsBelow(below)
				if code == reason.NoContent || code.IsSuperseded() || wasReadAgain {
					continue
				}
				if err := visit(record, run); err != nil {
					return err
				}
			}
			return nil
		})
	}
	d := l.run.def
	if err := read(d.runID(), debezium.CurrentRun, nil); err != nil {
		return err
	}
	for _, former := range d.FormerRuns {
		if err := read(former.Run, debezium.FormerRun, former.Below); err != nil {
			return err
		}
	}
	if d.isReplaying() {
		return read(d.Replay.From, debezium.ReplayedRun, nil)
	}
	return nil
}

func (l runLog) Records(ctx context.Context, partition int32, from, to int64, visit func([]convert.Record) (bool, error)) error {
	state, err := l.run.input.state(ctx, partition)
	if err != nil {
		return err
	}
	return l.run.input.records(ctx, partition, max(from, state.LogStart), to, visit)
}

func (l runLog) OffsetForTimestamp(ctx context.Context, partition int32, timeMs int64) (int64, error) {
	return l.run.o.Tables.Buckets.OffsetForTimestamp(ctx, l.run.input.bucket(partition), timeMs)
}

func (l runLog) NextOffset(partition int32) int64 {
	return l.run.worker.tracker.position(partition).Next
}

func (l runLog) KeyValues(ctx context.Context, record convert.Record) ([]byte, error) {
	return l.run.converter.KeyValues(ctx, record)
}
