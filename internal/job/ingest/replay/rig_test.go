package replay

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/job/ingest/reason"
	"github.com/tidemark-io/tidemark/internal/job/rowscan"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/logstats"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost/hosttest"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	partitions      = 2
	ingestionSource = 1
)

var (
	rowSchema = arrowtest.Schema("k int64, id int64")
	keyed     = protocol.Options{PrimaryKey: []string{"k"}, Buckets: 1}
)

// event is a record of the topic, or a write of another writer.
type event struct {
	// id rises with time, and is the value of the row.
	id      int64
	key     int64
	deletes bool
	// width is the least of the rig at which the record fits.
	width int
	// value, unless empty, is that of a record without a key, in place of the usual one.
	value  string
	record *convert.Record
	// isHeld leaves it to the test to store a record that fits.
	isHeld bool
	// leadMs is how far the producer's clock runs ahead.
	leadMs         int64
	lacksTimestamp bool
}

// rig is an [Ingestion] with a topic in memory. Its table "t" and its errors table are on a real node, in virtual time.
type rig struct {
	t      *testing.T
	ctx    context.Context
	node   *hosttest.Node
	errors ErrorsTable
	table  *tablecatalog.Table

	events     []*event
	byPosition map[Position]*event
	ends       [partitions]int64
	// progress is where the ingestion says that it stands.
	progress [partitions]int64
	// retained is the first id that the topic still has.
	retained int64
	width    int
	// state has the current run.
	state     *State
	sources   []uint64
	sweepRows int64
	// isUntallied makes replays look as if release 0.4.0 had begun them.
	isUntallied bool
	// keyPaths has the path of the key under the present settings, and then under the former ones. Without any it is k.
	keyPaths         []string
	forgottenUntilMs int64
	// unrecordedUntilMs is when the ingestion began to keep its former settings.
	unrecordedUntilMs int64
	// between is called before and after the steps of a replay.
	between func()
}

func withRig(t *testing.T, options protocol.Options, test func(*rig)) {
	synctest.Test(t, func(t *testing.T) { test(newRig(t, options)) })
}

func newRig(t *testing.T, options protocol.Options) *rig {
	n := hosttest.Start(t, meta.NewestLevel)
	tables := tableservice.New(tableservice.Options{
		NodeID: hosttest.NodeID, Meta: n.Meta, Catalog: n.Catalog, Tablets: n.Host, LookupBytes: 1 << 26, Now: n.Now,
		Address: func(int32) string { return "" }, Statistics: logstats.Options{MemoryBytes: 1 << 20, Log: slog.New(slog.DiscardHandler)},
	})
	t.Cleanup(tables.Close)
	r := &rig{t: t, ctx: t.Context(), node: n, byPosition: map[Position]*event{}, between: func() {}}
	name := func() string {
		r.between()
		return "t_errors"
	}
	r.errors = ErrorsTable{Meta: n.Meta, Catalog: n.Catalog, Tables: tables, Name: name, Topic: "topic", Ingestion: "i"}
	_, err := n.Catalog.Create(r.ctx, "t", rowSchema, options)
	require.NoError(t, err)
	r.table, err = n.Catalog.Table("t")
	require.NoError(t, err)
	r.state = &State{Run: r.newSource()}
	return r
}

func (r *rig) newSource() uint64 {
	source := uint64(ingestionSource + len(r.sources))
	r.sources = append(r.sources, source)
	_, err := r.node.Meta.Do(r.ctx, meta.PutKv{Key: tablecatalog.SourceKey(source), Value: []byte(`{"v":1}`)})
	require.NoError(r.t, err)
	return source
}

// add gives an event a time of its own.
func (r *rig) add(e event) *event {
	r.node.Jump(2 * time.Millisecond)
	e.id = int64(len(r.events))
	r.events = append(r.events, &e)
	return &e
}

