// Package cloudstore implements package objstore/cloud, which documents the URLs and the behaviour. It links only S3's client, so that a
// program for S3 can do without the others. Package objstore/cloud adds them with [Register].
package cloudstore

import (
	"context"
	"errors"
	"net/http"
	"net/url"

	"gocloud.dev/blob"
)

// Providers is what a store needs from the clients of GCS and Azure beyond gocloud.dev's interface. An argument named "as" is the As
// method of one of gocloud.dev's values.
type Providers interface {
	// Open opens a bucket whose client uses a transport and [MaxLibraryDelay]. It keeps ctx to fetch tokens. The folders may be nil.
	Open(ctx context.Context, u *url.URL, transport http.RoundTripper) (*blob.Bucket, Folders, error)
	// Answer returns the HTTP status and the provider's code of an error. The status is 0 if it is no response of these providers,
	// and the code is empty unless it is the store's own.
	Answer(err error) (status int, code string)
	// IsAzure reports whether a bucket is Azure's, which shows the folders of a hierarchical namespace as blobs.
	IsAzure(as func(any) bool) bool
	// SetPage completes Azure's request for a page, so that DescribesFolder recognises its entries. TokenOf returns such a request's token.
	SetPage(as func(any) bool, r PageRequest)
	TokenOf(as func(any) bool) string
	// DescribesFolder reports whether an entry of a listing, a reader or an object's attributes describe a folder.
	DescribesFolder(as func(any) bool) bool
}

// Folders gives access to the folders of a bucket that does not show them as objects.
type Folders interface {
	// Exist reports whether the bucket has a hierarchical namespace.
	Exist(ctx context.Context) (bool, error)
	// Remove deletes a folder, and fails if that holds anything. The name has no slash at its end.
	Remove(ctx context.Context, name string) error
}

var others Providers = onlyS3{}

// Register enables gs:// and azblob://. It must be called from an init function.
func Register(p Providers) { others = p }

type onlyS3 struct{}

func (onlyS3) Open(context.Context, *url.URL, http.RoundTripper) (*blob.Bucket, Folders, error) {
	return nil, nil, errors.ErrUnsupported
}

func (onlyS3) Answer(error) (int, string)          { return 0, "" }
func (onlyS3) IsAzure(func(any) bool) bool         { return false }
func (onlyS3) SetPage(func(any) bool, PageRequest) {}
func (onlyS3) TokenOf(func(any) bool) string       { return "" }
func (onlyS3) DescribesFolder(func(any) bool) bool { return false }
