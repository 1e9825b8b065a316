package cloud

import (
	"errors"
	"strings"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	azureblob "github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blob"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"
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
	if errors.As(err, &google) {
		if len(google.Errors) > 0 {
			code = google.Errors[0].Reason
		}
		return google.Code, code
	}
	return 0, ""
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
