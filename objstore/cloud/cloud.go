package cloud

import (
	"context"

	"gocloud.dev/blob"

	"github.com/tidemark-io/tidemark/objstore/internal/cloudstore"
)

// Limits and default of the PartBytes of [Options]: 5 and 16 MiB.
const (
	MinPartBytes     = cloudstore.MinPartBytes
	DefaultPartBytes = cloudstore.DefaultPartBytes
)

// DefaultTimeout is the default of the Timeout of [Options].
const DefaultTimeout = cloudstore.DefaultTimeout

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

// New returns a store for a gocloud.dev bucket that the caller has opened, with a name for messages. The store owns the
// bucket from then on, unless New fails.
func New(bucket *blob.Bucket, name string, o Options) (*Store, error) {
	return cloudstore.FromBucket(bucket, name, o)
}
