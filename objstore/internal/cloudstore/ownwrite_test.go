package cloudstore_test

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/cloud"
)

// repeating serves each conditional write twice and answers with the second result, as a client sees a retry after a lost reply.
func repeating(serve http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if r.Header.Get("If-None-Match") != "" {
			r.Body = io.NopCloser(bytes.NewReader(body))
			serve(httptest.NewRecorder(), r)
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		serve(w, r)
	}
}

func TestAConditionalWriteWhoseReplyWasLostSucceeds(t *testing.T) {
	s3 := httptest.NewServer(repeating(newFakeS3(t).ServeHTTP))
	defer s3.Close()
	onS3, err := cloud.Open(t.Context(), "s3://b/prefix?endpoint="+s3.URL, cloud.Options{PartBytes: cloud.MinPartBytes})
	require.NoError(t, err)
	for _, s := range []*cloud.Store{onS3, openAzure(t, repeating(newFakeAzure().ServeHTTP))} {
		require.NoError(t, objstore.Probe(t.Context(), s))
		upload := func(key string, size int) error {
			up, err := s.Create(t.Context(), key)
			require.NoError(t, err)
			_, err = up.Write(make([]byte, size))
			require.NoError(t, err)
			return up.Finish()
		}
		for _, want := range []error{nil, objstore.ErrExists} { // another call's object is not ours, even with the same bytes
			require.ErrorIs(t, s.PutIfAbsent(t.Context(), "put", []byte("x")), want, s.String())
			require.ErrorIs(t, upload("small", 1), want, s.String())
			require.ErrorIs(t, upload("in-parts", cloud.MinPartBytes+1), want, s.String())
		}
		require.NoError(t, s.Close())
	}
}
