package tablecatalog

import (
	"strconv"

	"github.com/tidemark-io/tidemark/internal/meta"
)

// ViewPrefix begins the keys of [ViewKey].
const ViewPrefix = "tables/views/"

// ViewKey returns the metadata key that makes a table a view, which takes rows only from its rounds.
// Its value belongs to the view.
func ViewKey(id meta.TableID) string { return ViewPrefix + strconv.FormatUint(uint64(id), 10) }

// IsView reports whether the table with an id is a view.
func (c *Catalog) IsView(id meta.TableID) bool {
	_, exists := c.log.View().Get(ViewKey(id))
	return exists
}
