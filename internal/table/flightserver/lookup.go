package flightserver

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/flight"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/table/kvtablet"
	"github.com/tidemark-io/tidemark/internal/table/routing"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	smallLookupBytes = 1 << 20
	// unreadTimeout is how long a client that does not read its rows can keep other lookups waiting.
	unreadTimeout = 10 * time.Second
)

// DoExchange is a tail or a lookup. A path descriptor is a lookup.
func (s *service) DoExchange(stream flight.FlightService_DoExchangeServer) error {
	ctx, cancel := s.untilShutdown(stream.Context())
	defer cancel()
	in, first, err := s.receive(ctx, stream)
	if err != nil {
		return err
	}
	l := &lookup{service: s, command: protocol.Lookup{Op: protocol.OpLookup, Path: first.FlightDescriptor.GetPath()}}
	if first.FlightDescriptor.GetType() != flight.DescriptorPATH {
		text := first.FlightDescriptor.GetCmd()
		if len(text) == 0 {
			text = first.AppMetadata
		}
		var tagged struct{ Op string }
		if json.Unmarshal(text, &tagged) != nil || tagged.Op != protocol.OpLookup {
			return s.scan(stream, text)
		}
		if l.command, err = parse[protocol.Lookup](text); err != nil {
			return err
		}
	}
	if err := l.findTable(ctx); err != nil {
		return err
	}
	if err := stream.SendMsg(flightrpc.SchemaFrame(arrowcast.WithExtensions(l.table.Newest().Schema))); err != nil {
		return err
	}
	keys, err := in.schema(ctx, first)
	if err != nil {
		return err
	}
	if err := l.matchKeys(keys); err != nil {
		return err
	}
	return in.each(ctx, func(batch input) error {
		frame, err := l.answer(ctx, batch)
		if err != nil {
			return err
		}
		return stream.SendMsg(frame)
	})
}

// answer returns the rows of a batch of keys. Their memory stays reserved until they are sent, which SendMsg does not await.
func (l *lookup) answer(ctx context.Context, keys input) (frame *flightrpc.Frame, err error) {
	workspace, asked := l.tableLookups, flightrpc.LookupLimit{}
	if l.command.Bucket != nil {
		workspace = l.bucketLookups
		_ = json.Unmarshal(keys.metadata, &asked) // clients may send any metadata
	}
	var reserved bool
	release, err := workspace.Run(ctx, 0, func(limit int) error {
		if reserved = limit > smallLookupBytes; asked.MaxBytes > 0 {
			limit = min(limit, asked.MaxBytes)
		}
		rows, err := l.find(ctx, keys.rows, limit)
		if errors.Is(err, kvtablet.ErrResultTooLarge) && limit == asked.MaxBytes {
			return invalid("%v: its keys match more than max_bytes", arrowbatch.ErrTooLarge)
		} else if err != nil {
			return err
		}
		m, err := arrowbatch.NewMessage(rows, arrowbatch.None)
		if err == nil {
			frame = flightrpc.BatchFrame(m, nil)
		}
		return err
	})
	if err == nil && reserved {
		unsent, sent := context.WithTimeout(ctx, unreadTimeout)
		context.AfterFunc(unsent, release)
		frame.Sent = sent
	}
	return frame, err
}

// lookup answers each batch of keys with one batch of rows.
type lookup struct {
	*service
	command   protocol.Lookup
	table     *tablecatalog.Table
	converter *arrowcast.Converter
	router    *routing.Router
	// A key prefix may not determine the partition or the bucket.
	allPartitions, allBuckets bool
}

func (l *lookup) findTable(ctx context.Context) error {
	name, err := nameOf(l.command.Path)
	switch {
	case l.command.Bucket != nil && l.command.Path != nil:
		err = invalid("a lookup takes a path or a bucket, not both")
	case l.command.Bucket != nil:
		l.table, err = l.tableOf(ctx, protocol.OpLookup, *l.command.Bucket)
	case err == nil:
		l.table, err = l.service.table(ctx, protocol.OpLookup, name)
	}
	if err == nil && !l.table.Keyed() {
		err = invalid("table %q has no primary key", l.table.Name)
	}
	return err
}

func (l *lookup) matchKeys(input *arrow.Schema) error {
	options := l.table.Options
	lacks := func(names []string) bool {
		return slices.ContainsFunc(names, func(name string) bool { return !input.HasField(name) })
	}
	n := input.NumFields()
	if n == 0 || n > len(options.PrimaryKey) || lacks(options.PrimaryKey[:n]) {
		return invalid("a lookup takes the primary key %q or its first columns, not %q", options.PrimaryKey, arrowcast.Names(input))
	}
	if l.allPartitions = lacks(options.PartitionBy); l.allPartitions {
		options.PartitionBy = nil
	}
	if l.allBuckets = lacks(options.BucketKey); l.allBuckets {
		options.BucketKey = nil
	}
	l.router = routing.New(options)
	prefix, err := l.table.Newest().Select(options.PrimaryKey[:n])
	if err == nil {
		l.converter, err = arrowcast.ByName(input, prefix.Schema)
	}
	return err
}

