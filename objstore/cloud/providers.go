package cloud

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"strings"

	"cloud.google.com/go/storage"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	azureblob "github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blob"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"
	"gocloud.dev/blob"
	"google.golang.org/api/googleapi"

	"github.com/tidemark-io/tidemark/objstore/internal/cloudstore"
)

func init() { cloudstore.Register(gcsAndAzure{}) }

// gcsAndAzure is the [cloudstore.Providers].
type gcsAndAzure struct{}

func (gcsAndAzure) Open(ctx context.Context, u *url.URL, transport http.RoundTripper) (*blob.Bucket, cloudstore.Folders, error) {
	if u.Scheme == "gs" {
		return openGCS(ctx, u, transport)
	}
	bucket, err := openAzure(ctx, u, transport)
	return bucket, nil, err
}

func (gcsAndAzure) Answer(err error) (status int, code string) {
	if azure, ok := errors.AsType[*azcore.ResponseError](err); ok {
		return azure.StatusCode, azure.ErrorCode
	}
	var google *googleapi.Error
	switch {
	case errors.As(err, &google):
		return google.Code, googleCode(google, errors.Is(err, storage.ErrBucketNotExist))
	case errors.Is(err, storage.ErrObjectNotExist): // all that a read keeps of any answer with this status
		return http.StatusNotFound, ""
	}
	return 0, ""
}

// googleCode returns the reason in an answer. Only an answer in Google's format has a message. Its reason is the same for a missing
// object and a missing bucket.
func googleCode(answer *googleapi.Error, isAboutBucket bool) string {
	isMissing := answer.Code == http.StatusNotFound && answer.Message != ""
	switch {
	case isMissing && (isAboutBucket || strings.Contains(answer.Message, "bucket does not exist")):
		return "NoSuchBucket"
	case isMissing:
		return "notFound"
	case len(answer.Errors) > 0:
		return answer.Errors[0].Reason
	}
	return ""
}

// SetPage asks for metadata, since Azure's library has no other way to tell folders in a listing.
func (gcsAndAzure) SetPage(as func(any) bool, r cloudstore.PageRequest) {
	var options *container.ListBlobsHierarchyOptions
	if !as(&options) {
		return
	}
	options.Include.Metadata = true
	options.MaxResults = new(int32(r.Limit))
	if r.Token != "" {
		options.Marker = &r.Token
	}
	if r.Start != "" {
		options.StartFrom = new(*options.Prefix + r.Start)
	}
}

func (gcsAndAzure) TokenOf(as func(any) bool) string {
	var options *container.ListBlobsHierarchyOptions
	if !as(&options) || options.Marker == nil {
		return ""
	}
	return *options.Marker
}

func (gcsAndAzure) IsAzure(as func(any) bool) bool { return as(new(*container.Client)) }

func (gcsAndAzure) DescribesFolder(as func(any) bool) bool {
	var item container.BlobItem
	if as(&item) {
		return marksFolder(item.Metadata)
	}
	var download azureblob.DownloadStreamResponse
	if as(&download) {
		return marksFolder(download.Metadata)
	}
	var properties azureblob.GetPropertiesResponse
	return as(&properties) && marksFolder(properties.Metadata)
}

// Azure's listings and reads show a folder as an empty blob with this metadata.
const folderMetadata = "hdi_isfolder"

func marksFolder(metadata map[string]*string) bool {
	for name, value := range metadata {
		if strings.EqualFold(name, folderMetadata) && value != nil && strings.EqualFold(*value, "true") {
			return true
		}
	}
	return false
}
