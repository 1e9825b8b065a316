package tableservice

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/engine/kvtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const smallLookupBytes = 1 << 20

// Lookups opens a [Lookup], and owns the memory of large results.
type Lookups struct {
	access  *Access
	nodes   *Nodes
	buckets *Buckets
	feeds   *Feeds
	catalog *tablecatalog.Catalog
	tablets *tablethost.Host
	// A lookup in a table holds memory while other nodes look in their buckets. With one workspace, two nodes could deadlock.
	tableLookups, bucketLookups *kvtablet.Workspace
}

// Lookup finds the current rows of keys in a primary-key table. It is not safe for concurrent use.
type Lookup struct {
	lookups   *Lookups
	command   flightrpc.Lookup
	table     *tablecatalog.Table
	converter *arrowcast.Converter
	router    *routing.Router
	// A key prefix may not determine the partition or the bucket.
	allPartitions, allBuckets bool
}

// OpenLookup authorizes lookups in a table, or in a bucket that this node leads. Call [Lookup.MatchKeys] next.
func (s *Lookups) OpenLookup(ctx context.Context, command flightrpc.Lookup) (*Lookup, error) {
	l := &Lookup{lookups: s, command: command}
	if err := l.findTable(ctx); err != nil {
		return nil, err
	}
	return l, nil
}

// Schema returns the columns of the rows. Find fails with [ErrSchemaChanged] once they are out of date.
func (l *Lookup) Schema() *arrow.Schema { return l.table.Newest().Schema }

// CheckRead is [Feeds.CheckRead] for the rows that [Lookup.Find] returns. A lookup in a bucket is a part of another node's, which decides.
func (l *Lookup) CheckRead(ctx context.Context, columns []string) error {
	all := l.lookups.feeds.warnings(ctx, l.table)
	if err := refuseOutdated(ctx, all); err != nil && l.command.Bucket == nil {
		return err
	}
	warning.AddAll(ctx, all.For(columns, nil))
	return nil
}

// Found is the result of a lookup.
type Found struct {
	Rows arrow.RecordBatch
	// Release frees the memory that is reserved for a large result, and must be called. It is nil for a small one.
	Release func()
}

// Find returns the rows of a batch of keys. If maxBytes is positive, a larger result is refused.
func (l *Lookup) Find(ctx context.Context, keys arrow.RecordBatch, maxBytes int) (Found, error) {
	if err := l.lookups.access.lease.Check(ctx); err != nil {
		return Found{}, err
	}
	workspace := l.lookups.tableLookups
	if l.command.Bucket != nil {
		workspace = l.lookups.bucketLookups
	} else if err := l.lookups.access.awaitLoadsToRead(ctx, l.table.Name); err != nil {
		return Found{}, err
	}
	var found Found
	var reserved bool
	release, err := workspace.Run(ctx, 0, func(limit int) (err error) {
		reserved = limit > smallLookupBytes
		if maxBytes > 0 {
			limit = min(limit, maxBytes)
		}
		found.Rows, err = l.find(ctx, keys, limit)
		if errors.Is(err, kvtablet.ErrResultTooLarge) && limit == maxBytes {
			return fmt.Errorf("%w: its keys match more than max_bytes", arrowbatch.ErrTooLarge)
		}
		return err
	})
	if err == nil && reserved {
		found.Release = release
	}
	return found, err
}

func (l *Lookup) findTable(ctx context.Context) error {
	name, err := NameOf(l.command.Path)
	switch {
	case l.command.Bucket != nil && l.command.Path != nil:
		err = invalid("a lookup takes a path or a bucket, not both")
	case l.command.Bucket != nil:
		l.table, err = l.lookups.access.tableOf(ctx, flightrpc.OpLookup, *l.command.Bucket)
	case err == nil:
		l.table, err = l.lookups.access.table(ctx, flightrpc.OpLookup, name)
	}
	if err == nil && !l.table.Keyed() {
		err = invalid("table %q has no primary key", l.table.Name)
	}
	return err
}

