package lakehost

import (
	"context"
	"fmt"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketable"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
)

const rewriteNote = "a column was widened or added with a default: until the files are rewritten, engines see the old columns and no new rows"

// rewriteOutdated replaces the files that engines would misread under the newest schema. Nothing else can be committed before
// that. What it has written outlasts a round that fails, but not its owner.
func (r *round) rewriteOutdated(ctx context.Context) error {
	for r.lake.NeedsRewrite(r.host.definition(r.table)) {
		if !r.owner.rewrite.Continues(r.lake, r.host.definition(r.table)) {
			r.owner.rewrite = r.lake.NewRewrite(r.host.definition(r.table))
		}
		changes, err := r.rewriteBuckets(ctx)
		if err != nil {
			return fmt.Errorf("rewriting the files for a changed column: %w", err)
		}
		if err := r.commitRewrite(ctx, changes); err != nil {
			return err
		}
		if err := r.refresh(ctx); err != nil {
			return err
		}
	}
	r.owner.rewrite = nil
	return nil
}

func (r *round) rewriteBuckets(ctx context.Context) (changes []laketable.Change, err error) {
	view := r.host.o.Meta.View()
	failed := bucketErrors{}
	for b := range r.lake.Offsets() {
		id := bucketID(r.table.Table, b)
		if _, exists := view.Bucket(id); !exists {
			changes = append(changes, r.lake.NewMaintenance(r.host.definition(r.table), r.host.o.Policy).Drop(b))
			continue
		}
		extent, err := tablethost.ExtentOf(view, id)
		if err != nil {
			return nil, err
		}
		change, err := r.owner.rewrite.Bucket(ctx, b, extent.Start, r.host.admitFile)
		failed.add(id, err)
		changes = append(changes, change)
	}
	return changes, failed.join(r.table.Table)
}

func (h *Host) admitFile(ctx context.Context, fileBytes int64, rewrite func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	return h.admitted(ctx, min(minTaskBytes+parquetExpansion*fileBytes, taskBytes), func() error { return rewrite(ctx) })
}

func (r *round) commitRewrite(ctx context.Context, changes []laketable.Change) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	next, err := r.owner.rewrite.Commit(ctx, changes, r.host.o.Policy)
	if err != nil {
		return err
	}
	return r.publish(ctx, next, time.Time{})
}
