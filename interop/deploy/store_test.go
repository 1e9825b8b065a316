//go:build peers

package deploy

import (
	"io"
	"log"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/server"
)

// store is a bucket of SeaweedFS that pods can reach, through a proxy that can fail.
type store struct {
	url string
	// silent leaves every request without an answer.
	silent atomic.Bool
	// denyFiles refuses to store the data files of lakes, and the snapshots of primary-key tables.
	denyFiles atomic.Bool
}

// startStore also puts the keys into the environment, where the manual's commands take them from.
func startStore(t *testing.T) *store {
	seaweed, err := server.NewSeaweed(install, t.TempDir())
	require.NoError(t, err)
	require.NoError(t, seaweed.Start(t.Context()))
	t.Cleanup(func() { require.NoError(t, seaweed.Kill()) })
	_, err = server.MakeSeaweedBucket(t.Context(), seaweed.Addr(), "tidemark")
	require.NoError(t, err)

	listener := listenForPods(t)
	s := &store{url: "s3://tidemark?endpoint=http://" + listener.Addr().String()}
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: seaweed.Addr()})
	proxy.ErrorLog = log.New(io.Discard, "", 0)
	front := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		isFile := strings.HasSuffix(r.URL.Path, ".parquet") || strings.HasSuffix(r.URL.Path, ".sst")
		switch {
		case s.silent.Load():
			_, _ = io.Copy(io.Discard, r.Body) // only then does the server notice that the client has gone
			<-r.Context().Done()
		case s.denyFiles.Load() && r.Method != http.MethodGet && isFile:
			http.Error(w, "<Error><Code>AccessDenied</Code></Error>", http.StatusForbidden)
		default:
			proxy.ServeHTTP(w, r)
		}
	})}
	go func() { _ = front.Serve(listener) }()
	t.Cleanup(func() { _ = front.Close() })

	t.Setenv("STORE", s.url)
	t.Setenv("AWS_REGION", "us-east-1")
	t.Setenv("AWS_ACCESS_KEY_ID", server.SeaweedClient().AccessKey)
	t.Setenv("AWS_SECRET_ACCESS_KEY", server.SeaweedClient().SecretKey)
	return s
}
