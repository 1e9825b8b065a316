package meta_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
)

// unnotified is a backend whose notifications are lost.
type unnotified struct{ meta.Backend }

func (unnotified) Notify() <-chan struct{} { return nil }

func TestCatchUpNeedsNoNotification(t *testing.T) {
	shared := metatest.NewMemory("c")
	open := func(b meta.Backend) *meta.Log {
		log, err := meta.Open(t.Context(), b, meta.Options{})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, log.Close()) })
		return log
	}
	reader, writer := open(unnotified{shared.Join()}), open(shared.Join())
	_, err := writer.Do(t.Context(), meta.PutKv{Key: "k"})
	require.NoError(t, err)
	require.NoError(t, reader.CatchUp(t.Context()))
	require.Equal(t, writer.View().Index(), reader.View().Index())
}
