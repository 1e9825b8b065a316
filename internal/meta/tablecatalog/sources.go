package tablecatalog

import (
	"fmt"

	"github.com/tidemark-io/tidemark/internal/meta"
)

// SourcePrefix begins the keys of [SourceKey].
const SourcePrefix = "sources/"

// SourceKey returns the metadata key of a source of rows. While it exists, buckets take the source's batches and remember its
// positions. Its value belongs to the source.
func SourceKey(id uint64) string { return fmt.Sprintf("%s%016x", SourcePrefix, id) }

// tableSourceMask keeps the ids of tables apart from those of other sources, which are random. It is stored with rows.
const tableSourceMask = 0x7461626c_00000000

// TableSource returns the id of the source whose positions are the offsets of a table. It has no key, and exists as long as the table.
func TableSource(id meta.TableID) uint64 { return uint64(id) ^ tableSourceMask }

// ExpirySource returns the source of the deletes by which the rows of a table expire. It has no positions.
func ExpirySource(id meta.TableID) uint64 { return TableSource(id) }

// SourceExists reports whether buckets take the batches of a source, and remember its positions.
func SourceExists(view *meta.State, id uint64) bool {
	if _, exists := view.Get(SourceKey(id)); exists {
		return true
	}
	_, exists := view.TableByID(meta.TableID(id ^ tableSourceMask))
	return exists
}
