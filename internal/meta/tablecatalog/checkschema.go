package tablecatalog

import (
	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
)

// CheckSchema returns the error with which [Catalog.Create] would refuse a schema.
func CheckSchema(schema *arrow.Schema) error {
	schema = arrowcast.PlainSchema(schema)
	ids := make([]int32, schema.NumFields())
	for i := range ids {
		ids[i] = int32(i)
	}
	_, err := encodeSchema(schema.Fields(), ids, schema.Metadata())
	return err
}
