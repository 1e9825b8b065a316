package tablethost

import (
	"github.com/tidemark-io/tidemark/internal/table/kvtablet"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/meta"
)

// awaitsErasure reports whether objects of a bucket's own may hold trimmed rows. Only an open bucket rewrites its
// snapshot, and below [meta.LevelRelease080] its log.
func (h *Host) awaitsErasure(view *meta.State, id meta.BucketID) bool {
	b, _ := view.Bucket(id)
	s, exists := view.Stream(b.Stream)
	if !exists || s.Start == 0 {
		return false
	}
	if objects := view.StreamObjects(b.Stream); len(objects) > 0 && objects[0].Start < s.Start {
		return true
	}
	_, keyed := view.Get(manifestKey(id))
	return keyed && kvtablet.DescribeSnapshot(tablecatalog.Snapshots{Log: h.o.Meta}, manifestKey(id)).Purged < s.Start
}
