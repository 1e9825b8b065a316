// Package cloud lets package tablet open s3://, gs:// and azblob:// URLs. Import it for its side effect:
//
//	import _ "github.com/tidemark-io/tidemark/tablet/cloud"
//
// A program that needs only S3 is smaller with [github.com/tidemark-io/tidemark/tablet/s3].
// [github.com/tidemark-io/tidemark/objstore/cloud] describes the URLs, and where credentials are found.
package cloud

import (
	_ "github.com/tidemark-io/tidemark/objstore/cloud" // adds GCS and Azure to the opener that tablet/s3 registers
	_ "github.com/tidemark-io/tidemark/tablet/s3"
)
