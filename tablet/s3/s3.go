// Package s3 lets package tablet open s3:// URLs, without linking the clients of other clouds. Import it for its side effect:
//
//	import _ "github.com/tidemark-io/tidemark/tablet/s3"
//
// [github.com/tidemark-io/tidemark/objstore/cloud] describes the URLs, and where credentials are found.
package s3

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/cloudstore"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/tablet/internal/driver"
)

func init() {
	driver.OpenCloud = func(ctx context.Context, url string, partBytes int) (objstore.Store, error) {
		return cloudstore.Open(ctx, url, cloudstore.Options{PartBytes: partBytes})
	}
}
