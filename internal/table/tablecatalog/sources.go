package tablecatalog

import "fmt"

// SourcePrefix begins the keys of [SourceKey].
const SourcePrefix = "sources/"

// SourceKey returns the metadata key of a source of rows. While it exists, buckets take the source's batches and remember its
// positions. Its value belongs to the source.
func SourceKey(id uint64) string { return fmt.Sprintf("%s%016x", SourcePrefix, id) }
