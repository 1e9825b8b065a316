package tableclient

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"math"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/base/inorder"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	// discoverInterval is how often a following reader looks for new buckets, plus discoverPause for each that it knows.
	discoverInterval = time.Second
	discoverPause    = 100 * time.Microsecond
	manyBuckets      = 500
)

// scanner fetches the batches of a [Reader].
type scanner struct {
	client     *Client
	table      *protocol.Table
	schema     *arrow.Schema
	template   flightrpc.Scan // reads a bucket from its start
	tickets    []flightrpc.Scan
	discover   bool
	wholeTable bool
	limit      int64
	chunks     chan chunk
	pruner     *routing.Pruner
	filtered   []string // the columns that the filter reads
	counted    tally
	planErr    error // reported like that of a scan
}

func newScanner(ctx context.Context, c *Client, table *protocol.Table, o ReadOptions) (*scanner, error) {
	keyed := len(table.Options.PrimaryKey) > 0
	version, err := arrowcast.Positional(table.Schema()).Select(o.Columns)
	switch {
	case err != nil:
		return nil, invalid(err.Error())
	case o.FollowSchema && !o.Follow:
		return nil, invalid("FollowSchema needs Follow")
	case o.Changes && !keyed:
		return nil, invalid("table " + table.Name + " has no primary key, so it has no changelog")
	case keyed && !o.Changes && (o.From != Position{} || o.Until != Position{}):
		return nil, invalid("the current rows of a primary-key table have no offsets or times: read its changes")
	}
	s := &scanner{
		client: c, table: table, schema: version.Schema, limit: math.MaxInt64, chunks: make(chan chunk, 1),
		wholeTable: o.Buckets == nil, discover: o.Follow && o.Buckets == nil && o.Until == Position{},
		template: flightrpc.Scan{
			Op: flightrpc.OpScan, SchemaID: new(int16(len(table.Schemas) - 1)), Snapshot: keyed && !o.Changes, MaxBytes: -1, Merge: o.Merge,
			Explain:   o.Explain,
			Selection: flightrpc.Selection{Columns: o.Columns, Changes: o.Changes || (keyed && o.Follow)},
		},
	}
	if o.Follow {
		s.template.Op = flightrpc.OpTail
		if len(table.Buckets) > manyBuckets { // an idle tail sends an empty batch after this time
			s.template.MaxWaitMs = int32(len(table.Buckets))
		}
	}
	if o.FollowSchema {
		s.template.SchemaID = nil
	}
	if o.Limit > 0 {
		s.limit, s.template.Limit = o.Limit, &o.Limit
	}
	if s.template.Changes {
		s.schema = flightrpc.WithChangeColumn(s.schema)
	}
	if err := s.setFilter(o.Filter); err != nil {
		return nil, err
	}
	chosen := map[string]bool{}
	for _, bucket := range s.chooseBuckets(o.Buckets) {
		if chosen[bucket.String()] {
			continue
		}
		chosen[bucket.String()] = true
		if bucket.Table != table.ID {
			return nil, invalid("bucket " + bucket.String() + " is not in table " + table.Name)
		}
		ticket, bounds := s.template, [2]Position{o.From, o.Until}
		for i, p := range bounds {
			if p == Latest() && (i == 0 || !s.wholeTable || !endsBetweenStatements(table, o)) {
				state, err := c.DescribeBucket(ctx, bucket)
				if err != nil {
					return nil, err
				}
				bounds[i] = AtOffset(state.HighWatermark)
			}
		}
		ticket.Bucket = bucket
		ticket.Offset, ticket.Timestamp = bounds[0].fields()
		ticket.To, ticket.ToTimestamp = bounds[1].fields()
		s.tickets = append(s.tickets, ticket)
	}
	if endsBetweenStatements(table, o) {
		s.planErr = s.endBetweenStatements(ctx, o.From)
	}
	return s, nil
}

func (s *scanner) run(ctx context.Context) error {
	if s.planErr != nil {
		return s.planErr
	}
	if s.template.Op == flightrpc.OpTail {
		return s.follow(ctx)
	}
	read := func(ctx context.Context, i int, emit inorder.Emit[chunk]) error {
		return s.scan(ctx, s.tickets[i], emit)
	}
	return inorder.Each(ctx, len(s.tickets), read, func(c chunk) error { return s.deliver(ctx, c) })
}

