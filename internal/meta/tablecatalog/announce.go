package tablecatalog

import "github.com/tidemark-io/tidemark/internal/meta"

// AnnounceChanges announces the changes of tables that other nodes have made, and may still be announcing. Otherwise a write could
// reach the new table of a name while another node reads the old one.
func (c *Catalog) AnnounceChanges() {
	view := c.log.View()
	c.announceSince(c.announced.Load())
	c.announced.Store(view)
}

// announceSince announces the metadata if a table's definition differs from that in an earlier state, which may be nil.
func (c *Catalog) announceSince(earlier *meta.State) {
	if c.announce != nil && (earlier == nil || definitionsDiffer(earlier, c.log.View())) {
		c.announce()
	}
}

// definitionsDiffer ignores partitions and the leaders of buckets, which change often.
func definitionsDiffer(earlier, view *meta.State) bool {
	for range view.ChangedKeys(earlier, optionsPrefix) {
		return true
	}
	for range view.ChangedKeys(earlier, meta.PlainViewPrefix) {
		return true
	}
	for id := range view.ChangedTables(earlier) {
		before, existed := earlier.TableByID(id)
		after, exists := view.TableByID(id)
		if !existed || !exists || before.Name != after.Name || before.NewestSchema() != after.NewestSchema() {
			return true
		}
	}
	return false
}
