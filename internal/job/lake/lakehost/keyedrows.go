package lakehost

import (
	"cmp"
	"context"
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/engine/kvtablet"
	"github.com/tidemark-io/tidemark/internal/engine/lake/laketable"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
)

// KeyedRows returns the rows that the lake has of a primary-key bucket, or nil if the table has no lake.
func (h *Host) KeyedRows(ctx context.Context, id meta.BucketID) (*kvtablet.Copy, error) {
	if err := jobrecord.CatchUp(ctx, h.o.Meta); err != nil {
		return nil, err
	}
	lake, err := h.current(ctx, id.Table)
	if err != nil || lake == nil {
		return nil, damagedToo(err)
	}
	t, err := h.o.Catalog.ByID(id.Table)
	if err != nil {
		return nil, err
	}
	each := func(ctx context.Context, use func(arrow.RecordBatch) error) error {
		router := routing.New(t.Options)
		var failed error // of use, which says nothing about the lake
		err := h.admitted(ctx, taskBytes, func() error {
			return lake.EachLive(ctx, definitionOf(t), bucketOf(id), func(rows arrow.RecordBatch) error {
				groups, err := router.Route(rows)
				for _, g := range groups {
					if g.Bucket == id.Bucket && failed == nil {
						failed = use(g.Rows)
					}
				}
				return cmp.Or(err, failed)
			})
		})
		return cmp.Or(failed, damagedToo(err))
	}
	return &kvtablet.Copy{Offset: lake.Offset(bucketOf(id)), SchemaID: t.Newest().ID, Each: each}, nil
}

// damagedToo explains an error of reading the lake, which may be nil.
func damagedToo(err error) error {
	if err == nil || laketable.IsStoreFailure(err) {
		return err
	}
	return fmt.Errorf("%w: the lake is damaged too, so put one of the two files back from a copy of the store: %w", logtablet.ErrDataLoss, err)
}
