package tableservice

import (
	"context"
	"fmt"
)

// checkListing compares the store with the metadata, since the other steps delete only what the metadata knows. It reports what it
// finds and deletes nothing: after a recovery from older metadata, such an object may be the only copy of rows.
func (p *purge) checkListing(ctx context.Context) error {
	s := p.purges
	if s.tablets.IsStoreShared() {
		p.result.Notes = append(p.result.Notes, "another cluster uses the object store too, so it was not searched for forgotten objects")
		return nil
	}
	return s.unlessStoreFails(ctx, p.table.ID, func(ctx context.Context) error {
		keys, err := s.tablets.Unreferenced(ctx)
		if err == nil && s.lake != nil {
			var files []string
			files, err = s.lake.Unreferenced(ctx, p.began)
			keys = append(keys, files...)
		}
		for _, key := range keys {
			p.leave(fmt.Sprintf("the object %s is not in the metadata, and may hold rows of any table; delete it with the store's own tools", key))
		}
		return err
	})
}
