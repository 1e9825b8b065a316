package etcd_test

import (
	"context"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/peer"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/etcd"
)

// mutedConn drops what it receives while muted, and stays open.
type mutedConn struct {
	net.Conn
	muted func() bool
}

func (c mutedConn) Read(p []byte) (int, error) {
	for {
		if n, err := c.Conn.Read(p); err != nil || !c.muted() {
			return n, err
		}
	}
}

// withMuting returns a configuration whose members can be muted, and in which no timeout ends the wait for them.
func withMuting(config etcd.Config, muted *[3]atomic.Bool) etcd.Config {
	config.Timeout = time.Hour
	config.DialOptions = []grpc.DialOption{
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: time.Hour}),
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
			return mutedConn{conn, muted[slices.Index(config.Endpoints, address)].Load}, err
		}),
	}
	return config
}

func openUntilCleanup(ctx context.Context, t *testing.T, config etcd.Config) *meta.Log {
	backend, err := etcd.Open(ctx, config)
	require.NoError(t, err)
	t.Cleanup(func() { _ = backend.Close() })
	log, err := meta.Open(ctx, backend, meta.Options{})
	require.NoError(t, err)
	t.Cleanup(func() { _ = log.Close() })
	return log
}

func TestAMemberThatFallsSilentIsLeftOutWithoutWaitingForATimeout(t *testing.T) {
	c := startCluster(t, 3, nil)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	var muted [3]atomic.Bool
	config := c.config("silent")
	other := openUntilCleanup(ctx, t, config)
	log := openUntilCleanup(ctx, t, withMuting(config, &muted))
	for member := range 2 { // which leaves one
		muted[member].Store(true)
		for range 4 {
			_, err := log.Do(ctx, meta.PutKv{Key: "own", Value: []byte("v")})
			require.NoError(t, err)
			_, err = other.Do(ctx, meta.PutKv{Key: "other", Value: []byte("v")})
			require.NoError(t, err)
			_, err = log.WaitApplied(ctx, other.View().Index())
			require.NoError(t, err)
		}
	}
}

func TestAWatchThatASilentMemberNeverConfirmedMovesToAnother(t *testing.T) {
	c := startCluster(t, 3, nil)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	other := openUntilCleanup(ctx, t, c.config("unconfirmed"))

	var muted [3]atomic.Bool
	var once sync.Once
	config := withMuting(c.config("unconfirmed"), &muted)
	muteFirstWatch := func(
		ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption,
	) (grpc.ClientStream, error) {
		stream, err := open(ctx, desc, conn, method, options...)
		if err == nil && desc.StreamName == "Watch" {
			member, _ := peer.FromContext(stream.Context())
			once.Do(func() { muted[slices.Index(config.Endpoints, member.Addr.String())].Store(true) })
		}
		return stream, err
	}
	config.DialOptions = append(config.DialOptions, grpc.WithChainStreamInterceptor(muteFirstWatch))
	backend, err := etcd.Open(ctx, config)
	require.NoError(t, err)
	defer func() { _ = backend.Close() }()

	for range 4 { // more than the notices of the watch's own end and start
		_, err := other.Do(ctx, meta.PutKv{Key: "other", Value: []byte("v")})
		require.NoError(t, err)
		select {
		case <-backend.Notify():
		case <-ctx.Done():
			t.Fatal("no notice of an entry")
		}
	}
}

func TestAnEtcdThatNeverCompactedIsRecognised(t *testing.T) {
	c := startCluster(t, 1, nil)
	admin := c.admin()
	written, err := admin.Put(t.Context(), "key", "value")
	require.NoError(t, err)
	compacts, err := etcd.Compacts(t.Context(), c.config("history"))
	require.NoError(t, err)
	require.False(t, compacts)
	_, err = admin.Compact(t.Context(), written.Header.Revision)
	require.NoError(t, err)
	compacts, err = etcd.Compacts(t.Context(), c.config("history"))
	require.NoError(t, err)
	require.True(t, compacts)
}
