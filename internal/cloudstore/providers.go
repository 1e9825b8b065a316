// Package cloudstore implements package objstore/cloud, which documents the URLs and the behaviour. It links only S3's client, so that a
// program for S3 can do without the others. Package objstore/cloud adds them with [Register].
package cloudstore

// Providers is what a store needs from the clients of GCS and Azure beyond gocloud.dev's interface. An argument named "as" is the As
// method of one of gocloud.dev's values.
type Providers interface {
	// Answer returns the HTTP status and the provider's code of an error. The status is 0 if it is no response of these providers,
	// and the code is empty unless it is the store's own.
	Answer(err error) (status int, code string)
	// LimitDelays applies [MaxLibraryDelay] to the client of a bucket that is not in use yet.
	LimitDelays(as func(any) bool)
	// BeforeList is a [gocloud.dev/blob.ListOptions.BeforeList] that lets DescribesFolder recognise the listing's entries.
	BeforeList(as func(any) bool) error
	// MayHaveFolders reports whether a bucket is of a provider that can have a hierarchical namespace.
	MayHaveFolders(as func(any) bool) bool
	// DescribesFolder reports whether an entry of a listing, a reader or an object's attributes are those of a folder.
	DescribesFolder(as func(any) bool) bool
}

var others Providers = onlyS3{}

// Register enables gs:// and azblob://. It must be called from an init function.
func Register(p Providers) { others = p }

type onlyS3 struct{}

func (onlyS3) Answer(error) (int, string)          { return 0, "" }
func (onlyS3) LimitDelays(func(any) bool)          {}
func (onlyS3) BeforeList(func(any) bool) error     { return nil }
func (onlyS3) MayHaveFolders(func(any) bool) bool  { return false }
func (onlyS3) DescribesFolder(func(any) bool) bool { return false }
