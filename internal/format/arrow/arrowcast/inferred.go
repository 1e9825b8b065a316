package arrowcast

import (
	"strconv"

	"github.com/apache/arrow-go/v18/arrow"
)

// inferredKey is the key of a field's metadata that says whether its type, and those within it, were inferred from values.
const inferredKey = "tidemark.inferred"

// IsInferred reports whether a field's type was inferred from values, so that an ingestion may widen it. A field that does not
// say is like its parent.
func IsInferred(f arrow.Field, parent bool) bool {
	if mark, ok := f.Metadata.GetValue(inferredKey); ok {
		return mark == "true"
	}
	return parent
}

// WithInferred returns a field that says whether its type was inferred.
func WithInferred(f arrow.Field, inferred bool) arrow.Field {
	metadata := f.Metadata.ToMap()
	metadata[inferredKey] = strconv.FormatBool(inferred)
	f.Metadata = arrow.MetadataFrom(metadata)
	return f
}
