package cloud

import (
	"context"

	"github.com/tidemark-io/tidemark/objstore/internal/cloudstore"
)

// Limits and default of the PartBytes of [Options]: 5 and 16 MiB.
const (
	MinPartBytes     = cloudstore.MinPartBytes
	DefaultPartBytes = cloudstore.DefaultPartBytes
)

// MinDeleteBatch is the number of keys from which on a store's Delete sends S3 one request for many keys.
const MinDeleteBatch = cloudstore.MinDeleteBatch

// Options adjust a store. The zero value is usable. [cloudstore.Options] describes the fields.
type Options = cloudstore.Options

// Store is a bucket at a provider. It has the methods of [github.com/tidemark-io/tidemark/objstore.Store], and [cloudstore.Store.As].
type Store = cloudstore.Store

// Open opens the store that a URL names, as described in the package documentation. It does not access the
// bucket: ask [github.com/tidemark-io/tidemark/objstore.Probe] whether it is there and does what is needed.
func Open(ctx context.Context, rawURL string, o Options) (*Store, error) {
	return cloudstore.Open(ctx, rawURL, o)
}
