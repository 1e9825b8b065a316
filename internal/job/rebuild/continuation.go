package rebuild

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// maxCopyEnds keeps a record far below the size of a value of the metadata.
const maxCopyEnds = 10_000

// Copy is a log that has replaced another with all its rows. A reader of the old one can go on after them.
type Copy struct {
	Table meta.TableID
	Shape protocol.Reshape
	// Schema is the table's version at the swap, and Ends has the offsets at which its buckets ended then.
	Schema int16
	Ends   map[meta.BucketID]int64
}

// storedCopy is a [Copy] in a record. Each end is a partition, a bucket and an offset.
type storedCopy struct {
	Table  meta.TableID `json:"table"`
	Schema int16        `json:"schema"`
	Ends   [][3]int64   `json:"ends"`
}

// MakesCopy reports whether the new table will be a [Copy].
func (p Plan) MakesCopy() bool {
	return p.Refill == nil && p.Shape.Where == "" && !p.ChangesRows && len(p.Options.PrimaryKey) == 0
}

// measureCopy returns nil unless a complete staged table is a [Copy].
func (a *attempt) measureCopy(ctx context.Context, staged *tablecatalog.Table) (*storedCopy, error) {
	if a.record.Refill != nil || a.record.HasWhere || staged.Keyed() {
		return nil, nil
	}
	ends, err := a.endsOf(ctx, staged.ID)
	if err != nil || len(ends) > maxCopyEnds {
		return nil, err
	}
	stored := &storedCopy{Table: staged.ID, Schema: staged.Newest().ID}
	for b, end := range ends {
		stored.Ends = append(stored.Ends, [3]int64{int64(b.id.Partition), int64(b.id.Bucket), end})
	}
	return stored, nil
}

// CopyOf returns the copy that has replaced the table with an id, or nil. It is known for as long as that table is kept.
func (s *Service) CopyOf(old meta.TableID) *Copy {
	r, err := loadRecord(s.o.Meta.View(), old)
	if err != nil || r.Copy == nil {
		return nil
	}
	c := &Copy{Table: r.Copy.Table, Shape: r.Shape, Schema: r.Copy.Schema, Ends: map[meta.BucketID]int64{}}
	for _, end := range r.Copy.Ends {
		c.Ends[meta.BucketID{Table: c.Table, Partition: meta.PartitionID(end[0]), Bucket: int32(end[1])}] = end[2]
	}
	return c
}
