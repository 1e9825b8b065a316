package serverstore

import (
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/objstore"
)

func TestToolsRepeatCallsThatTheStoreFailsForAWhile(t *testing.T) {
	for name, value := range map[string]string{
		"AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_EC2_METADATA_DISABLED": "true", "AWS_MAX_ATTEMPTS": "1",
	} {
		t.Setenv(name, value)
	}
	var calls atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Connection", "close")
		switch {
		case calls.Add(1)%3 != 0:
			w.WriteHeader(http.StatusInternalServerError)
		case r.URL.Query().Has("list-type"):
			_, _ = io.WriteString(w, "<ListBucketResult></ListBucketResult>")
		}
	}))
	defer server.Close()
	url := "s3://bucket?region=x&use_path_style=true&endpoint=" + server.URL
	reader, err := ReadObjects(t.Context(), url)
	require.NoError(t, err)
	_, err = reader.List(t.Context(), objstore.ListRequest{})
	require.NoError(t, err)
	require.NoError(t, reader.Close())
	writer, err := WriteObjects(t.Context(), url)
	require.NoError(t, err)
	require.NoError(t, writer.Put(t.Context(), "key", []byte("value")))
	require.NoError(t, writer.Close())
	require.EqualValues(t, 6, calls.Load())
}
