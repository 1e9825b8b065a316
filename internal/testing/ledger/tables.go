package ledger

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// TableOptions describe a load on tables.
type TableOptions struct {
	Addrs   []string // of Flight listeners
	Table   string   // is created, as is Table + "_sums"
	Buckets int32
	Writers int
	// Lake gives both tables a lake with frequent rounds, and lets rows leave the log as soon as it has them.
	Lake bool
	// Pace is the pause between a writer's batches. The default is 5 ms.
	Pace time.Duration
	Dial []grpc.DialOption
}

// Tables is a load of retrying writers and the record of what they were told. Each appends numbered rows to a log table
// and adds the same rows to a primary-key table that sums them. A reader follows the log table throughout.
type Tables struct {
	options  TableOptions
	client   *tableclient.Client
	writers  []*tableWriter
	ctx      context.Context // its cause is the first failure
	cancel   context.CancelCauseFunc
	stopping atomic.Bool
	writing  errgroup.Group

	following    errgroup.Group
	followed     map[int32][]tableRow
	followedRows atomic.Int64
}

type tableWriter struct {
	acks []protocol.RoutedRows
	rows atomic.Int64 // acknowledged by both tables
}

type tableRow struct{ writer, key, n int64 }

const tableBatchRows, tableKeys = 10, 16

const lakeFreshnessMs = 200

var tableSchema = arrow.NewSchema([]arrow.Field{
	{Name: "writer", Type: arrow.PrimitiveTypes.Int64}, {Name: "key", Type: arrow.PrimitiveTypes.Int64}, {Name: "n", Type: arrow.PrimitiveTypes.Int64},
}, nil)

// StartTables creates the tables and starts the load, which runs until Finish or Stop.
func StartTables(ctx context.Context, o TableOptions) (_ *Tables, err error) {
	t := &Tables{options: o, followed: map[int32][]tableRow{}}
	if t.client, err = tableclient.Dial(strings.Join(o.Addrs, ","), o.Dial...); err != nil {
		return nil, err
	}
	t.ctx, t.cancel = context.WithCancelCause(context.Background())
	if err := t.start(ctx); err != nil {
		t.Stop()
		return nil, err
	}
	return t, nil
}

func (t *Tables) start(ctx context.Context) error {
	o := t.options
	log := protocol.Options{Buckets: o.Buckets, BucketKey: []string{"key"}}
	sums := protocol.Options{Buckets: o.Buckets, PrimaryKey: []string{"writer", "key"}, Aggregates: map[string]string{"n": "sum"}}
	if o.Lake {
		log.Lake, log.LakeFreshnessMs, log.LogRetentionMs = true, lakeFreshnessMs, 1
		sums.Lake, sums.LakeFreshnessMs = true, lakeFreshnessMs
	}
	_, logErr := t.client.CreateTable(ctx, o.Table, tableSchema, log)
	_, sumsErr := t.client.CreateTable(ctx, o.Table+"_sums", tableSchema, sums)
	if err := errors.Join(logErr, sumsErr); err != nil {
		return err
	}
	t.following.Go(func() error {
		return t.fail(t.read(t.ctx, o.Table, true, func(bucket int32, row tableRow) {
			t.followed[bucket] = append(t.followed[bucket], row)
			t.followedRows.Add(1)
		}))
	})
	for id := range int64(o.Writers) {
		w := &tableWriter{}
		t.writers = append(t.writers, w)
		options := tableclient.WriterOptions{RetryTimeout: time.Hour}
		sums, sumsErr := t.client.NewWriter(t.ctx, o.Table+"_sums", options)
		options.OnAck = func(ack protocol.RoutedRows) { w.acks = append(w.acks, ack) }
		log, logErr := t.client.NewWriter(t.ctx, o.Table, options)
		if err := errors.Join(logErr, sumsErr); err != nil {
			return err
		}
		t.writing.Go(func() error { return t.fail(t.write(id, w, log, sums)) })
	}
	return retry(ctx, func() error { return t.hasFollowed(1) })
}

func (t *Tables) fail(err error) error {
	if err != nil {
		t.cancel(err)
	}
	return err
}

func (t *Tables) hasFollowed(rows int64) error {
	if seen := t.followedRows.Load(); seen < rows && t.ctx.Err() == nil {
		return fmt.Errorf("ledger: the follower has seen %d of %d rows", seen, rows)
	}
	return nil
}

func (t *Tables) write(id int64, w *tableWriter, log, sums *tableclient.Writer) (err error) {
	b, n := array.NewRecordBuilder(memory.DefaultAllocator, tableSchema), int64(0)
	for pace := time.Tick(cmp.Or(t.options.Pace, 5*time.Millisecond)); err == nil && !t.stopping.Load(); <-pace {
		for range tableBatchRows {
			n++
			for c, value := range []int64{id, t.key(n), n} {
				b.Field(c).(*array.Int64Builder).Append(value)
			}
		}
		rows := b.NewRecordBatch()
		err = errors.Join(log.Write(rows), sums.Write(rows))
		w.rows.Store(min(log.Acknowledged(), sums.Acknowledged()))
	}
	err = errors.Join(log.Close(), sums.Close())
	if err == nil { // otherwise the last rows were never acknowledged
		w.rows.Store(n)
	}
	return err
}

