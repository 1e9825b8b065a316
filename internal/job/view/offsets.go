package view

import (
	"context"
	"slices"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Offsets implements [tableservice.CaptureOffsetsFunc]. To those of the captures, it adds where views ended after their last rounds.
func (rd *Reads) Offsets(ctx context.Context, tables []*tablecatalog.Table, isForwarded bool) (tableservice.CaptureOffsets, error) {
	result, err := rd.o.Captures.Offsets(ctx, tables, isForwarded)
	views := slices.DeleteFunc(slices.Clone(tables), func(t *tablecatalog.Table) bool { return !rd.o.Catalog.IsView(t.ID) })
	if err != nil || len(views) == 0 {
		return result, err
	}
	rd.o.TryCatchUp(ctx) // the caller may have awaited a round through another node
	state := rd.o.Meta.View()
	for _, t := range views {
		c, err := loadCheckpoint(state, t.ID)
		if err != nil {
			return result, err
		}
		if _, isView := state.Get(tablecatalog.ViewKey(t.ID)); !isView { // it has just been replaced, and its checkpoint is gone
			continue
		}
		ends := c.published().View
		ends.Table = t.ID
		for number := range t.Buckets {
			b := bucket{partition: meta.NoPartition, number: number}
			result.Tables[t.Name] = append(result.Tables[t.Name], protocol.BucketOffset{Bucket: tableservice.WireBucket(ends.id(b)), Offset: ends.Buckets[b].End})
		}
	}
	return result, nil
}
