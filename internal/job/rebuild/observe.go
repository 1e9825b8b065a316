package rebuild

import (
	"context"
	"sync"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Observer keeps what a job needs of the sources of a table's batches, which their copies do not have. Calls are not concurrent.
type Observer interface {
	// Observe gets the time and source of each batch in the table's logs, in no certain order.
	Observe(batch protocol.Batch)
	// Finish adds to the swap what is to be stored.
	Finish(swap *tablecatalog.Change) error
}

// observation reads the old table for the observers of one attempt. The copy cannot serve them, since it resumes where an earlier
// attempt has ended, and reads only a part of a changelog.
type observation struct {
	attempt *attempt

	mu        sync.Mutex // serializes the calls of the observers
	observers []Observer
	// ends has the offsets below which they have seen all batches.
	ends map[bucket]int64
}

func newObservation(a *attempt) *observation {
	o := &observation{attempt: a}
	for _, filler := range a.service.fillers {
		if observer := filler.ObserveCopy(a.old); observer != nil {
			o.observers = append(o.observers, observer)
		}
	}
	return o
}

// advance passes on the batches up to some ends.
func (o *observation) advance(ctx context.Context, ends map[bucket]int64) error {
	if len(o.observers) == 0 {
		return nil
	}
	a := o.attempt
	err := eachRange(ctx, o.ends, ends, func(ctx context.Context, b bucket, from, end int64) error {
		return a.service.scanSources(ctx, a.old, b, from, &end, o.observe)
	})
	o.ends = ends
	if tableservice.KindOf(err) == tableservice.DataLoss { // the copy may not need the damaged batch
		a.log.Warn("the sources of the table's batches cannot be read", "error", err)
		o.observers = nil
		return nil
	}
	return err
}

func (o *observation) observe(_ arrow.RecordBatch, batch protocol.Batch) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, observer := range o.observers {
		observer.Observe(batch)
	}
	return nil
}

func (o *observation) finish(swap *tablecatalog.Change) error {
	for _, observer := range o.observers {
		if err := observer.Finish(swap); err != nil {
			return err
		}
	}
	return nil
}