// produce appends a record to the topic and ingests it.
func (r *rig) produce(partition int32, e event) *event {
	added := r.add(e)
	record := convert.Record{Partition: partition, Offset: r.ends[partition], Timestamp: r.node.Now().UnixMilli() + e.leadMs, Key: fmt.Append(nil, e.key)}
	if e.lacksTimestamp {
		record.Timestamp = -1
	}
	if !e.deletes {
		record.Value = fmt.Appendf(nil, `{"k":%d,"id":%d}`, e.key, added.id)
	}
	if e.value != "" {
		record.Key = nil
		record.Value = []byte(e.value)
	}
	added.record = &record
	r.byPosition[positionOf(&record)] = added
	r.ends[partition]++
	r.progress = r.ends
	if e.width > r.width {
		require.NoError(r.t, r.Reject(r.ctx, []convert.Record{record}, []convert.Failure{{Err: errTooWide}}))
	} else if !e.isHeld && (!e.deletes || r.table.Keyed()) {
		require.NoError(r.t, r.append(r.ctx, ingestionSource, []*event{added}, nil))
	}
	return added
}

// overwrite changes a key as another writer.
func (r *rig) overwrite(e event) {
	command := flightrpc.Put{Op: flightrpc.OpAppendTable, Path: []string{"t"}, Delete: e.deletes}
	rows := r.rowsOf([]*event{r.add(e)})
	if e.deletes {
		rows = arrowtest.Rows(r.t, arrowtest.Schema("k int64"), fmt.Sprintf("[%d]", e.key))
	}
	w, err := r.errors.Tables.Writes.OpenWriter(r.ctx, command, rows.Schema(), tableservice.WriterOptions{})
	require.NoError(r.t, err)
	require.NoError(r.t, w.Write(r.ctx, tableservice.Input{Rows: rows}))
	require.NoError(r.t, w.Close())
}

func (r *rig) rowsOf(events []*event) arrow.RecordBatch {
	var texts []string
	for _, e := range events {
		texts = append(texts, fmt.Sprintf("[%d,%d]", e.key, e.id))
	}
	return arrowtest.Rows(r.t, r.table.Newest().Schema, strings.Join(texts, " "))
}

// append stores records of one partition, except those that the bucket has.
func (r *rig) append(ctx context.Context, source uint64, events []*event, unchangedSince *int64) error {
	for len(events) > 0 {
		first, last := events[0].record, events[len(events)-1].record
		batch := tableservice.SourcedBatch{Rows: r.rowsOf(events), UnchangedSince: unchangedSince}
		batch.Source = arrowbatch.Source{ID: source, Ranges: []arrowbatch.SourceRange{{Partition: first.Partition, First: first.Offset, Last: last.Offset}}}
		for _, e := range events {
			switch {
			case e.deletes:
				batch.Changes = append(batch.Changes, arrowbatch.Delete)
			case r.table.Keyed():
				batch.Changes = append(batch.Changes, arrowbatch.Insert)
			}
		}
		overlap, err := r.errors.Tables.Writes.AppendSourced(ctx, r.table, routing.Target{}, []tableservice.SourcedBatch{batch})
		if err != nil || overlap == nil {
			return err
		}
		for _, stored := range overlap.Ranges {
			events = slices.DeleteFunc(events, func(e *event) bool { return e.record.Partition == stored.Partition && e.record.Offset <= stored.Last })
		}
	}
	return nil
}

// begin starts a replay.
func (r *rig) begin() {
	r.state = Begin(nil, r.state.Run, r.newSource())
	r.state.Tallied = !r.isUntallied
}

func (r *rig) job() Job {
	return Job{
		Ingestion: r, Errors: r.errors, State: *r.state, OwnSources: r.sources, sweepRows: r.sweepRows, ForgottenUntilMs: r.forgottenUntilMs,
		UnrecordedUntilMs: r.unrecordedUntilMs, NowMs: func() int64 { return r.node.Now().UnixMilli() },
	}
}

// attempt does the next step of a replay.
func (r *rig) attempt(ctx context.Context) error {
	job := r.job()
	state, err := job.Step(ctx)
	if err == nil {
		r.state = &state
	}
	return err
}

func (r *rig) replay() protocol.IngestionReplay {
	r.begin()
	for !r.state.Done {
		require.NoError(r.t, r.attempt(r.ctx))
	}
	return *r.state.Describe()
}

// kept returns the reason of each event in a run.
func (r *rig) kept(run uint64) map[*event]reason.Reason {
	reasons := map[*event]reason.Reason{}
	require.NoError(r.t, r.errors.rows(r.ctx, run, flightrpc.Selection{}, func(rows []Row) error {
		for _, row := range rows {
			reasons[r.byPosition[positionOf(&row.Record)]] = row.Reason
		}
		return nil
	}))
	return reasons
}

