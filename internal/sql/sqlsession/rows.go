package sqlsession

import (
	"context"
	"iter"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/quota"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/sql/sqlserver"
)

// rows is a result that is read at the pace of the client.
type rows struct {
	call   *call
	schema *arrow.Schema
	memory Reservation
	// at has the tables that the query reads at its transaction's snapshot. They are checked against that while snapshot is set.
	at       map[string]tableservice.TableAt
	snapshot *tableservice.ReadSnapshot

	// batches have been received. The first offset rows of the first one were taken.
	batches []arrow.RecordBatch
	offset  int
	// next and stop control the query, which runs as a coroutine. They are nil once it has ended, and err then says how.
	next func() (arrow.RecordBatch, bool)
	stop func()
	err  error
}

var errClosed = Errorf("34000", "the cursor was closed")

// output passes a result to the reader of its rows.
type output struct {
	rows  *rows
	yield func(arrow.RecordBatch) bool
}

// Begin implements [sqlserver.Output].
func (o output) Begin(schema *arrow.Schema) error {
	o.rows.schema = schema
	return nil
}

// Send implements [sqlserver.Output].
func (o output) Send(batch arrow.RecordBatch) error {
	if o.rows.memory.Budget != nil && !isSmall(batch) {
		if err := o.rows.reserve(); err != nil {
			return err
		}
	}
	if batch.NumRows() > 0 && !o.yield(batch) {
		return errClosed
	}
	return nil
}

// start runs a query up to its first rows.
func (r *rows) start(produce sqlserver.Producer) error {
	r.err = nil // an earlier attempt may have left one
	r.next, r.stop = iter.Pull(func(yield func(arrow.RecordBatch) bool) { r.err = produce(r.call.ctx, output{r, yield}) })
	r.receive()
	return r.err
}

// hold makes one batch the result.
func (r *rows) hold(batch arrow.RecordBatch) {
	r.schema = batch.Schema()
	if batch.NumRows() > 0 {
		r.batches = []arrow.RecordBatch{batch}
	}
}

// collect makes all that a producer sends the result, without a coroutine.
func (r *rows) collect(produce sqlserver.Producer) error {
	return produce(r.call.ctx, output{rows: r, yield: func(batch arrow.RecordBatch) bool {
		r.batches = append(r.batches, batch)
		return true
	}})
}

func (r *rows) receive() {
	batch, ok := r.next()
	if ok {
		r.batches = append(r.batches, batch)
		return
	}
	r.next = nil
	r.stop = nil
	r.releaseIfSmall()
}

// readAhead lets a query end whose last batch has arrived, so that a cursor on a small result holds no worker.
func (r *rows) readAhead() {
	for r.next != nil && len(r.batches) < 2 {
		r.receive()
	}
	r.releaseIfSmall()
}

// take returns at most limit rows, as a range of a batch. The batch is nil at the end.
func (r *rows) take(limit int64) (batch arrow.RecordBatch, from, to int, _ error) {
	if len(r.batches) == 0 && r.next != nil {
		r.receive()
	}
	if len(r.batches) == 0 {
		r.releaseIfSmall()
		return nil, 0, 0, r.err
	}
	batch, from = r.batches[0], r.offset
	r.offset += int(min(limit, batch.NumRows()-int64(from)))
	to = r.offset
	if int64(to) == batch.NumRows() {
		r.batches = slices.Delete(r.batches, 0, 1)
		r.offset = 0
	}
	return batch, from, to, nil
}

// fail ends the query, and makes later reads fail.
func (r *rows) fail(err error) {
	r.call.cancel(context.Canceled)
	if r.stop != nil {
		r.stop()
	}
	r.memory.Shrink(0)
	*r = rows{call: r.call, schema: r.schema, err: err}
}

func (r *rows) close() { r.fail(errClosed) }

// admit returns when the quota allows some bytes of rows to be sent, and checks that the caller still may read them.
func (c *Session) admit(ctx context.Context, bytes int) error {
	if quotas := c.o.Quotas; quotas.Active() {
		client := quota.Client{User: c.identity.UserName(), ID: c.settings.values["application_name"]}
		if pause := quotas.Charge(quota.Fetch, client, float64(bytes)); pause > 0 {
			_ = backoff.Sleep(ctx, pause) // the cause is returned below
		}
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return auth.Recheck(ctx)
}
