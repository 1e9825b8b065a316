package stream_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/objstore/mem"
)

// onNewMetadata runs a test with a new metadata log and an engine's options for it. Only a call that waits in vain reaches the end of ctx.
func onNewMetadata(t *testing.T, test func(ctx context.Context, t *testing.T, log *meta.Log, o stream.Options)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		log, err := meta.Open(ctx, metatest.NewMemory("c").Join(), meta.Options{Node: 1})
		require.NoError(t, err)
		defer func() { require.NoError(t, log.Close()) }()
		store := mem.New()
		test(ctx, t, log, stream.Options{Catalog: meta.NewCatalog(log), Node: 1, Cluster: "c", WAL: store, Data: store, Proof: time.Now})
		require.NoError(t, ctx.Err())
	})
}

func admitStreams(ctx context.Context, t *testing.T, log *meta.Log) {
	member, err := meta.Join(ctx, log, meta.MemberOptions{Node: 1})
	require.NoError(t, err)
	defer member.Close()
	require.NoError(t, member.RaiseLevel(ctx, meta.LevelStreams))
}

func TestOpenOnNewMetadataSaysHowToAdmitStreams(t *testing.T) {
	onNewMetadata(t, func(ctx context.Context, t *testing.T, log *meta.Log, o stream.Options) {
		_, err := stream.Open(ctx, o)
		require.ErrorAs(t, err, new(*meta.LevelError))
		require.ErrorContains(t, err, "Member.RaiseLevel")

		admitStreams(ctx, t, log)
		engine, err := stream.Open(ctx, o)
		require.NoError(t, err)
		require.NoError(t, engine.Close(ctx))
	})
}

func TestOpenRefusesAnAddressThatMetadataCannotStore(t *testing.T) {
	onNewMetadata(t, func(ctx context.Context, t *testing.T, _ *meta.Log, o stream.Options) {
		o.Address = "\xff:1"
		_, err := stream.Open(ctx, o)
		require.ErrorIs(t, err, catalog.ErrInvalidArgument)
	})
}

func TestNeitherOpenNorCloseWaitsForMetadataThatHasStopped(t *testing.T) {
	onNewMetadata(t, func(ctx context.Context, t *testing.T, log *meta.Log, o stream.Options) {
		admitStreams(ctx, t, log)
		engine, err := stream.Open(ctx, o)
		require.NoError(t, err)
		id, err := engine.CreateStreams(ctx, 1)
		require.NoError(t, err)
		s, err := engine.OpenStream(ctx, id, 1)
		require.NoError(t, err)
		_, err = s.Append(ctx, 1, []byte("not uploaded yet"))
		require.NoError(t, err)
		require.NoError(t, log.Close())

		require.ErrorIs(t, engine.Close(ctx), catalog.ErrStopped)
		_, err = stream.Open(ctx, o)
		require.ErrorIs(t, err, catalog.ErrStopped)
		require.ErrorIs(t, err, meta.ErrClosed)
	})
}