func (r *rig) bucket() protocol.Bucket { return protocol.Bucket{Table: uint64(r.table.ID)} }

func (r *rig) scan(ticket flightrpc.Scan, visit func(key, id int64, change byte, source uint64)) {
	ticket.Op, ticket.Bucket, ticket.MaxBytes = flightrpc.OpScan, r.bucket(), -1
	require.NoError(r.t, rowscan.Bucket(r.ctx, r.errors.Tables, ticket, nil, func(rows arrow.RecordBatch, b tableservice.Batch) (bool, error) {
		for row := range int(rows.NumRows()) {
			change := arrowbatch.Append
			if b.Info.Changes != nil {
				change = b.Info.Changes[row]
			}
			visit(rows.Column(0).(*array.Int64).Value(row), rows.Column(1).(*array.Int64).Value(row), change, b.Info.Source)
		}
		return true, nil
	}))
}

// rows returns the id in the row of each key.
func (r *rig) rows() map[int64]int64 {
	rows := map[int64]int64{}
	r.scan(flightrpc.Scan{Snapshot: true}, func(key, id int64, _ byte, _ uint64) { rows[key] = id })
	return rows
}

var errTooWide = errors.New("too wide")

func (r *rig) Table() (*tablecatalog.Table, error) { return r.table, nil }
func (r *rig) NextOffset(partition int32) int64    { return r.progress[partition] }
func (r *rig) IsRedacted(*convert.Record) bool     { return false }

func (r *rig) Restore(_ context.Context, records []convert.Record) (int, error) {
	return min(len(records), 5), nil
}

func (r *rig) ReadTopic(_ context.Context, sinceMs int64, first map[int32]int64, visit func([]convert.Record) error) error {
	var records []convert.Record
	for _, e := range r.events[r.retained:] {
		if e.record == nil {
			continue
		}
		if offset, known := first[e.record.Partition]; e.record.Timestamp >= sinceMs || (known && e.record.Offset >= offset) {
			records = append(records, *e.record)
		}
	}
	return visit(records)
}

func (r *rig) KeyConverters(table *tablecatalog.Table) (converters []*convert.Converter) {
	add := func(columns ...protocol.IngestionColumn) {
		c := convert.New(protocol.IngestionSpec{Format: "json", IgnoreExtra: true, Columns: columns}, nil, 1<<20)
		c.SetTableOptions(table.Options)
		converters = append(converters, c)
	}
	for _, path := range r.keyPaths {
		add(protocol.IngestionColumn{Name: "k", Path: path})
	}
	if converters == nil {
		add()
	}
	return converters
}

func (r *rig) Convert(_ context.Context, records []convert.Record) (Converted, error) {
	c := Converted{Records: records[:min(len(records), 3)], Batch: &convert.Batch{}, Table: r.table}
	for i := range c.Records {
		switch e := r.byPosition[positionOf(&records[i])]; {
		case e.width > r.width:
			c.Batch.Failures = append(c.Batch.Failures, convert.Failure{Index: int32(i), Err: errTooWide})
		case !e.deletes || r.table.Keyed():
			c.Batch.Index = append(c.Batch.Index, int32(i))
		}
	}
	return c, nil
}

func (r *rig) Reject(ctx context.Context, records []convert.Record, failures []convert.Failure) error {
	var rows []Row
	for _, f := range failures {
		rows = append(rows, Row{Record: records[f.Index], Reason: reason.Reason{Code: reason.CodeOf(f.Err), Text: f.Err.Error()}})
	}
	return r.errors.Write(ctx, r.state.Run, rows)
}

func (r *rig) Store(ctx context.Context, c Converted, veto func(int32) error, unread func(routing.Target) *int64) ([]routing.Target, error) {
	var events []*event
	c.Batch.Index = slices.DeleteFunc(c.Batch.Index, func(index int32) bool {
		err := veto(index)
		if err != nil {
			c.Batch.Failures = append(c.Batch.Failures, convert.Failure{Index: index, Err: err})
		} else {
			events = append(events, r.byPosition[positionOf(&c.Records[index])])
		}
		return err != nil
	})
	if err := r.Reject(ctx, c.Records, c.Batch.Failures); err != nil || len(events) == 0 {
		return nil, err
	}
	r.between()
	defer r.between()
	return []routing.Target{{}}, r.append(ctx, r.state.Run, events, unread(routing.Target{}))
}
