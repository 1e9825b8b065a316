// Package s3 opens s3:// URLs as package cloud does, without linking the clients of other clouds.
package s3

import (
	"context"

	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/internal/cloudstore"
)

// Open returns the store that a URL names, without accessing the bucket. The caller closes it. Large objects are uploaded in
// parts of partBytes, which is at least 5 MiB, or 0 for the default of 16 MiB.
func Open(ctx context.Context, url string, partBytes int) (objstore.Store, error) {
	store, err := cloudstore.Open(ctx, url, cloudstore.Options{PartBytes: partBytes})
	if err != nil {
		return nil, err
	}
	return store, nil
}
