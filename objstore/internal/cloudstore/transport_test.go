package cloudstore

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
)

func TestTheTransportOfGCSDoesNotShareAConnection(t *testing.T) {
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.EnableHTTP2 = true
	server.TLS = &tls.Config{NextProtos: []string{"h2", "http/1.1"}}
	server.StartTLS()
	defer server.Close()
	sockets := &connections{}
	defer sockets.close()
	transport := sockets.transport()
	transport.TLSClientConfig = &tls.Config{RootCAs: x509.NewCertPool()}
	transport.TLSClientConfig.RootCAs.AddCert(server.Certificate())
	response, err := (&http.Client{Transport: transport}).Get(server.URL)
	require.NoError(t, err)
	require.NoError(t, response.Body.Close())
	require.Equal(t, 1, response.ProtoMajor)
}

func TestBurstsOfPutsToAzureReuseTheirConnections(t *testing.T) {
	const burst = 50
	var peers sync.Map
	var arrived sync.WaitGroup
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		peers.Store(r.RemoteAddr, true)
		arrived.Done()
		arrived.Wait()
		w.WriteHeader(http.StatusCreated)
	}))
	defer server.Close()
	t.Setenv("AZURE_STORAGE_ACCOUNT", "account")
	t.Setenv("AZURE_STORAGE_KEY", "a2V5")
	s, err := Open(t.Context(), "azblob://box?protocol=http&localemu=true&domain="+server.Listener.Addr().String(), Options{})
	require.NoError(t, err)
	defer s.Close()
	for range 5 {
		arrived.Add(burst)
		var puts errgroup.Group
		for range burst {
			puts.Go(func() error { return s.Put(t.Context(), "k", []byte("v")) })
		}
		require.NoError(t, puts.Wait())
	}
	connections := 0
	for range peers.Range {
		connections++
	}
	require.Less(t, connections, 2*burst)
}

// handled answers every request itself, so nothing leaves the process.
type handled http.HandlerFunc

func (h handled) RoundTrip(r *http.Request) (*http.Response, error) {
	recorder := httptest.NewRecorder()
	h(recorder, r)
	return recorder.Result(), nil
}

func TestADeleteRemovesTheEmptyFoldersOfGCS(t *testing.T) {
	tokens := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = io.WriteString(w, `{"access_token": "token", "expires_in": 3600}`)
	}))
	defer tokens.Close()
	credentials := filepath.Join(t.TempDir(), "credentials.json")
	require.NoError(t, os.WriteFile(credentials, fmt.Appendf(nil,
		`{"type": "authorized_user", "client_id": "id", "client_secret": "secret", "refresh_token": "refresh", "token_uri": %q}`, tokens.URL), 0o600))
	t.Setenv("GOOGLE_APPLICATION_CREDENTIALS", credentials)
	t.Setenv("GCE_METADATA_HOST", tokens.Listener.Addr().String())
	for isHierarchical, want := range map[bool][]string{
		true:  {"o/a/b/c/1", "storageLayout", "folders/a/b/c/", "folders/a/b/", "o/2"},
		false: {"o/a/b/c/1", "storageLayout", "o/2"},
	} {
		var asked []string
		bucket, folders, err := others.Open(t.Context(), &url.URL{Scheme: "gs", Host: "box"}, handled(func(w http.ResponseWriter, r *http.Request) {
			asked = append(asked, strings.TrimPrefix(r.URL.Path, "/storage/v1/b/box/"))
			if strings.HasSuffix(r.URL.Path, "folders/a/b/") {
				w.WriteHeader(http.StatusConflict)
			}
			_, _ = fmt.Fprintf(w, `{"hierarchicalNamespace": {"enabled": %t}}`, isHierarchical)
		}))
		require.NoError(t, err)
		s := &Store{bucket: bucket, folders: folders, timeout: timeout(DefaultTimeout)}
		require.NoError(t, s.Delete(t.Context(), "a/b/c/1"))
		require.NoError(t, s.Delete(t.Context(), "2"))
		require.Equal(t, want, asked)
		require.NoError(t, s.Close())
	}
}
