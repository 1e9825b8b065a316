package cloud

import (
	"errors"
	"net/http"
	"strings"

	"cloud.google.com/go/storage"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	azureblob "github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blob"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"
	"github.com/googleapis/gax-go/v2"
	_ "gocloud.dev/blob/azureblob" // azblob://
	_ "gocloud.dev/blob/gcsblob"   // gs://
	"google.golang.org/api/googleapi"

	"github.com/tidemark-io/tidemark/internal/cloudstore"
)

func init() { cloudstore.Register(gcsAndAzure{}) }

// gcsAndAzure is the [cloudstore.Providers].
type gcsAndAzure struct{}

func (gcsAndAzure) Answer(err error) (status int, code string) {
	var azure *azcore.ResponseError
	if errors.As(err, &azure) {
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

// LimitDelays cannot change Azure's client, which makes three retries within about 10 s.
func (gcsAndAzure) LimitDelays(as func(any) bool) {
	var client *storage.Client
	if as(&client) {
		client.SetRetry(storage.WithBackoff(gax.Backoff{Max: cloudstore.MaxLibraryDelay}))
	}
}

// BeforeList asks Azure for metadata. Its library has no other way to tell folders in a listing.
func (gcsAndAzure) BeforeList(as func(any) bool) error {
	var options *container.ListBlobsHierarchyOptions
	if as(&options) {
		options.Include.Metadata = true
	}
	return nil
}

func (gcsAndAzure) MayHaveFolders(as func(any) bool) bool { return as(new(*container.Client)) }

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
