package serverstore

import (
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/testing/fakes3"
	"github.com/tidemark-io/tidemark/objstore"
)

func TestToolsRepeatCallsThatTheStoreFailsForAWhile(t *testing.T) {
	t.Setenv("AWS_MAX_ATTEMPTS", "1")
	var calls atomic.Int32
	server := fakes3.New(fakes3.Options{}).Start(t)
	server.Refuse(func(*http.Request) (int, string) {
		if calls.Add(1)%3 != 0 {
			return http.StatusInternalServerError, "InternalError"
		}
		return 0, ""
	})
	url := server.StoreURL()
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
