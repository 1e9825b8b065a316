package tableclient

import (
	"context"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// createPartition returns the bucket of a target, and creates its partition unless it exists.
func (w *Writer) createPartition(target routing.Target) (bucket protocol.Bucket, err error) {
	err = retry(w.ctx, w.options.RetryTimeout, func() error {
		body := flightrpc.NamedPartition{Name: w.table.Name, Key: target.Partition}
		_, err := w.client.action(w.ctx, flightrpc.ActionCreatePartition, body, &bucket)
		return err
	})
	if err == nil && bucket.Table != w.table.ID {
		err = errOtherTable(w.table, &protocol.Table{})
	}
	bucket.Bucket = target.Bucket
	return bucket, err
}

// addOldPartitions adds the buckets of groups whose partitions the table's description has left out. It goes by the table's id, and so
// comes before any call that names the table, which may have another name by now.
func (w *Writer) addOldPartitions(groups []routing.Group) error {
	if !w.isPartial || w.replaced {
		return nil
	}
	existing, err := w.findPartitions(w.unknownKeys(groups))
	if err != nil && !w.wasReplaced(err) {
		return err
	}
	w.addBuckets(existing)
	return nil
}

// unknownKeys returns the partitions of the groups whose bucket the writer does not know, each once.
func (w *Writer) unknownKeys(groups []routing.Group) (keys []string) {
	for _, g := range groups {
		if w.buckets[g.Target] == nil {
			keys = append(keys, g.Partition)
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// findPartitions is [Client.findPartitions] for any number of keys, with retries.
func (w *Writer) findPartitions(keys []string) (existing []protocol.Placement, _ error) {
	for page := range slices.Chunk(keys, flightrpc.MaxPartitionKeys) {
		var found []protocol.Placement
		err := retry(w.ctx, w.options.RetryTimeout, func() (err error) {
			found, err = w.client.findPartitions(w.ctx, w.table, page)
			return err
		})
		if err != nil {
			return found, err
		}
		existing = append(existing, found...)
	}
	return existing, nil
}

// currentBuckets returns at least the buckets that some partitions have now. It fails if another table has the name of the writer's.
func (w *Writer) currentBuckets(keys []string) ([]protocol.Placement, error) {
	table, err := w.describe()
	switch {
	case err != nil:
		return nil, err
	case table.ID != w.table.ID:
		return nil, errOtherTable(w.table, table.Table)
	case table.OmittedBuckets == 0:
		return table.Buckets, nil
	}
	return w.findPartitions(keys)
}

// createPartitions adds the unknown buckets of groups with one call. If that fails, they are
// left to [Writer.createPartition].
func (w *Writer) createPartitions(groups []routing.Group) {
	var targets []routing.Target
	body := flightrpc.NamedPartitions{Name: w.table.Name}
	for _, g := range groups {
		if w.buckets[g.Target] == nil {
			targets, body.Keys = append(targets, g.Target), append(body.Keys, g.Partition)
		}
	}
	if len(targets) < 2 || w.replaced {
		return
	}
	var created flightrpc.Buckets
	_, err := w.client.action(w.ctx, flightrpc.ActionCreatePartitions, body, &created)
	if err != nil || len(created.Buckets) != len(targets) || created.Buckets[0].Table != w.table.ID {
		return
	}
	for i, target := range targets {
		bucket := created.Buckets[i]
		bucket.Bucket = target.Bucket
		w.buckets[target] = &bucketWriter{target: target, bucket: bucket}
	}
}

// replaceBucket moves the batches of a bucket that was not found to the partition that has its key now. Rows create that
// partition; deletes are done if there is none. It returns cause if the partition was not dropped.
func (w *Writer) replaceBucket(b *bucketWriter, cause error) (exists bool, err error) {
	var successor protocol.Bucket
	if w.options.Delete && !w.table.Options.VersionedDeletes {
		successor, exists, err = w.findPartition(b.target)
	} else {
		successor, err = w.createPartition(b.target)
		exists = true
	}
	switch {
	case err != nil && w.isReplaced():
		return false, cause
	case err != nil:
		return false, err
	case !exists:
		for _, sent := range b.inFlight {
			w.bytes -= sent.frame.Size()
			w.rows.Add(sent.rows)
		}
		b.inFlight = nil
		return false, nil
	case successor.String() == b.bucket.String():
		return false, cause
	}
	b.bucket = successor
	return true, nil
}

func (w *Writer) findPartition(target routing.Target) (_ protocol.Bucket, exists bool, err error) {
	existing, err := w.currentBuckets([]string{target.Partition})
	if err != nil {
		return protocol.Bucket{}, false, err
	}
	for _, p := range existing {
		if p.PartitionKey == target.Partition && p.Bucket.Bucket == target.Bucket {
			return p.Bucket, true, nil
		}
	}
	return protocol.Bucket{}, false, nil
}

// describeAgain returns the current state of a table, and fails if it was dropped or replaced.
func (c *Client) describeAgain(ctx context.Context, known *protocol.Table) (table *protocol.Table, err error) {
	err = retry(ctx, DefaultRetryTimeout, func() (err error) {
		table, err = c.DescribeTable(ctx, known.Name)
		return err
	})
	if err == nil && table.ID != known.ID {
		err = errOtherTable(known, table)
	}
	return table, err
}

// afterNotFound decides how the scan of a partition's bucket ends when that is not found. A read of a whole table goes on
// without a partition that was dropped, unless its result would be misleading.
func (s *scanner) afterNotFound(ctx context.Context, bucket protocol.Bucket, begun bool, cause error) error {
	switch {
	case !s.wholeTable:
		return cause
	case begun && s.template.Changes && s.discover:
		return plain(status.Errorf(codes.NotFound,
			"a partition of %s was dropped before the deletes of its rows were read (bucket %s); read the table again", s.table.Name, bucket))
	case s.discover: // which notices a drop of the table
		return nil
	case begun:
		return cause
	}
	table, err := s.client.describeAgain(ctx, s.table)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(table.Buckets, func(p protocol.Placement) bool { return p.Bucket.String() == bucket.String() }) {
		return cause
	}
	return nil
}
