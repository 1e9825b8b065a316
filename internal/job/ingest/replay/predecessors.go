package replay

import (
	"context"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// The changelog of a rebuilt table begins with copies of the old table's rows, which say neither who wrote a row nor which were
// deleted. The old changelog does, but its keys may have other columns or types. So any change of another writer there counts as
// one that could be of any key, and so does one that may come from a record with an unknown key.

// isCopy reports whether a source belongs to the copies that a rebuild has stored in a table.
func isCopy(t *tablecatalog.Table, source uint64) bool {
	return source != 0 && slices.ContainsFunc(t.Lifecycle.Predecessors, func(p protocol.Predecessor) bool { return p.Source == source })
}

// copiedTables returns the predecessors whose changes may be newer than a candidate, the oldest first.
func (c *changelog) copiedTables() []protocol.Predecessor {
	all := c.table.Lifecycle.Predecessors
	for i, p := range slices.Backward(all) {
		if p.Source == 0 || p.SwappedMs < c.sinceMs() { // its successor was filled from the topic, or it ended before any candidate
			return all[i+1:]
		}
	}
	return all
}

// readPredecessors notes until when others may have written to the tables that this one was copied from.
func (c *changelog) readPredecessors(ctx context.Context) error {
	for _, p := range slices.Backward(c.copiedTables()) {
		err := c.readPredecessor(ctx, p)
		if tableservice.KindOf(err) == tableservice.NotFound {
			c.sawGap(p.SwappedMs)
			return nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *changelog) readPredecessor(ctx context.Context, p protocol.Predecessor) error {
	table, err := c.job.Errors.Catalog.ByID(meta.TableID(p.ID))
	if err != nil {
		return err
	}
	return c.eachBucket(ctx, table, func(ctx context.Context, _ routing.Target, bucket protocol.Bucket) error {
		err := c.scan(ctx, table, bucket, flightrpc.Selection{Timestamp: new(c.sinceMs())}, func(rows arrow.RecordBatch, b tableservice.Batch) (bool, error) {
			hasUnkeyed := !isCopy(c.table, b.Info.Source) && len(c.history.unkeyedIn(b.Info.SourceRanges, b.Info.CommitTimestamp)) > 0
			isHarmlessExpiry := b.Info.Source == tablecatalog.ExpirySource(table.ID) && c.history.order == lastWins
			isWrite := c.isForeign(b.Info.Source) && !isHarmlessExpiry
			if rows.NumRows() > 0 && (isWrite || hasUnkeyed) {
				c.sawGap(b.Info.CommitTimestamp)
			}
			return true, nil
		})
		if err != nil {
			return err
		}
		trimmedMs, err := c.trimmedUntil(ctx, table, bucket, 0)
		c.sawGap(min(trimmedMs, p.SwappedMs))
		return err
	})
}
