package tableservice

import (
	"context"
	"slices"
	"sort"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// A batch that spreads over many buckets of a log table would make a tiny stored batch in each. So while the client's next one
// is already there, a writer holds it back, and routes several together. A primary-key table could not tell the offsets of each.
const (
	gatherMinBuckets    = 8
	gatherRowsPerBucket = 2048
	// gatherBytes is what all writers of a node may hold back.
	gatherBytes = 32 << 20
	// gatherResults bounds the entries of the results that become due at once, which a client may be slow to read.
	gatherResults = 128 << 10
	gatherTime    = 250 * time.Millisecond
	// bucketsAtOnce is how many partitions are created, and buckets opened, with shared commits of the metadata.
	bucketsAtOnce = 256
)

// routedPart is converted rows of one batch.
type routedPart struct {
	rows        arrow.RecordBatch
	compression compression
	result      *flightrpc.Routed // of the batch
	last        bool              // of the batch
}

// gathered holds the parts that are not routed yet.
type gathered struct {
	parts       []routedPart
	rows, bytes int64
	since       time.Time
	ctx         context.Context // of the Write that held them
	// buckets is how many the rows before them went to.
	buckets int64
}

// accept routes a part, or holds it back if more reports that another batch has arrived.
func (w *Writer) accept(ctx context.Context, part routedPart, more func() bool) error {
	g := &w.gathered
	wanted := g.buckets * gatherRowsPerBucket
	if !w.hold(ctx, part, more != nil && g.buckets >= gatherMinBuckets && part.rows.NumRows() < wanted) {
		if err := w.routeGathered(); err != nil {
			return err
		}
		return w.routeParts(ctx, []routedPart{part})
	}
	if g.rows < wanted && int64(len(g.parts))*g.buckets < gatherResults && time.Since(g.since) < gatherTime && more() {
		return nil
	}
	return w.routeGathered()
}

// hold adds a copy of a part to the gathered ones, if that is wanted and it fits. None of its rows is then too large to store.
func (w *Writer) hold(ctx context.Context, part routedPart, wanted bool) bool {
	if !wanted || w.table.Keyed() {
		return false
	}
	rows, size, err := arrowbatch.Clone(part.rows)
	if err != nil || size > routing.BatchBytes {
		return false
	}
	if w.writes.gatheredBytes.Add(size) > gatherBytes {
		w.writes.gatheredBytes.Add(-size)
		return false
	}
	g := &w.gathered
	if len(g.parts) == 0 {
		g.since = time.Now()
		g.ctx = ctx
	}
	part.rows = rows
	part.compression.received = arrowbatch.Received{} // those bytes do not outlive the call
	g.parts = append(g.parts, part)
	g.rows += rows.NumRows()
	g.bytes += size
	return true
}

// endBatch reports the result of a batch once all its parts are durable.
func (w *Writer) endBatch(result *flightrpc.Routed) error {
	if parts := w.gathered.parts; len(parts) > 0 && parts[len(parts)-1].result == result {
		parts[len(parts)-1].last = true
		return nil
	}
	if err := w.routeGathered(); err != nil { // before a batch without rows
		return err
	}
	return w.report(result)
}

func (w *Writer) report(result *flightrpc.Routed) error {
	return w.acks.add(func() error {
		if w.options.Routed != nil {
			w.options.Routed(*result)
		}
		return nil
	})
}

func (w *Writer) routeGathered() error {
	g := w.gathered
	if len(g.parts) == 0 {
		return nil
	}
	w.gathered = gathered{buckets: g.buckets}
	defer w.writes.gatheredBytes.Add(-g.bytes)
	if err := w.acks.failure(); err != nil {
		return err
	}
	return w.routeParts(g.ctx, g.parts)
}

// routeParts submits the rows of parts together. If one of them would be refused, it submits them one by one up to that.
func (w *Writer) routeParts(ctx context.Context, parts []routedPart) error {
	groups, err := w.group(ctx, parts)
	if len(parts) > 1 && (err != nil || !w.partitionsFit(groups)) {
		for i := range parts {
			if err := w.routeParts(ctx, parts[i:i+1]); err != nil {
				return err
			}
		}
		return nil
	}
	if err != nil {
		return err
	}
	defer w.releaseKept()
	w.gathered.buckets = int64(len(groups))
	origins := newOrigins(parts)
	for some := range slices.Chunk(groups, bucketsAtOnce) {
		w.prepareBuckets(ctx, some)
		for _, group := range some {
			if err := w.routeGroup(ctx, group, parts[len(parts)-1].compression, origins); err != nil {
				return err
			}
		}
	}
	for _, part := range parts {
		if !part.last {
			continue
		}
		if err := w.report(part.result); err != nil {
			return err
		}
	}
	return nil
}

// group checks the rows of parts, and assigns them to buckets.
func (w *Writer) group(ctx context.Context, parts []routedPart) ([]routing.Group, error) {
	all := make([]arrow.RecordBatch, len(parts))
	for i, part := range parts {
		all[i] = part.rows
	}
	rows := arrowbatch.Concatenate(w.binding.converter.Schema(), all)
	if err := w.checkReadable(rows, nil); err != nil {
		return nil, err
	}
	if err := w.checkLakeRows(rows); err != nil {
		return nil, err
	}
	groups, err := w.router.Route(rows)
	if err == nil && w.command.Delete && !w.table.Options.VersionedDeletes { // it leaves nothing, so it creates no partition
		return w.inExistingPartitions(ctx, groups)
	}
	return groups, err
}

// partitionsFit reports whether the table can get the partitions that it lacks.
func (w *Writer) partitionsFit(groups []routing.Group) bool {
	table, err := w.writes.catalog.ByID(w.table.ID)
	if err != nil {
		return false
	}
	missing := map[string]bool{}
	for _, g := range groups {
		if len(g.Partition) > meta.MaxKeyBytes {
			return false
		}
		if lacksPartition(table)(g) {
			missing[g.Partition] = true
		}
	}
	return len(missing) <= w.writes.catalog.PartitionsLeft(table)
}

// maxPreparedKeyed is well below the number of primary-key buckets that may be open at once.
const maxPreparedKeyed = 32

// prepareBuckets creates the partitions of groups that have no sink yet, and opens their logs on this node. One after the other,
// each would wait for its own commits of the metadata. Errors are left to the sinks, which meet them again.
func (w *Writer) prepareBuckets(ctx context.Context, groups []routing.Group) {
	var keys []string
	var targets []routing.Target
	for _, g := range groups {
		if w.sinks[g.Target] == nil {
			keys = append(keys, g.Partition)
			targets = append(targets, g.Target)
		}
	}
	if len(targets) < 2 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	partitions, _ := w.writes.catalog.EnsurePartitions(ctx, w.table.ID, keys)
	if w.table.Keyed() && len(targets) > maxPreparedKeyed {
		return
	}
	var opens errgroup.Group
	for i, partition := range partitions {
		opens.Go(func() error {
			_, err := w.writes.tablets.Tablet(ctx, meta.BucketID{Table: w.table.ID, Partition: partition, Bucket: targets[i].Bucket})
			return err
		})
	}
	_ = opens.Wait()
}

// origins finds the batch that a routed row came with.
type origins struct {
	ends    []int32 // of each part, among the rows of all
	results []*flightrpc.Routed
}

func newOrigins(parts []routedPart) (o origins) {
	var end int32
	for _, part := range parts {
		end += int32(part.rows.NumRows())
		o.ends = append(o.ends, end)
		o.results = append(o.results, part.result)
	}
	return o
}

// add puts stored rows into the results of their batches. positions begins with theirs among the rows of all parts.
func (o origins) add(stored protocol.RoutedRows, positions []int32) {
	if len(o.results) == 1 {
		o.results[0].Buckets = append(o.results[0].Buckets, stored)
		return
	}
	positions = positions[:stored.Rows]
	for first, part := stored.FirstOffset, 0; len(positions) > 0; part++ {
		rows := sort.Search(len(positions), func(i int) bool { return positions[i] >= o.ends[part] })
		if rows == 0 {
			continue
		}
		share := protocol.RoutedRows{Bucket: stored.Bucket, Rows: int64(rows), FirstOffset: first, LastOffset: first + int64(rows) - 1}
		o.results[part].Buckets = append(o.results[part].Buckets, share)
		first = share.LastOffset + 1
		positions = positions[rows:]
	}
}
