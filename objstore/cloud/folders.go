package cloud

import (
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	azureblob "github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blob"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"
	"gocloud.dev/blob"

	"github.com/tidemark-io/tidemark/objstore"
)

// An Azure account with a hierarchical namespace creates a folder for each element of a key, and keeps it when it is empty. Listings
// and reads show a folder as an empty blob with this metadata.
const folderMetadata = "hdi_isfolder"

var errFolder = fmt.Errorf("%w: the key names a folder", objstore.ErrNotFound)

// includeAzureMetadata is a [blob.ListOptions.BeforeList]. Azure's library has no other way to tell folders in a listing.
func includeAzureMetadata(as func(any) bool) error {
	var options *container.ListBlobsHierarchyOptions
	if as(&options) {
		options.Include.Metadata = true
	}
	return nil
}

func marksFolder(metadata map[string]*string) bool {
	for name, value := range metadata {
		if strings.EqualFold(name, folderMetadata) && value != nil && strings.EqualFold(*value, "true") {
			return true
		}
	}
	return false
}

func listsFolder(o *blob.ListObject) bool {
	var item container.BlobItem
	return o.As(&item) && marksFolder(item.Metadata)
}

func readsFolder(r *blob.Reader) bool {
	var response azureblob.DownloadStreamResponse
	return r.As(&response) && marksFolder(response.Metadata)
}

func describesFolder(a *blob.Attributes) bool {
	var response azureblob.GetPropertiesResponse
	return a.As(&response) && marksFolder(response.Metadata)
}

// isFolder asks the store. It is false if that cannot tell.
func (s *Store) isFolder(ctx context.Context, key string) bool {
	if !s.bucket.As(new(*container.Client)) {
		return false
	}
	attributes, err := s.bucket.Attributes(ctx, key)
	return err == nil && describesFolder(attributes)
}

// isFolderInUse reports whether a delete was refused because its key names a folder that holds objects.
func isFolderInUse(err error) bool {
	_, code := answer(err)
	return code == "DirectoryIsNotEmpty" || code == "DirectoryNotEmpty"
}

// removeEmptyFolders deletes the folders that a deletion has emptied, deepest first. Most objects have a folder of their own, so
// listings would otherwise grow for ever. The store refuses to delete a folder that holds anything.
func (d *deletion) removeEmptyFolders() {
	var emptied []string
	for i, key := range d.keys {
		if d.removed[i] {
			emptied = append(emptied, key)
		}
	}
	for len(emptied) > 0 {
		parents := map[string]bool{}
		for _, key := range emptied {
			if parent := path.Dir(key); parent != "." {
				parents[parent] = true
			}
		}
		folders := d.store.newDeletion(d.ctx, slices.Collect(maps.Keys(parents)))
		folders.deleteAll() // a folder that stays is only clutter
		emptied = nil
		for i, folder := range folders.keys {
			if folders.removed[i] {
				emptied = append(emptied, folder)
			}
		}
	}
}
