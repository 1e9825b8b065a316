package rebuild

import (
	"context"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// maxCopyEnds keeps a record far below the size of a value of the metadata.
const maxCopyEnds = 10_000

// Copy is a log that has replaced another with all its rows, or with a known difference. A reader of the old one can go on after them.
type Copy struct {
	Table meta.TableID
	Shape protocol.Reshape
	// Schema is the table's version at the swap, and Ends has the offsets at which its buckets ended then.
	Schema int16
	Ends   map[meta.BucketID]int64
	// DifferenceParts is 0 unless a statement has changed rows; see [Service.DifferencePart].
	DifferenceParts int
}

// storedCopy is a [Copy] in a record. Each end is a partition, a bucket and an offset.
type storedCopy struct {
	Table  meta.TableID `json:"table"`
	Schema int16        `json:"schema"`
	Ends   [][3]int64   `json:"ends"`
	// Difference is set from [meta.LevelRelease0120] on. Ends then lacks the partitions that the swap has moved.
	Difference *storedDifference `json:"difference,omitempty"`
}

// MakesCopy reports whether the new table will be a [Copy] with all rows.
func (p Plan) MakesCopy() bool {
	return p.Refill == nil && p.Shape.Where == "" && !p.ChangesRows && len(p.Options.PrimaryKey) == 0
}

// measureCopy returns nil unless a complete staged table is a [Copy].
func (a *attempt) measureCopy(ctx context.Context, staged *tablecatalog.Table) (*storedCopy, error) {
	if a.record.Refill != nil || (a.record.HasWhere && a.difference == nil) || staged.Keyed() {
		return nil, nil
	}
	ends, err := a.endsOf(ctx, staged.ID)
	if len(ends) > maxCopyEnds && a.difference != nil {
		return nil, &StopError{Reason: fmt.Sprintf("a view keeps expired rows of the table, and can follow a statement that copies at most %d buckets", maxCopyEnds)}
	}
	if err != nil || len(ends) > maxCopyEnds {
		return nil, err
	}
	stored := &storedCopy{Table: staged.ID, Schema: staged.Newest().ID, Difference: a.difference}
	for b, end := range ends {
		stored.Ends = append(stored.Ends, [3]int64{int64(b.id.Partition), int64(b.id.Bucket), end})
	}
	return stored, nil
}

// CopyOf returns the copy that has replaced the table with an id, or nil. It is known for as long as that table is kept.
func (s *Service) CopyOf(old meta.TableID) *Copy {
	view := s.o.Meta.View()
	r, err := loadRecord(view, old)
	if err != nil || r.Copy == nil {
		return nil
	}
	c := &Copy{Table: r.Copy.Table, Shape: r.Shape, Schema: r.Copy.Schema, Ends: map[meta.BucketID]int64{}}
	for _, end := range r.Copy.Ends {
		c.Ends[meta.BucketID{Table: c.Table, Partition: meta.PartitionID(end[0]), Bucket: int32(end[1])}] = end[2]
	}
	if !r.hasDifference() {
		return c
	}
	c.DifferenceParts = r.Copy.Difference.Parts
	next, err := s.o.Catalog.AsOf(view, c.Table)
	if err != nil {
		return nil
	}
	for b := range bucketsOf(next) {
		if end := view.InheritedEnd(b.id); end > 0 {
			c.Ends[b.id] = end
		}
	}
	return c
}
