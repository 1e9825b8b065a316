package serverstore

import (
	"github.com/tidemark-io/tidemark/internal/base/memplan"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
	"github.com/tidemark-io/tidemark/objstore/cloud"
)

const (
	// With one buffer a throttled tier upload would hold up every snapshot.
	minUploadParts, maxUploadParts = 2, streamhost.DefaultUploadParts
	// preferredUploadParts is how many buffers the share is divided into before parts get their full size.
	preferredUploadParts = 4
)

// uploadBuffers returns the size of a part of an upload, and how many parts the uploads outside the stream engine may hold
// together. limit is the memory limit, 0 for none.
func uploadBuffers(limit int64) (partBytes, parts int) {
	if limit <= 0 {
		return cloud.DefaultPartBytes, maxUploadParts
	}
	share := memplan.Uploads.Of(limit)
	size := min(max(share/preferredUploadParts, cloud.MinPartBytes), cloud.DefaultPartBytes)
	return int(size), int(min(max(share/size, minUploadParts), maxUploadParts))
}
