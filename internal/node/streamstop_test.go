package node

import (
	"context"
	"net"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

// The start of a server waits for a store that does not answer, for a while; a stop meanwhile ends it at once.
func TestF60_AStopOfAStartThatWaitsForTheObjectStoreEndsIt(t *testing.T) {
	silent, err := net.Listen("tcp", "127.0.0.1:0") // takes connections and says nothing
	require.NoError(t, err)
	t.Setenv("AWS_ACCESS_KEY_ID", "x")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "x")
	backend := metatest.NewMemory("c").Join()
	ctx, stop := context.WithCancel(t.Context())
	asked := make(chan struct{})
	go func() {
		defer close(asked)
		for {
			c, err := silent.Accept()
			if err != nil {
				return
			}
			defer c.Close()
			stop()
		}
	}()
	_, err = Open(ctx, Config{
		DataDir: "/data", FS: memfs.New(), Meta: backend, Kafka: []Listener{{Listen: "127.0.0.1:0"}},
		Store: "s3://bucket?region=x&use_path_style=true&endpoint=http://" + silent.Addr().String(),
	})
	require.ErrorIs(t, err, context.Canceled)
	require.NoError(t, silent.Close())
	<-asked
	require.NoError(t, backend.Close())
}