// MatchKeys sets the columns of the keys: the primary key, or its first columns.
func (l *Lookup) MatchKeys(input *arrow.Schema) error {
	options := l.table.Options
	lacks := func(names []string) bool {
		return slices.ContainsFunc(names, func(name string) bool { return !input.HasField(name) })
	}
	n := input.NumFields()
	if n == 0 || n > len(options.PrimaryKey) || lacks(options.PrimaryKey[:n]) {
		return invalid("a lookup takes the primary key %q or its first columns, not %q", options.PrimaryKey, arrowcast.Names(input))
	}
	l.allPartitions = lacks(l.table.PartitionColumns())
	if l.allPartitions {
		options.PartitionBy = nil
	}
	l.allBuckets = lacks(options.BucketKey)
	if l.allBuckets {
		options.BucketKey = nil
	}
	l.router = routing.New(options)
	prefix, err := l.table.Newest().Select(options.PrimaryKey[:n])
	if err != nil {
		return err
	}
	converter, err := arrowcast.ByName(input, prefix.Schema)
	if err == nil {
		l.converter = converter.ForLookup()
	}
	return err
}

func (l *Lookup) find(ctx context.Context, keys arrow.RecordBatch, limit int) (arrow.RecordBatch, error) {
	if err := l.lookups.access.checkRemaining(l.table, l.table.Newest()); err != nil {
		return nil, err
	}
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
			err := l.lookups.nodes.atLeader(ctx, bucket, func(peer Peer) (err error) {
				rows, err = l.findIn(ctx, peer, bucket, group.Rows, limit)
				return err
			})
			if l.lookups.access.partitionGone(ctx, bucket, err) {
				continue
			}
			if err != nil {
				return nil, err
			}
			size += kvtablet.BatchBytes(rows)
			if size > limit {
				return nil, kvtablet.ErrResultTooLarge
			}
			if rows.NumRows() > 0 {
				parts = append(parts, rows)
			}
		}
	}
	return arrowbatch.Concatenate(table.Newest().Schema, parts), nil
}

// currentTable is tableFor, and fails if the schema or the name has changed since the call began.
func (l *Lookup) currentTable(ctx context.Context, groups []routing.Group) (*tablecatalog.Table, error) {
	table, err := l.lookups.access.tableFor(ctx, l.table.ID, groups)
	if err == nil && (table.Newest().ID != l.table.Newest().ID || table.Name != l.table.Name) {
		err = ErrSchemaChanged
	}
	return table, err
}

func (l *Lookup) buckets(table *tablecatalog.Table, target routing.Target) (buckets []protocol.Bucket) {
	add := func(partition meta.PartitionID) {
		from, to := target.Bucket, target.Bucket+1
		if l.allBuckets {
			from, to = 0, table.Buckets
		}
		for n := from; n < to; n++ {
			buckets = append(buckets, WireBucket(meta.BucketID{Table: table.ID, Partition: partition, Bucket: n}))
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

func (l *Lookup) findIn(ctx context.Context, peer Peer, bucket protocol.Bucket, keys arrow.RecordBatch, limit int) (arrow.RecordBatch, error) {
	if peer != nil {
		rows, err := peer.Lookup(ctx, bucket, keys, limit)
		if err == nil && rows.Schema().Fingerprint() != l.table.Newest().Schema.Fingerprint() {
			err = ErrSchemaChanged
		}
		return rows, err
	}
	// The rows of a replaced table are out of date, and this node may know that before the caller does.
	if t, err := l.lookups.catalog.ByID(l.table.ID); err == nil && t.Name != l.table.Name {
		return nil, ErrSchemaChanged
	}
	source := bucketSource{buckets: l.lookups.buckets, id: bucketID(bucket)}
	if rows, known := source.idleRows(); known && rows == 0 {
		return arrowbatch.Empty(l.Schema()), nil
	}
	open, err := l.lookups.tablets.Reader(ctx, bucketID(bucket))
	if err != nil {
		return nil, l.lookups.nodes.redirect(bucket, err)
	}
	defer open.Release()
	rows, err := open.KV.Lookup(keys, limit)
	if err == nil && rows.Version.ID != l.table.Newest().ID {
		err = ErrSchemaChanged
	}
	return rows.RecordBatch, l.lookups.nodes.redirect(bucket, err)
}

// PrimaryKey returns the names of the key's columns, which must not be changed.
func (l *Lookup) PrimaryKey() []string { return l.table.Options.PrimaryKey }
