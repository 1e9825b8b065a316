package flightserver

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/flight"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/table/routing"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// putter is one DoPut.
type putter struct {
	*service
	command   protocol.Put
	table     *tablecatalog.Table
	columns   arrowcast.Version // that are stored
	converter *arrowcast.Converter
	router    *routing.Router
	acks      *acks
	sinks     map[routing.Target]*sink
}

func (s *service) DoPut(stream flight.FlightService_DoPutServer) error {
	ctx, cancel := s.untilShutdown(stream.Context())
	defer cancel()
	in, first, err := s.receive(ctx, stream)
	if err != nil {
		return err
	}
	p := &putter{service: s, sinks: map[routing.Target]*sink{}}
	if p.command, err = parsePut(first.FlightDescriptor); err != nil {
		return err
	}
	schema, err := in.schema(ctx, first)
	if err != nil {
		return err
	}
	if p.table, err = p.findTable(ctx, schema); err != nil {
		return err
	}
	if err := p.matchColumns(ctx, schema); err != nil {
		return err
	}
	// Batches that were received are completed under the call's context, also during a shutdown.
	handle := func(batch input) error { return p.route(stream.Context(), batch) }
	if p.command.Op == protocol.OpAppend {
		// The stream stays with one tablet: a reopened one could lack batches that this stream has submitted.
		local, err := s.openBucket(ctx, *p.command.Bucket)
		if err != nil {
			return err
		}
		to := &sink{putter: p, bucket: *p.command.Bucket, local: local}
		handle = func(batch input) error { return p.appendBatch(stream.Context(), to, batch) }
	}
	p.acks = startAcks(stream, cancel)
	err = s.guarded(func() error { return in.each(ctx, s.withSpace(handle)) })
	go in.discard()
	if err = cmp.Or(p.acks.finish(), err); err == nil {
		for _, sink := range p.sinks {
			sink.finish()
		}
	}
	return err
}

func (s *service) withSpace(handle func(input) error) func(input) error {
	if s.CheckSpace == nil {
		return handle
	}
	return func(batch input) error {
		if err := s.CheckSpace(); err != nil {
			return status.Error(codes.ResourceExhausted, err.Error())
		}
		return handle(batch)
	}
}

func parsePut(descriptor *flight.FlightDescriptor) (protocol.Put, error) {
	if descriptor.GetType() != flight.DescriptorCMD {
		return protocol.Put{Op: protocol.OpAppendTable, Path: descriptor.GetPath()}, nil
	}
	c, err := parse[protocol.Put](descriptor.Cmd)
	switch {
	case err != nil:
	case c.Op != protocol.OpAppend && c.Op != protocol.OpAppendTable:
		err = invalid("unknown op %q: DoPut takes %q or %q", c.Op, protocol.OpAppend, protocol.OpAppendTable)
	case c.Op == protocol.OpAppend && (c.Bucket == nil || c.Path != nil):
		err = invalid("%s takes a bucket and no path", c.Op)
	case c.Op == protocol.OpAppendTable && (c.Bucket != nil || c.WriterID != nil):
		err = invalid("%s takes no bucket and no writer_id", c.Op)
	case valueOr(c.WriterID, 0) < 0:
		err = invalid("writer_id cannot be negative")
	}
	return c, err
}

func (p *putter) findTable(ctx context.Context, schema *arrow.Schema) (*tablecatalog.Table, error) {
	c := p.command
	if c.Op == protocol.OpAppend {
		return p.tableOf(ctx, c.Op, *c.Bucket)
	}
	name, err := nameOf(c.Path)
	if err != nil {
		return nil, err
	}
	t, err := p.service.table(ctx, c.Op, name)
	if !errors.Is(err, tablecatalog.ErrNotFound) || p.DisableAutoCreate || c.SchemaID != nil || c.Delete {
		return t, err
	}
	if err := authorize(ctx, protocol.ActionCreateTable, name); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, flightrpc.CallTimeout)
	defer cancel()
	if t, err = p.Catalog.Create(ctx, name, schema, protocol.Options{}); errors.Is(err, tablecatalog.ErrExists) {
		return p.Catalog.Table(name)
	}
	return t, err
}

func (p *putter) matchColumns(ctx context.Context, input *arrow.Schema) error {
	if p.command.Delete && !p.table.Keyed() {
		return invalid("table %q has no primary key to delete by", p.table.Name)
	}
	version, err := p.version(ctx, p.table, p.command.SchemaID)
	if err != nil {
		return err
	}
	if p.columns, err = version.Select(arrowcast.Names(routing.WriteSchema(p.table.Options, version.Schema, input))); err != nil {
		return err
	}
	match := arrowcast.ByName
	if p.command.SchemaID != nil {
		match = arrowcast.Exact
	}
	p.router = routing.New(p.table.Options)
	p.converter, err = match(input, p.columns.Schema)
	return err
}