// deliver hands a chunk to the reader.
func (s *scanner) deliver(ctx context.Context, c chunk) error {
	if c.batch.Counted != nil {
		s.counted.add(*c.batch.Counted)
	}
	if c.rows.NumRows() == 0 {
		return nil
	}
	select {
	case s.chunks <- c:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// follow reads all buckets at once.
func (s *scanner) follow(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	ended := map[string]chan struct{}{} // by bucket
	start := func(ticket flightrpc.Scan, after <-chan struct{}) {
		if ended[ticket.Bucket.String()] != nil {
			return
		}
		done := make(chan struct{})
		ended[ticket.Bucket.String()] = done
		group.Go(func() error {
			defer close(done)
			if after != nil {
				<-after
			}
			return s.scan(ctx, ticket, func(c chunk, _ int64) error { return s.deliver(ctx, c) })
		})
	}
	for _, ticket := range s.tickets {
		start(ticket, nil)
	}
	if s.discover {
		group.Go(func() error { return s.watchBuckets(ctx, ended, start) })
	}
	return group.Wait()
}

// watchBuckets starts the scans of new buckets. If a partition was dropped and created again, its new rows follow the old.
func (s *scanner) watchBuckets(ctx context.Context, ended map[string]chan struct{}, start func(flightrpc.Scan, <-chan struct{})) error {
	newest := map[routing.Target]chan struct{}{}
	for table := s.table; ; {
		buckets, _ := s.pruner.Prune(table.Buckets)
		for _, p := range buckets {
			ticket, target := s.template, routing.Target{Partition: p.PartitionKey, Bucket: p.Bucket.Bucket}
			ticket.Bucket, ticket.Snapshot = p.Bucket, false
			start(ticket, newest[target])
			newest[target] = ended[p.Bucket.String()]
		}
		err := backoff.Sleep(ctx, discoverInterval+time.Duration(len(table.Buckets))*discoverPause)
		if err == nil {
			table, err = s.client.describeAgain(ctx, s.table)
		}
		if err != nil {
			return err
		}
	}
}

// scan reads one bucket. Progress restarts the retry timeout.
func (s *scanner) scan(ctx context.Context, ticket flightrpc.Scan, emit inorder.Emit[chunk]) error {
	begun := s.discover && (ticket.Offset != nil || ticket.Timestamp != nil) // the caller knows earlier rows
	for {
		err := retry(ctx, DefaultRetryTimeout, func() error {
			before := ticket.Offset
			err := s.client.onLeader(ctx, ticket.Bucket, func(conn *flightrpc.Conn) error { return s.receive(ctx, conn, &ticket, &begun, emit) })
			if flightrpc.Retriable(err) && ticket.Offset != before {
				return nil
			}
			return err
		})
		if status.Code(err) == codes.InvalidArgument && s.pinSchema(ctx, &ticket) {
			continue
		}
		if ticket.Bucket.Partition != nil && status.Code(err) == codes.NotFound {
			return s.afterNotFound(ctx, ticket.Bucket, begun, err)
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// receive runs one call until io.EOF or another error, and moves the ticket past what it delivered.
func (s *scanner) receive(ctx context.Context, conn *flightrpc.Conn, ticket *flightrpc.Scan, delivered *bool, emit inorder.Emit[chunk]) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := conn.Scan(conn.MarkLoopback(ctx), *ticket)
	if err != nil {
		return err
	}
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	schema := s.schema
	if s.template.SchemaID == nil {
		if schema, err = flightrpc.PlainSchema(first); err != nil {
			return err
		}
	}
	cost := flightrpc.NewScanCost(*ticket)
	for inSnapshot := false; ; {
		data, err := stream.Recv()
		if inSnapshot && flightrpc.Retriable(err) {
			return status.Errorf(codes.Aborted, "the read of current rows was interrupted and cannot resume: %v", plain(err))
		}
		if err != nil {
			return err
		}
		c := chunk{bucket: ticket.Bucket}
		if err := json.Unmarshal(data.AppMetadata, &c.batch); err != nil {
			return err
		}
		m, err := arrowbatch.ParseMessageOrPlanes(data.DataHeader, data.DataBody)
		if err != nil {
			return err
		}
		if c.rows, err = m.DecodeTrusted(schema); err != nil {
			return err
		}
		size := int64(len(data.DataBody))
		if m.Codec.IsOwn() { // whose own size would let reads get far ahead of the caller
			size = m.DecodedSize()
		}
		inSnapshot = c.batch.Snapshot
		if !inSnapshot {
			ticket.Offset, ticket.Timestamp, ticket.Snapshot = new(c.batch.LastOffset+1), nil, false
		}
		if err := emit(c, cost.Of(c.batch, size)); err != nil {
			return err
		}
		*delivered = *delivered || c.rows.NumRows() > 0
	}
}
