package cloudstore

import (
	"context"
	"crypto/rand"

	"github.com/tidemark-io/tidemark/objstore"
)

// writeIDMetadata names the metadata that tells which call has written an object. Azure takes only letters and digits.
const writeIDMetadata = "tidemarkwrite"

// writeID is random for each conditional write, and the same for all its requests. The providers' libraries repeat a request whose
// reply was lost, and the repetition then fails on the object that the first request has made. Empty is no id.
type writeID string

func newWriteID() writeID { return writeID(rand.Text()) }

func (id writeID) metadata() map[string]string {
	if id == "" {
		return nil
	}
	return map[string]string{writeIDMetadata: string(id)}
}

// hasWritten reports whether a write that ended with an error has in fact made the object. It is false if the store cannot tell.
func (s *Store) hasWritten(ctx context.Context, key string, id writeID, failure error) bool {
	_, code := answer(failure)
	repeated := classOfAnswer(failure) == objstore.ErrExists || code == "NoSuchUpload" // S3 forgets an upload that is complete
	if id == "" || !repeated || ctx.Err() != nil {
		return false
	}
	call := s.timeout.attempt(ctx, 0)
	defer call.end()
	attributes, err := s.bucket.Attributes(call, key)
	return err == nil && attributes.Metadata[writeIDMetadata] == string(id)
}
