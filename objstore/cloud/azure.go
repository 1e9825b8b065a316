package cloud

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"os"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/Azure/azure-sdk-for-go/sdk/azidentity"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"
	"gocloud.dev/blob"
	"gocloud.dev/blob/azureblob"

	"github.com/tidemark-io/tidemark/objstore/internal/cloudstore"
)

// openAzure takes the variables of gocloud.dev, whose own client has no options.
func openAzure(ctx context.Context, u *url.URL, transport http.RoundTripper) (*blob.Bucket, error) {
	options := &container.ClientOptions{}
	options.Transport = &http.Client{Transport: transport}
	options.Retry = policy.RetryOptions{RetryDelay: cloudstore.MaxLibraryDelay / 4, MaxRetryDelay: cloudstore.MaxLibraryDelay}
	opener := azureblob.URLOpener{
		ServiceURLOptions: *azureblob.NewDefaultServiceURLOptions(),
		MakeClient: func(service azureblob.ServiceURL, name azureblob.ContainerName) (*container.Client, error) {
			return newAzureClient(string(service), string(name), options)
		},
	}
	return opener.OpenBucketURL(ctx, u)
}

func newAzureClient(serviceURL, name string, options *container.ClientOptions) (*container.Client, error) {
	containerURL, err := url.JoinPath(serviceURL, name)
	if err != nil {
		return nil, err
	}
	account, key := os.Getenv("AZURE_STORAGE_ACCOUNT"), os.Getenv("AZURE_STORAGE_KEY")
	connection := cmp.Or(os.Getenv("AZURE_STORAGE_CONNECTION_STRING"), os.Getenv("AZURE_STORAGEBLOB_CONNECTIONSTRING"))
	switch {
	case account != "" && key != "":
		shared, err := container.NewSharedKeyCredential(account, key)
		if err != nil {
			return nil, err
		}
		return container.NewClientWithSharedKeyCredential(containerURL, shared, options)
	case os.Getenv("AZURE_STORAGE_SAS_TOKEN") != "": // the service's URL has it
		return container.NewClientWithNoCredential(containerURL, options)
	case connection != "":
		return container.NewClientFromConnectionString(connection, name, options)
	}
	identity, err := azidentity.NewDefaultAzureCredential(nil)
	if err != nil {
		return nil, err
	}
	return container.NewClient(containerURL, identity, options)
}
