package cloud

import (
	"context"
	"net/http"
	"net/url"
	"os"

	"cloud.google.com/go/storage"
	"github.com/googleapis/gax-go/v2"
	"gocloud.dev/blob"
	"gocloud.dev/blob/gcsblob"
	"gocloud.dev/gcp"
	"golang.org/x/oauth2/google"
	"google.golang.org/api/option"
	jsonapi "google.golang.org/api/storage/v1"

	"github.com/tidemark-io/tidemark/objstore/internal/cloudstore"
)

// openGCS leaves emulators and anonymous access to gocloud.dev, which takes no transport for them.
func openGCS(ctx context.Context, u *url.URL, transport http.RoundTripper) (bucket *blob.Bucket, folders cloudstore.Folders, err error) {
	query := u.Query()
	isEmulator := os.Getenv("STORAGE_EMULATOR_HOST")+os.Getenv("STORAGE_EMULATOR_HOST_GRPC") != ""
	if isEmulator || query.Has("anonymous") || query.Has("access_id") {
		bucket, err = blob.OpenBucket(ctx, u.String())
	} else {
		bucket, folders, err = openGCSWithCredentials(ctx, u, transport)
	}
	var client *storage.Client
	if err == nil && bucket.As(&client) {
		client.SetRetry(storage.WithBackoff(gax.Backoff{Max: cloudstore.MaxLibraryDelay}))
	}
	return bucket, folders, err
}

func openGCSWithCredentials(ctx context.Context, u *url.URL, transport http.RoundTripper) (*blob.Bucket, cloudstore.Folders, error) {
	credentials, err := gcp.DefaultCredentialsWithParams(ctx, google.CredentialsParams{UniverseDomain: u.Query().Get("universe_domain")})
	if err != nil {
		return nil, nil, err
	}
	client, err := gcp.NewHTTPClient(transport, credentials.TokenSource)
	if err != nil {
		return nil, nil, err
	}
	var options []option.ClientOption
	if domain, err := credentials.GetUniverseDomain(); err == nil && domain != "" { // otherwise it is Google's
		options = append(options, option.WithUniverseDomain(domain))
	}
	service, err := jsonapi.NewService(ctx, append([]option.ClientOption{option.WithHTTPClient(&client.Client)}, options...)...)
	if err != nil {
		return nil, nil, err
	}
	opener := gcsblob.URLOpener{Client: client, TokenSource: credentials.TokenSource, Options: gcsblob.Options{ClientOptions: options}}
	bucket, err := opener.OpenBucketURL(ctx, u)
	return bucket, gcsFolders{service: service, bucket: u.Host}, err
}

// gcsFolders is the [cloudstore.Folders] of a bucket.
type gcsFolders struct {
	service *jsonapi.Service
	bucket  string
}

func (f gcsFolders) Exist(ctx context.Context) (bool, error) {
	layout, err := f.service.Buckets.GetStorageLayout(f.bucket).Context(ctx).Do()
	return err == nil && layout.HierarchicalNamespace != nil && layout.HierarchicalNamespace.Enabled, err
}

func (f gcsFolders) Remove(ctx context.Context, name string) error {
	return f.service.Folders.Delete(f.bucket, name+"/").Context(ctx).Do()
}