func (l *lookup) find(ctx context.Context, keys arrow.RecordBatch, limit int) (arrow.RecordBatch, error) {
	keys, err := l.converter.Convert(keys)
	if err != nil {
		return nil, err
	}
	if l.command.Bucket != nil {
		return l.findIn(ctx, nil, *l.command.Bucket, keys, limit)
	}
	groups, err := l.router.Route(keys)
	if err != nil {
		return nil, err
	}
	table, err := l.currentTable(ctx, groups)
	if err != nil {
		return nil, err
	}
	var parts []arrow.RecordBatch
	size := 0
	for _, group := range groups {
		for _, bucket := range l.buckets(table, group.Target) {
			var rows arrow.RecordBatch
			err := l.atLeader(ctx, bucket, func(peer *flightrpc.Conn) (err error) {
				rows, err = l.findIn(ctx, peer, bucket, group.Rows, limit)
				return err
			})
			if err != nil {
				return nil, err
			}
			if size += kvtablet.BatchBytes(rows); size > limit {
				return nil, kvtablet.ErrResultTooLarge
			}
			if rows.NumRows() > 0 {
				parts = append(parts, rows)
			}
		}
	}
	return concatenate(table.Newest().Schema, parts), nil
}

// tableFor returns a table with every partition that an acknowledged write of the groups' keys can have created.
func (s *service) tableFor(ctx context.Context, id meta.TableID, groups []routing.Group) (*tablecatalog.Table, error) {
	table, err := s.Catalog.ByID(id)
	if err == nil && slices.ContainsFunc(groups, lacksPartition(table)) {
		s.catchUp(ctx)
		return s.Catalog.ByID(id)
	}
	return table, err
}

func lacksPartition(table *tablecatalog.Table) func(routing.Group) bool {
	return func(g routing.Group) bool {
		_, known := table.FindPartition(g.Partition)
		return !known
	}
}

// currentTable is tableFor, and fails if the schema has changed since the call began.
func (l *lookup) currentTable(ctx context.Context, groups []routing.Group) (*tablecatalog.Table, error) {
	table, err := l.tableFor(ctx, l.table.ID, groups)
	if err == nil && table.Newest().ID != l.table.Newest().ID {
		err = flightrpc.ErrSchemaChanged
	}
	return table, err
}

func (l *lookup) buckets(table *tablecatalog.Table, target routing.Target) (buckets []protocol.Bucket) {
	add := func(partition meta.PartitionID) {
		from, to := target.Bucket, target.Bucket+1
		if l.allBuckets {
			from, to = 0, table.Buckets
		}
		for n := from; n < to; n++ {
			buckets = append(buckets, wireBucket(meta.BucketID{Table: table.ID, Partition: partition, Bucket: n}))
		}
	}
	if l.allPartitions {
		for p := range table.Partitions() {
			add(p.ID)
		}
	} else if partition, ok := table.FindPartition(target.Partition); ok {
		add(partition)
	}
	return buckets
}

func (l *lookup) findIn(ctx context.Context, peer *flightrpc.Conn, bucket protocol.Bucket, keys arrow.RecordBatch, limit int) (arrow.RecordBatch, error) {
	if peer != nil {
		rows, err := peer.Lookup(ctx, protocol.Lookup{Op: protocol.OpLookup, Bucket: &bucket}, keys, limit)
		if flightrpc.TooLarge(err) {
			return nil, kvtablet.ErrResultTooLarge
		}
		if err == nil && rows.Schema().Fingerprint() != l.table.Newest().Schema.Fingerprint() {
			err = flightrpc.ErrSchemaChanged
		}
		return rows, err
	}
	open, err := l.openBucket(ctx, bucket)
	if err != nil {
		return nil, err
	}
	rows, err := open.KV.Lookup(keys, limit)
	if err == nil && rows.Version.ID != l.table.Newest().ID {
		err = flightrpc.ErrSchemaChanged
	}
	return rows.RecordBatch, l.redirect(bucket, err)
}

func concatenate(schema *arrow.Schema, parts []arrow.RecordBatch) arrow.RecordBatch {
	switch len(parts) {
	case 0:
		return arrowbatch.Empty(schema)
	case 1:
		return parts[0]
	}
	columns, pieces := make([]arrow.Array, schema.NumFields()), make([]arrow.Array, len(parts))
	for c := range columns {
		for i, part := range parts {
			pieces[i] = part.Column(c)
		}
		columns[c] = rowcodec.Concatenate(pieces...)
	}
	return array.NewRecordBatch(schema, columns, int64(columns[0].Len()))
}
