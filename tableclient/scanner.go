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

	"github.com/tidemark-io/tidemark/internal/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// discoverInterval is how often a following reader looks for new buckets.
const discoverInterval = time.Second

// scanner fetches the batches of a [Reader].
type scanner struct {
	client   *Client
	table    *protocol.Table
	schema   *arrow.Schema
	template protocol.Scan // reads a bucket from its start
	tickets  []protocol.Scan
	discover bool
	limit    int64
	chunks   chan chunk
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
		discover: o.Follow && o.Buckets == nil && o.Until == Position{},
		template: protocol.Scan{
			Op: protocol.OpScan, SchemaID: new(int16(len(table.Schemas) - 1)), Snapshot: keyed && !o.Changes, MaxBytes: -1,
			Selection: protocol.Selection{Columns: o.Columns, Changes: o.Changes || keyed && o.Follow},
		},
	}
	if o.Follow {
		s.template.Op = protocol.OpTail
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
	if o.Buckets == nil {
		for _, p := range table.Buckets {
			o.Buckets = append(o.Buckets, p.Bucket)
		}
	}
	for _, bucket := range o.Buckets {
		if bucket.Table != table.ID {
			return nil, invalid("bucket " + bucket.String() + " is not in table " + table.Name)
		}
		ticket, bounds := s.template, [2]Position{o.From, o.Until}
		for i, p := range bounds {
			if p == Latest() {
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
	return s, nil
}

func (s *scanner) run(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	if s.template.Op == protocol.OpScan {
		group.SetLimit(1)
	}
	started := map[string]bool{}
	start := func(ticket protocol.Scan) {
		if !started[ticket.Bucket.String()] {
			started[ticket.Bucket.String()] = true
			group.Go(func() error { return s.scan(ctx, ticket) })
		}
	}
	for _, ticket := range s.tickets {
		start(ticket)
	}
	if s.discover {
		group.Go(func() error { return s.watchBuckets(ctx, start) })
	}
	return group.Wait()
}

func (s *scanner) watchBuckets(ctx context.Context, start func(protocol.Scan)) error {
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(discoverInterval):
		}
		var table *protocol.Table
		err := retry(ctx, DefaultRetryTimeout, func() (err error) {
			table, err = s.client.DescribeTable(ctx, s.table.Name)
			return err
		})
		if err != nil {
			return err
		}
		if table.ID != s.table.ID {
			return plain(status.Errorf(codes.NotFound, "table %s was dropped and created again", table.Name))
		}
		for _, p := range table.Buckets {
			ticket := s.template
			ticket.Bucket, ticket.Snapshot = p.Bucket, false
			start(ticket)
		}
	}
}

// scan reads one bucket. Progress restarts the retry timeout.
func (s *scanner) scan(ctx context.Context, ticket protocol.Scan) error {
	for {
		err := retry(ctx, DefaultRetryTimeout, func() error {
			before := ticket.Offset
			err := s.client.onLeader(ctx, ticket.Bucket, func(conn *flightrpc.Conn) error { return s.receive(ctx, conn, &ticket) })
			if flightrpc.Retriable(err) && ticket.Offset != before {
				return nil
			}
			return err
		})
		if status.Code(err) == codes.InvalidArgument && s.pinSchema(ctx, &ticket) {
			continue
		}
		droppedPartition := s.discover && ticket.Bucket.Partition != nil && status.Code(err) == codes.NotFound
		if errors.Is(err, io.EOF) || droppedPartition {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// receive runs one call until io.EOF or another error, and moves the ticket past what it delivered.
func (s *scanner) receive(ctx context.Context, conn *flightrpc.Conn, ticket *protocol.Scan) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := conn.Scan(ctx, *ticket)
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
		if c.rows, err = flightrpc.Rows(data, schema); err != nil {
			return err
		}
		if inSnapshot = c.batch.Snapshot; !inSnapshot {
			ticket.Offset, ticket.Timestamp, ticket.Snapshot = new(c.batch.LastOffset+1), nil, false
		}
		if c.rows.NumRows() > 0 {
			select {
			case s.chunks <- c:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}
}
