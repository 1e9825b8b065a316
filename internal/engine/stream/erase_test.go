package stream_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog/catalogtest"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/mem"
)

func TestPurgeAndEraseLeaveNoTrimmedRecordInTheStore(t *testing.T) {
	for streams := 1; streams <= 2; streams++ { // an object of the stream's own, and one that two share
		synctest.Test(t, func(t *testing.T) {
			ctx, store := t.Context(), mem.New()
			engine, err := stream.Open(ctx, stream.Options{
				Catalog: catalogtest.NewMemory(time.Now), Node: 1, Cluster: "c", WAL: store, Data: store, Proof: time.Now,
			})
			require.NoError(t, err)
			defer func() { require.NoError(t, engine.Close(ctx)) }()
			first, err := engine.CreateStreams(ctx, streams)
			require.NoError(t, err)
			var s *stream.Stream
			for i := range streams {
				s, err = engine.OpenStream(ctx, first+catalog.StreamID(i), 1)
				require.NoError(t, err)
				for _, payload := range []string{[]string{"other", "trimmed"}[(i+streams)%2], "retained"} {
					_, err := s.Append(ctx, 1, []byte(payload))
					require.NoError(t, err)
				}
			}
			contents := func() string {
				var all strings.Builder
				for object, err := range objstore.Objects(ctx, store.List, "") {
					require.NoError(t, err)
					data, err := store.Get(ctx, object.Key)
					require.NoError(t, err)
					all.Write(data)
				}
				return all.String()
			}
			require.NoError(t, s.Trim(ctx, 1))
			require.Contains(t, contents(), "trimmed")

			require.NoError(t, engine.Purge(ctx, s.ID()))
			left, err := engine.Erase(ctx)
			require.NoError(t, err)
			require.Empty(t, left)
			require.NotContains(t, contents(), "trimmed")
			require.Equal(t, streams, strings.Count(contents(), "retained"))
		})
	}
}

func TestEraseDeletesAWALObjectWhosePutArrivedAgainAfterItsDeletion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, store := t.Context(), mem.New()
		engine, err := stream.Open(ctx, stream.Options{
			Catalog: catalogtest.NewMemory(time.Now), Node: 1, Cluster: "c", WAL: store, Data: store, Proof: time.Now,
		})
		require.NoError(t, err)
		defer func() { require.NoError(t, engine.Close(ctx)) }()
		id, err := engine.CreateStreams(ctx, 1)
		require.NoError(t, err)
		s, err := engine.OpenStream(ctx, id, 1)
		require.NoError(t, err)
		for range 2 {
			_, err := s.Append(ctx, 1, make([]byte, 1000))
			require.NoError(t, err)
		}
		logged, err := objstore.ListAll(ctx, store.List, format.WALPrefix{Cluster: "c", Node: 1}.String())
		require.NoError(t, err)
		late := logged[len(logged)-1].Key
		data, err := store.Get(ctx, late)
		require.NoError(t, err)
		_, err = engine.Erase(ctx)
		require.NoError(t, err)

		require.NoError(t, store.PutIfAbsent(ctx, late, data))
		left, err := engine.Erase(ctx)
		require.NoError(t, err)
		require.Empty(t, left)
		_, err = store.Head(ctx, late)
		require.ErrorIs(t, err, objstore.ErrNotFound)
	})
}
