// Package cloud lets package tablet open s3://, gs:// and azblob:// URLs. Import it for its side effect:
//
//	import _ "github.com/tidemark-io/tidemark/tablet/cloud"
//
// [github.com/tidemark-io/tidemark/objstore/cloud] describes the URLs, and where credentials are found.
package cloud

import (
	"context"

	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/cloud"
	"github.com/tidemark-io/tidemark/tablet/internal/driver"
)

func init() {
	driver.OpenCloud = func(ctx context.Context, url string) (objstore.Store, error) {
		return cloud.Open(ctx, url, cloud.Options{})
	}
}
