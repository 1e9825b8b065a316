package tablecatalog

import "github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"

// DefaultCodec is how a node compresses the batches of a table that has no option compression.
const DefaultCodec = arrowbatch.Planes
