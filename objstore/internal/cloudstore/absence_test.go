package cloudstore_test

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"
	"github.com/stretchr/testify/require"
	"gocloud.dev/blob/azureblob"
	"gocloud.dev/blob/gcsblob"
	"gocloud.dev/gcp"

	"github.com/tidemark-io/tidemark/internal/testing/fakes3"
	"github.com/tidemark-io/tidemark/objstore"
)

// lookFor returns the errors of the calls that can find an object absent. The last comes from a delete.
func lookFor(ctx context.Context, s objstore.Store, key string) []error {
	_, get := s.Get(ctx, key)
	_, head := s.Head(ctx, key)
	return []error{get, head, s.ReadRange(ctx, key, make([]byte, 1), 0), s.Delete(ctx, key)}
}

func requireTransient(t *testing.T, s objstore.Store) {
	t.Helper()
	_, list := s.List(t.Context(), objstore.ListRequest{})
	others := []error{list, s.Put(t.Context(), "k", nil), s.PutIfAbsent(t.Context(), "k", nil), s.Delete(t.Context(), manyKeys()...)}
	for i, err := range append(lookFor(t.Context(), s, "k"), others...) {
		require.ErrorIs(t, err, objstore.ErrTransient, "call %d", i)
		require.NotErrorIs(t, err, objstore.ErrNotFound, "call %d", i)
	}
}

func requireAbsent(t *testing.T, s objstore.Store, key string) {
	t.Helper()
	errs := lookFor(t.Context(), s, key)
	for i, err := range errs[:3] {
		require.ErrorIs(t, err, objstore.ErrNotFound, "call %d", i)
	}
	require.NoError(t, errs[3])
}

func TestAGatewaysAnswerSaysNothingAboutAnObjectInS3(t *testing.T) {
	f := newFakeS3(t)
	s := open(t, f.url())
	defer s.Close()
	for _, status := range []int{400, 403, 404, 410, 502} {
		f.Refuse(fakes3.Gateway(status))
		requireTransient(t, s)
	}
	f.Refuse(nil)
	requireAbsent(t, s, "k")
	requireAbsent(t, s, "__0x2f__") // which goes through gocloud.dev

	f.Refuse(fakes3.Gateway(404, http.MethodHead, http.MethodDelete))
	requireAbsent(t, s, "k")
	for _, content := range []string{"", "bytes"} {
		f.SetObject("k", []byte(content))
		_, err := s.Head(t.Context(), "k")
		require.ErrorIs(t, err, objstore.ErrTransient)
		require.ErrorIs(t, s.Delete(t.Context(), "k"), objstore.ErrTransient)
	}

	f.Refuse(fakes3.Failing(404, "NoSuchKey"))
	require.ErrorIs(t, s.Put(t.Context(), "k", nil), objstore.ErrTransient)
	for code, status := range map[string]int{"NoSuchBucket": 404, "AccessDenied": 403} {
		f.Refuse(fakes3.Failing(status, code))
		for _, err := range lookFor(t.Context(), s, "k") {
			require.ErrorIs(t, err, objstore.ErrDenied)
		}
	}
}

func TestAGatewaysAnswerSaysNothingAboutAnObjectInGCS(t *testing.T) {
	var body atomic.Value
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusNotFound)
		_, _ = io.WriteString(w, body.Load().(string))
	}))
	defer server.Close()
	t.Setenv("STORAGE_EMULATOR_HOST", server.Listener.Addr().String())
	t.Setenv("GCE_METADATA_HOST", server.Listener.Addr().String())
	bucket, err := gcsblob.OpenBucket(t.Context(), &gcp.HTTPClient{Client: *server.Client()}, "b", nil)
	require.NoError(t, err)
	s := newStore(t, bucket)
	defer s.Close()
	body.Store("404 page not found")
	requireTransient(t, s)
	body.Store(`{"error": {"code": 404, "message": "No such object: b/k", "errors": [{"reason": "notFound"}]}}`)
	requireAbsent(t, s, "k")
}

func TestAGatewayOrAFailedNameLookupSaysNothingAboutAnObjectInAzure(t *testing.T) {
	requireTransient(t, openAzure(t, http.NotFoundHandler()))
	requireAbsent(t, openAzure(t, newFakeAzure()), "k")

	options := &container.ClientOptions{}
	options.Retry.MaxRetries = -1
	options.Transport = &http.Client{Transport: &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) {
		return nil, &net.DNSError{Err: "no such host", IsNotFound: true}
	}}}
	client, err := container.NewClientWithNoCredential("http://account.invalid/box", options)
	require.NoError(t, err)
	bucket, err := azureblob.OpenBucket(t.Context(), client, nil)
	require.NoError(t, err)
	requireTransient(t, newStore(t, bucket))
}