// codec returns the compression for a batch that arrived with the given one.
func (p *putter) codec(sent arrowbatch.Codec) arrowbatch.Codec {
	if codec, err := arrowbatch.ParseCodec(p.table.Options.Compression); err == nil && p.table.Options.Compression != "" {
		return codec
	}
	return sent
}

// appendBatch handles a batch for one bucket.
func (p *putter) appendBatch(ctx context.Context, to *sink, batch input) error {
	info, err := parse[protocol.PutBatch](batch.metadata)
	switch {
	case err != nil:
		return err
	case (p.command.WriterID == nil) != (info.Sequence == nil) || valueOr(info.Sequence, 0) < 0:
		return invalid("writer_id and a batch_sequence that is not negative go together")
	case batch.rows.NumRows() == 0:
		return invalid("the batch has no rows")
	case info.Changes == nil:
	case int64(len(info.Changes)) != batch.rows.NumRows() || slices.Max(info.Changes) > arrowbatch.Delete || p.command.Delete:
		return invalid("changes has one change type from 0 to 4 for each row, and does not go with delete")
	case !p.table.Keyed() && slices.Max(info.Changes) != arrowbatch.Append:
		return invalid("table %q has no primary key, so it takes only appends", p.table.Name)
	}
	rows, err := p.converter.Convert(batch.rows)
	if err != nil {
		return err
	}
	if err := p.checkRouting(rows, to.bucket); err != nil {
		return err
	}
	durable, err := to.submit(ctx, rows, info, p.codec(batch.codec))
	if err != nil {
		return err
	}
	return p.acks.add(func() ([]byte, error) {
		result, err := durable()
		return flightrpc.JSON(result), err
	})
}

// checkRouting refuses rows that lookups and readers would expect in another bucket.
func (p *putter) checkRouting(rows arrow.RecordBatch, b protocol.Bucket) error {
	groups, err := p.router.Route(rows)
	for _, g := range groups {
		if partition, _ := p.table.FindPartition(g.Partition); partition != bucketID(b).Partition || len(p.table.Options.BucketKey) > 0 && g.Bucket != b.Bucket {
			return invalid("the batch for bucket %s has rows of bucket %d of partition %q", b, g.Bucket, g.Partition)
		}
	}
	return err
}

// route handles a batch for the table.
func (p *putter) route(ctx context.Context, batch input) error {
	if info, err := parse[protocol.PutBatch](batch.metadata); err == nil && (info.Sequence != nil || info.Changes != nil) {
		return invalid("batch_sequence and changes need the op %q", protocol.OpAppend)
	}
	result := &protocol.Routed{Buckets: []protocol.RoutedRows{}}
	err := p.converter.Each(batch.rows, func(rows arrow.RecordBatch) error {
		groups, err := p.router.Route(rows)
		if err == nil && p.command.Delete { // a delete creates no partition
			groups, err = p.inExistingPartitions(ctx, groups)
		}
		for i := 0; i < len(groups) && err == nil; i++ {
			err = p.routeGroup(ctx, groups[i], p.codec(batch.codec), result)
		}
		return err
	})
	if err != nil {
		return err
	}
	return p.acks.add(func() ([]byte, error) { return flightrpc.JSON(result), nil })
}

func (p *putter) inExistingPartitions(ctx context.Context, groups []routing.Group) ([]routing.Group, error) {
	table, err := p.tableFor(ctx, p.table.ID, groups)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(groups, lacksPartition(table)), nil
}

func (p *putter) routeGroup(ctx context.Context, group routing.Group, codec arrowbatch.Codec, result *protocol.Routed) error {
	to, err := p.sink(ctx, group.Target)
	if err != nil {
		return err
	}
	messages, err := p.router.Split(group.Rows, p.table.Newest().Schema)
	if err != nil {
		return err
	}
	for _, m := range messages {
		if m.Size() > arrowbatch.MaxBytes {
			return invalid("a row takes %d bytes, the limit is %d", m.Size(), arrowbatch.MaxBytes)
		}
	}
	for _, m := range messages {
		durable, err := to.submitMessage(ctx, m, codec)
		if err != nil {
			return err
		}
		rows := m.Rows
		err = p.acks.add(func() ([]byte, error) {
			a, err := durable()
			result.Buckets = append(result.Buckets, protocol.RoutedRows{Bucket: to.bucket, Rows: rows, FirstOffset: a.FirstOffset, LastOffset: a.LastOffset})
			return nil, err
		})
		if err != nil {
			return err
		}
	}
	return nil
}
