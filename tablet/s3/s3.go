// Package s3 lets package tablet open s3:// URLs, without linking the clients of other clouds. Import it for its side effect:
//
//	import _ "github.com/tidemark-io/tidemark/tablet/s3"
//
// [github.com/tidemark-io/tidemark/objstore/cloud] describes the URLs, and where credentials are found.
package s3

import (
	"github.com/tidemark-io/tidemark/objstore/s3"
	"github.com/tidemark-io/tidemark/tablet/internal/driver"
)

func init() { driver.OpenCloud = s3.Open }
