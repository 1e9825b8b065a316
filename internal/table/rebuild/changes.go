package rebuild

import (
	"context"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/arrow/rowcodec"
)

// netChanges reduces a range of a changelog to the rows whose keys are to be deleted, and those that are to be stored after that.
// Unless the new table has the same key, an update may move its row, so it deletes the one before.
func netChanges(rows arrow.RecordBatch, changes []byte, key []string, keepsKey bool) (deletes, upserts []int32) {
	keys := rowcodec.NewKeys(rows, key)
	changedLater := map[string]bool{}
	var encoded []byte
	for row, change := range slices.Backward(changes) {
		if change == arrowbatch.UpdateBefore && keepsKey {
			continue
		}
		encoded = keys.Append(encoded[:0], row)
		switch {
		case change == arrowbatch.Delete, change == arrowbatch.UpdateBefore:
			deletes = append(deletes, int32(row))
		case !changedLater[string(encoded)]:
			upserts = append(upserts, int32(row))
		}
		changedLater[string(encoded)] = true
	}
	slices.Reverse(deletes)
	slices.Reverse(upserts)
	return deletes, upserts
}

func (b *bucketCopy) applyChanges(ctx context.Context, c *chunk) error {
	a := b.copier.attempt
	rows, changes, leftOut, err := a.plan.where.applyToChanges(ctx, c.rows(), c.changes, b.at.ScannedAt-c.first)
	if err != nil {
		return err
	}
	b.addLeftOut(leftOut)
	deletes, upserts := netChanges(rows, changes, a.old.Options.PrimaryKey, a.plan.keepsKey())
	if err := b.writeDeletes(ctx, rows, deletes, nil); err != nil || len(upserts) == 0 {
		return err
	}
	stored, err := arrowcast.Take(rows, upserts)
	if err != nil {
		return err
	}
	if b.copier.touched != nil {
		parts, err := b.toKeys.apply(stored, b.bucket.nameRows(a.old, stored, 0))
		if err != nil {
			return err
		}
		b.copier.touched.add(parts, a.plan.options.PrimaryKey)
	}
	return b.convertAndWrite(ctx, b.toRows, b.number(stored, 0))
}

// writeDeletes deletes the new keys of the old rows at some positions. deletedMs is nil, or has a time for each old row.
func (b *bucketCopy) writeDeletes(ctx context.Context, rows arrow.RecordBatch, positions []int32, deletedMs []int64) error {
	if len(positions) == 0 {
		return nil
	}
	a := b.copier.attempt
	deleted, err := arrowcast.Take(rows, positions)
	if err != nil {
		return err
	}
	parts, err := b.toKeys.apply(deleted, b.bucket.nameRows(a.old, deleted, 0))
	if b.copier.touched != nil {
		b.copier.touched.add(parts, a.plan.options.PrimaryKey)
	}
	for _, keys := range parts {
		deletes := b.number(arrowcast.Pad(keys, a.staged.Newest().Schema), 0)
		deletes.deletes = true
		if deletedMs != nil {
			for i := range deletes.origins {
				deletes.origins[i].deletedMs = deletedMs[positions[i]]
			}
			positions = positions[len(deletes.origins):]
		}
		if err := a.write(ctx, deletes); err != nil {
			return err
		}
	}
	return err
}