// key returns the key of a writer's nth row. With a lake some keys never change, so that files outlive the changes of the others.
func (t *Tables) key(n int64) int64 {
	if t.options.Lake && n%tableBatchRows == 0 {
		return -n
	}
	return n % tableKeys
}

func (t *Tables) read(ctx context.Context, table string, follow bool, visit func(bucket int32, row tableRow)) error {
	r, err := t.client.Read(ctx, table, tableclient.ReadOptions{Follow: follow})
	if err != nil {
		return err
	}
	defer r.Release()
	for r.Next() {
		column := func(c int) []int64 { return r.RecordBatch().Column(c).(*array.Int64).Values() }
		for i, writer := range column(0) {
			visit(r.Bucket().Bucket, tableRow{writer, column(1)[i], column(2)[i]})
		}
	}
	return r.Err()
}

// Acks returns how many rows were acknowledged so far.
func (t *Tables) Acks() (rows int64) {
	for _, w := range t.writers {
		rows += w.rows.Load()
	}
	return rows
}

// WaitAcks blocks until every writer has had n more rows acknowledged. Above 200, some were sent after the call.
func (t *Tables) WaitAcks(ctx context.Context, n int64) error {
	for id, w := range t.writers {
		want := w.rows.Load() + n
		err := retry(ctx, func() error {
			if have := w.rows.Load(); have < want && t.ctx.Err() == nil {
				return fmt.Errorf("ledger: table writer %d has %d of %d rows acknowledged", id, have, want)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return context.Cause(t.ctx)
}

// Stop abandons the load. It may be repeated, and follow Finish.
func (t *Tables) Stop() {
	t.cancel(nil)
	_, _, _ = t.writing.Wait(), t.following.Wait(), t.client.Close() // all report the cancellation
}

// Finish lets the writers complete and checks that every row is in the log once, at its acknowledged offset and in its
// writer's order, that the follower saw the same, and that the sums count each row once.
func (t *Tables) Finish(ctx context.Context) error {
	defer t.Stop()
	defer context.AfterFunc(ctx, func() { t.cancel(ctx.Err()) })()
	t.stopping.Store(true)
	if t.writing.Wait() != nil {
		return context.Cause(t.ctx)
	}
	logs, sums, total := map[int32][]tableRow{}, map[tableRow]int64{}, int64(0)
	err := errors.Join(
		t.read(ctx, t.options.Table, false, func(bucket int32, row tableRow) {
			logs[bucket] = append(logs[bucket], row)
			sums[tableRow{writer: row.writer, key: row.key}] += row.n
			total++
		}),
		t.read(ctx, t.options.Table+"_sums", false, func(_ int32, row tableRow) { sums[tableRow{writer: row.writer, key: row.key}] -= row.n }),
		retry(ctx, func() error { return t.hasFollowed(total) }), context.Cause(t.ctx))
	t.Stop()
	if err != nil {
		return err
	}
	for id, w := range t.writers {
		err, total = errors.Join(err, w.verify(int64(id), logs)), total-w.rows.Load()
	}
	if total != 0 {
		err = errors.Join(err, fmt.Errorf("ledger: the table has %+d rows against those written", total))
	}
	if !maps.EqualFunc(logs, t.followed, slices.Equal) {
		err = errors.Join(err, errors.New("ledger: the follower saw other rows than the table has"))
	}
	for key, missing := range sums {
		if missing != 0 {
			err = errors.Join(err, fmt.Errorf("ledger: the sum of writer %d and key %d is off by %d", key.writer, key.key, -missing))
		}
	}
	return err
}

func (w *tableWriter) verify(id int64, logs map[int32][]tableRow) error {
	seen, last, next := map[int64]bool{}, map[int32]int64{}, map[int32]int64{}
	for _, ack := range w.acks {
		b := ack.Bucket.Bucket
		if ack.FirstOffset < next[b] || ack.LastOffset >= int64(len(logs[b])) {
			return fmt.Errorf("ledger: writer %d: %+v is lost or out of order", id, ack)
		}
		next[b] = ack.LastOffset + 1
		for _, row := range logs[b][ack.FirstOffset:next[b]] {
			if row.writer != id || row.n <= last[b] {
				return fmt.Errorf("ledger: writer %d: %+v has the row %+v", id, ack, row)
			}
			seen[row.n], last[b] = true, row.n
		}
	}
	if int64(len(seen)) != w.rows.Load() {
		return fmt.Errorf("ledger: writer %d: %d of its %d rows are at their offsets", id, len(seen), w.rows.Load())
	}
	return nil
}
