package view

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

const (
	// heldBytes is how much of a round's result waits here, so that the SQL worker is mostly free before the store is waited for.
	heldBytes        = 16 << 20
	concurrentWrites = 64
)

// claim makes sure that no earlier write lands unseen, be it of another node or one of this worker's that failed. It also makes the
// checkpoint of such a writer fail.
//
// A primary-key table gets a new source, and each of its buckets a batch that changes nothing. Once that is acknowledged, earlier
// batches can be read or are refused. A log keeps its source, because its batches name the offsets at which they must be stored.
func (w *worker) claim(ctx context.Context, t *tablecatalog.Table, c checkpoint) error {
	w.claimed = 0
	var ended []meta.DeleteKv
	if t.Keyed() || c.Source == 0 {
		ended = jobrecord.Deletes(tablecatalog.SourceKey(c.Source))
		c.Source = rand.Uint64() | 1
	}
	command := replaceRecord(w.o.Meta.View(), checkpointKey(t.ID), c.stored, c)
	command.ExpectKeys = append(command.ExpectKeys, meta.ExpectedKey{Key: tablecatalog.ViewKey(w.def.table), Version: w.def.Version})
	command.Delete = append(command.Delete, ended...)
	command.Put = append(command.Put, meta.PutKv{Key: tablecatalog.SourceKey(c.Source), Value: []byte("{}")})
	if err := w.o.Commit(ctx, &tablecatalog.Change{Command: command}); err != nil {
		return err
	}
	if t.Keyed() {
		barrier := tablejob.Barrier(t.Newest().Schema)
		barrier.Source.ID = c.Source
		barrier.OfView = true
		batches := map[int32][]tableservice.SourcedBatch{}
		for number := range t.Buckets {
			batches[number] = []tableservice.SourcedBatch{barrier}
		}
		if err := w.append(ctx, t, batches); err != nil {
			return err
		}
	}
	if err := w.o.CatchUp(ctx); err != nil { // so that this node knows which buckets are open
		return err
	}
	w.claimed = c.Source
	return nil
}

// append returns once the batches of each bucket are durable.
func (w *worker) append(ctx context.Context, t *tablecatalog.Table, batches map[int32][]tableservice.SourcedBatch) error {
	writes, ctx := errgroup.WithContext(w.o.AsCreator(ctx, w.def.Creator))
	writes.SetLimit(concurrentWrites)
	for number, some := range batches {
		writes.Go(func() error {
			return supervisor.Guard(w.o.Log, func() error {
				overlap, err := w.o.Tables.Writes.AppendSourced(ctx, t, routing.Target{Bucket: number}, some)
				if err == nil && overlap != nil {
					return errOtherOwner
				}
				return err
			})
		})
	}
	return writes.Wait()
}

// writer stores the rows of one round.
type writer struct {
	worker *worker
	table  *tablecatalog.Table
	router *routing.Router
	// position is the view's. For a log, it includes the held rows.
	position position
	held     map[int32][]tableservice.SourcedBatch
	bytes    int
	written  map[int32]bool
}

func newWriter(w *worker, view observed) *writer {
	p := view.position
	p.Buckets = maps.Clone(p.Buckets)
	return &writer{
		worker: w, table: view.table, router: routing.New(view.table.Options), position: p,
		held: map[int32][]tableservice.SourcedBatch{}, written: map[int32]bool{},
	}
}

func (w *writer) output(ctx context.Context) *output {
	return &output{send: func(rows arrow.RecordBatch) error {
		if err := w.add(rows); err != nil || w.bytes < heldBytes {
			return err
		}
		return w.flush(ctx)
	}}
}

// add takes rows whose last column marks deletes.
func (w *writer) add(marked arrow.RecordBatch) error {
	last := int(marked.NumCols()) - 1
	if last < 1 || marked.Column(last).DataType().ID() != arrow.BOOL {
		return errors.New("the SQL worker sent rows without their changes")
	}
	deletes := marked.Column(last).(*array.Boolean)
	rows := array.NewRecordBatch(arrow.NewSchema(marked.Schema().Fields()[:last], nil), marked.Columns()[:last], marked.NumRows())
	converter, err := arrowcast.ByName(rows.Schema(), w.table.Newest().Schema)
	if err != nil {
		return err
	}
	if rows, err = converter.Convert(rows); err != nil {
		return err
	}
	groups := []routing.Group{{Rows: rows}}
	if w.table.Keyed() {
		if groups, err = w.router.Route(rows); err != nil {
			return err
		}
	}
	for _, g := range groups {
		if err := w.addGroup(g, deletes); err != nil {
			return err
		}
	}
	return nil
}

// addGroup cuts rows into the batches that any writer would store.
func (w *writer) addGroup(g routing.Group, deletes *array.Boolean) error {
	messages, err := w.router.Split(g.Rows, g.Rows.Schema())
	if err != nil {
		return err
	}
	var next int64
	for _, m := range messages {
		batch := tableservice.SourcedBatch{Rows: g.Rows.NewSlice(next, next+m.Rows), Source: arrowbatch.Source{ID: w.worker.claimed}, OfView: true}
		if w.table.Keyed() {
			batch.Changes = changesOf(g, next, m.Rows, deletes)
		} else {
			only := bucket{partition: meta.NoPartition}
			log := w.position.Buckets[only]
			batch.Source.Ranges = []arrowbatch.SourceRange{{First: log.End, Last: log.End + m.Rows - 1}}
			log.End += m.Rows
			w.position.Buckets[only] = log
		}
		next += m.Rows
		w.bytes += m.Size()
		w.held[g.Bucket] = append(w.held[g.Bucket], batch)
	}
	return nil
}

func changesOf(g routing.Group, first, count int64, deletes *array.Boolean) []byte {
	changes := make([]byte, count)
	for i := range changes {
		row := int(first) + i
		if g.Positions != nil {
			row = int(g.Positions[row])
		}
		changes[i] = arrowbatch.Insert
		if deletes.Value(row) {
			changes[i] = arrowbatch.Delete
		}
	}
	return changes
}

func (w *writer) flush(ctx context.Context) error {
	if err := w.worker.append(ctx, w.table, w.held); err != nil {
		w.worker.claimed = 0
		return err
	}
	for number := range w.held {
		w.written[number] = true
	}
	clear(w.held)
	w.bytes = 0
	return nil
}

// close returns the view's position once all rows are durable.
func (w *writer) close(ctx context.Context) (position, error) {
	if err := w.flush(ctx); err != nil || !w.table.Keyed() {
		return w.position, err
	}
	ctx, cancel := context.WithTimeout(ctx, tableservice.CallTimeout)
	defer cancel()
	for number := range w.written {
		b := bucket{partition: meta.NoPartition, number: number}
		state, err := w.worker.o.Tables.Buckets.BucketState(ctx, tableservice.WireBucket(w.position.id(b))) // this node's metadata may be behind
		if err != nil {
			w.worker.claimed = 0
			return w.position, err
		}
		w.position.Buckets[b] = span{Start: w.position.Buckets[b].Start, End: state.HighWatermark}
	}
	return w.position, nil
}
