package cloudstore_test

import (
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/cloud"
)

func TestAResponseThatIsCutOffAfterItsStatusIsTransient(t *testing.T) {
	f := newFakeS3(t)
	var quarters atomic.Int64 // of a body that arrive
	cutting := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		whole := httptest.NewRecorder()
		f.ServeHTTP(whole, r)
		w.WriteHeader(whole.Code)
		if whole.Body.Len() == 0 {
			return
		}
		_, _ = w.Write(whole.Body.Next(whole.Body.Len() * int(quarters.Load()) / 4))
		w.(http.Flusher).Flush()
		panic(http.ErrAbortHandler)
	}))
	defer cutting.Close()
	store, err := cloud.Open(t.Context(), "s3://b?endpoint="+cutting.URL, cloud.Options{})
	require.NoError(t, err)
	var batch []string
	for i := range cloud.MinDeleteBatch {
		batch = append(batch, strconv.Itoa(i))
	}
	for n := range int64(4) {
		quarters.Store(n)
		require.NoError(t, store.Put(t.Context(), "key", []byte("some bytes")))
		_, err = store.List(t.Context(), objstore.ListRequest{})
		require.ErrorIs(t, err, objstore.ErrTransient)
		_, err = store.Get(t.Context(), "key")
		require.ErrorIs(t, err, objstore.ErrTransient)
		require.ErrorIs(t, store.Delete(t.Context(), batch...), objstore.ErrTransient)
	}
	require.NoError(t, store.Close())
}

func TestCloseEndsTheConnectionsToS3(t *testing.T) {
	var open atomic.Int64
	server := httptest.NewUnstartedServer(http.HandlerFunc(newFakeS3(t).ServeHTTP))
	server.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		switch state {
		case http.StateNew:
			open.Add(1)
		case http.StateClosed:
			open.Add(-1)
		}
	}
	server.Start()
	defer server.Close()
	store, err := cloud.Open(t.Context(), "s3://b?endpoint="+server.URL, cloud.Options{})
	require.NoError(t, err)
	require.NoError(t, objstore.Probe(t.Context(), store))
	require.Positive(t, open.Load())
	require.NoError(t, store.Close())
	require.Eventually(t, func() bool { return open.Load() == 0 }, time.Minute, time.Millisecond)
}
