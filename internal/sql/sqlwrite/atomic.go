package sqlwrite

import (
	"cmp"
	"context"
	"errors"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

const (
	noRowStored = "No row was stored"
	// noneOfTheRows is said once a statement has taken rows, in the form that programs read the number from.
	noneOfTheRows = "Rows stored before that: 0"
	// maxRestarts is how often a statement begins again because its table has changed.
	maxRestarts = 3
)

var errTargetChanged = tableservice.Errorf(tableservice.Aborted, "the table was rebuilt or altered while the statement ran; run it again")

// atomicInsert stores all rows of an INSERT or COPY, or none. If they make one batch for one bucket, it appends that.
// Any others go through a [load].
type atomicInsert struct {
	service   *Service
	ctx       context.Context
	table     *tablecatalog.Table
	converter *arrowcast.Converter
	memory    reservation
	rows      int64
	restarts  int
	// bytes is the size of all rows, and largestBytes that of the largest batch.
	bytes, largestBytes int64

	// The rows are held until they are too many for a batch. From then on they all go to load.
	held []arrow.RecordBatch
	load *load
}

// openInsert is [Service.Open] for an INSERT or COPY.
func (s *Service) openInsert(ctx context.Context, t *tablecatalog.Table, schema *arrow.Schema) (*atomicInsert, error) {
	if err := s.authorize(ctx, t.Name, auth.Write); err != nil {
		return nil, err
	}
	if err := s.checkWritable(t); err != nil {
		return nil, err
	}
	if err := arrowcast.CheckDefaults(schema, t.Newest().Schema); err != nil {
		return nil, err
	}
	// SQL writes most constants as text or decimals, whatever their column is.
	converter, err := arrowcast.Retype(schema, routing.WriteSchema(t.Options, t.Newest().Schema, schema))
	if err != nil {
		return nil, err
	}
	if err := s.o.Tables.Access.AwaitInterruptedLoads(ctx, t.Name); err != nil {
		return nil, failure(err, noRowStored, false)
	}
	if stopped := s.stoppedLoads(t); len(stopped) > 0 { // this may be the client's retry
		return nil, invalidAs("42000", "table %q has only a part of an earlier INSERT or COPY. %s", t.Name, s.stoppedAdvice(t.Name, stopped[0]))
	}
	return &atomicInsert{service: s, ctx: ctx, table: t, converter: converter, memory: reservation{budgets: s.o.Memory}}, nil
}

func (w *atomicInsert) Add(rows arrow.RecordBatch) error {
	if rows.NumRows() == 0 {
		return nil
	}
	return w.converter.Each(rows, w.addConverted)
}

func (w *atomicInsert) addConverted(rows arrow.RecordBatch) error {
	size := sizeOf(rows)
	w.bytes += size
	w.largestBytes = max(w.largestBytes, size)
	if err := w.reserve(size); err != nil {
		return err
	}
	w.rows += rows.NumRows()
	if w.isHolding() && w.bytes <= routing.BatchBytes {
		kept, _, err := arrowbatch.Clone(rows)
		if err == nil {
			w.held = append(w.held, kept)
		}
		return err
	}
	if err := w.stageHeld(); err != nil {
		return err
	}
	return w.load.add(rows)
}

// reserve waits for the memory to work on the rows so far, and on a batch of some bytes.
func (w *atomicInsert) reserve(batchBytes int64) error {
	return w.memory.cover(w.ctx, max(batchBytes, min(w.bytes, routing.BatchBytes)))
}

func (w *atomicInsert) isHolding() bool { return w.load == nil }

// flush returns once the rows so far take no memory.
func (w *atomicInsert) flush() error {
	if w.rows == 0 {
		return nil
	}
	if err := w.stageHeld(); err != nil {
		return err
	}
	return w.load.explain(w.load.writer.Flush())
}

func sizeOf(rows arrow.RecordBatch) (size int64) {
	if m, err := arrowbatch.NewMessage(rows, arrowbatch.None); err == nil { // which copies no values, and counts only those of a slice
		return int64(m.Size())
	}
	return arrowbatch.MaxBytes
}

// heldRows returns them as one batch.
func (w *atomicInsert) heldRows() arrow.RecordBatch {
	w.held = []arrow.RecordBatch{arrowbatch.Concatenate(w.converter.Schema(), w.held)}
	return w.held[0]
}

// stageHeld begins the load, unless it has begun.
func (w *atomicInsert) stageHeld() (err error) {
	if !w.isHolding() {
		return nil
	}
	w.load, err = w.service.beginLoad(w.ctx, w.table, w.converter.Schema())
	if err != nil || len(w.held) == 0 {
		return err
	}
	rows := w.heldRows()
	w.held = nil
	return w.load.add(rows)
}

func (w *atomicInsert) Finish(cause error) (int64, error) {
	err := w.finish(cause)
	switch {
	case err == nil:
		return w.rows, nil
	case MayHaveChanged(err):
		return 0, err
	case w.rows == 0:
		return 0, failure(err, noRowStored, false)
	}
	return 0, failure(err, noneOfTheRows, false)
}

// finish has stored nothing if it fails, unless [MayHaveChanged] holds for its error.
func (w *atomicInsert) finish(cause error) error {
	defer w.memory.release()
	defer func() {
		if w.load != nil {
			w.load.close()
		}
	}()
	err := cause
	if cause == nil && w.rows > 0 {
		err = w.store()
	}
	if cause == nil && errors.Is(err, errTargetChanged) && w.restarts < maxRestarts {
		return w.restart()
	}
	return err
}

func (w *atomicInsert) store() error {
	if w.isHolding() && w.isOneBatch() {
		return w.appendBatch()
	}
	if err := w.stageHeld(); err != nil {
		return err
	}
	if err := w.reserve(w.largestBytes); err != nil { // a COPY may have released it
		return err
	}
	return w.load.commit(w.rows)
}

func (w *atomicInsert) isOneBatch() bool {
	router := routing.New(w.table.Options)
	groups, err := router.Route(w.heldRows())
	if err != nil || len(groups) > 1 {
		return false
	}
	messages, err := router.Split(groups[0].Rows, w.table.Newest().Schema)
	return err == nil && len(messages) == 1
}

// appendBatch needs no load, since a bucket stores a batch whole or not at all.
func (w *atomicInsert) appendBatch() error {
	if _, err := w.service.unpaused(w.ctx, w.table); err != nil {
		return err
	}
	ctx, leave, err := w.service.commits.enter(w.ctx)
	if err != nil {
		return err
	}
	defer leave()
	writer, err := w.service.openWriter(ctx, w.table, w.converter.Schema(), nil)
	if err != nil {
		return err
	}
	unsent := writer.Write(ctx, tableservice.Input{Rows: w.heldRows()})
	writer.EndOfInput()
	unconfirmed := writer.Close()
	err = cmp.Or(unconfirmed, unsent)
	if err == nil {
		return nil
	}
	isRefusal := tableservice.KindOf(err) == tableservice.Invalid || tableservice.KindOf(err) == tableservice.NotLeader
	if tableservice.IsPartlyStored(err) || (unconfirmed != nil && !isRefusal) {
		return failure(err, unknownOutcome(w.rows), true)
	}
	if t, _ := w.service.o.Catalog.ByID(w.table.ID); t != nil && t.Lifecycle.Phase == tablecatalog.Retired {
		return errTargetChanged
	}
	return err
}

// openWriter returns a writer that stays with a table, whatever gets its name. routed may be nil.
func (s *Service) openWriter(ctx context.Context, t *tablecatalog.Table, schema *arrow.Schema, routed func(flightrpc.Routed)) (*tableservice.Writer, error) {
	put := flightrpc.Put{Op: flightrpc.OpAppendTable, Path: []string{t.Name}}
	return s.o.Tables.Writes.OpenWriter(ctx, put, schema, tableservice.WriterOptions{Table: t.ID, Routed: routed})
}

// unpaused returns a table as it is once no rebuild has paused its writes. It fails with errTargetChanged if one has replaced it.
func (s *Service) unpaused(ctx context.Context, t *tablecatalog.Table) (*tablecatalog.Table, error) {
	for {
		now, err := s.o.Catalog.ByID(t.ID)
		switch {
		case err != nil:
			return nil, err
		case now.Lifecycle.Phase == tablecatalog.Retired:
			return nil, errTargetChanged
		case !now.Lifecycle.Phase.IsPaused():
			return now, nil
		}
		if err := s.o.Tables.Writes.AwaitUnpaused(ctx, t.ID); err != nil {
			return nil, err
		}
	}
}

// restart gives the rows to a new statement for the table as it is now, or for its successor. That converts and checks them again.
func (w *atomicInsert) restart() error {
	s := w.service
	t, err := s.o.Catalog.ByID(w.table.ID)
	if err != nil {
		return err
	}
	var renames routing.Renames
	if t.Lifecycle.Phase == tablecatalog.Retired {
		if t, err = s.o.Catalog.Table(t.Lifecycle.Owner); err != nil {
			return err
		}
		var follows bool
		renames, follows = routing.RenamesSince(t.Lifecycle.Predecessors, uint64(w.table.ID))
		if !follows {
			return errTargetChanged
		}
	}
	schema := renames.Schema(w.converter.Schema())
	next, err := s.openInsert(w.ctx, t, schema)
	if err != nil {
		return err
	}
	next.restarts = w.restarts + 1
	next.memory = w.memory
	w.memory = reservation{}
	add := func(rows arrow.RecordBatch) error {
		return next.Add(array.NewRecordBatch(schema, rows.Columns(), rows.NumRows()))
	}
	if w.load == nil {
		return next.finish(add(w.heldRows()))
	}
	return next.finish(s.readLog(w.ctx, w.load.staged, w.rows, func(rows arrow.RecordBatch, _ int64) error { return add(rows) }))
}
