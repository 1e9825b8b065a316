package etcd_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"google.golang.org/grpc"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/etcd"
)

func TestTheHistoryOfOtherApplicationsIsCompactedOnlyOnRequest(t *testing.T) {
	c, ctx := startCluster(t, 1, nil), t.Context()
	admin := c.admin()
	for name, want := range map[string]error{"shared": nil, "own?compact=true": rpctypes.ErrCompacted} {
		theirs, err := admin.Put(ctx, "/other", name)
		require.NoError(t, err)
		config, err := etcd.ParseURL("etcd://"+c.endpoints()[0]+"/"+name, etcd.Credentials{})
		require.NoError(t, err)
		config.ClusterID = "c"
		b, err := etcd.Open(ctx, config)
		require.NoError(t, err)
		for i := range uint64(2) {
			require.NoError(t, b.Append(ctx, i+1, []byte("entry")))
			require.NoError(t, b.PutSnapshot(ctx, i+1, []byte("snapshot")))
		}
		_, err = b.Truncate(ctx)
		require.NoError(t, errors.Join(err, b.Close()))
		_, err = admin.Get(ctx, "/other", clientv3.WithRev(theirs.Header.Revision))
		require.Equal(t, want, err)
	}
}

func TestANodeRetakesItsLeaseAfterEtcdWasOutOfSpace(t *testing.T) {
	c := startCluster(t, 1, nil)
	admin, config := c.admin(), nodeConfig(c, t.TempDir(), 1)
	config.HTTP = "127.0.0.1:0"
	n := startNode(t, config)
	awaitReadiness := func(status int, lost bool) {
		require.Eventually(t, func() bool {
			resp, err := http.Get(fmt.Sprintf("http://%s/readyz", n.Addrs().HTTP))
			if err != nil {
				return false
			}
			defer func() { _ = resp.Body.Close() }()
			body, _ := io.ReadAll(resp.Body)
			return resp.StatusCode == status && strings.Contains(string(body), "the lease in etcd is lost") == lost
		}, time.Minute, 20*time.Millisecond)
	}
	_, err := c.members[0].Server.Alarm(t.Context(), &pb.AlarmRequest{
		Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_NOSPACE, MemberID: uint64(c.members[0].Server.MemberID()),
	})
	require.NoError(t, err)
	(&storage{c: c, admin: admin}).expireLeases()
	awaitReadiness(http.StatusServiceUnavailable, true)
	_, err = admin.AlarmDisarm(t.Context(), &clientv3.AlarmMember{})
	require.NoError(t, err)
	awaitReadiness(http.StatusOK, false)
	live, err := admin.Get(t.Context(), "/tidemark/prod/claim/live/1")
	require.NoError(t, err)
	require.Len(t, live.Kvs, 1)
}

// withPassword starts an etcd that requires a login. It returns a config for it, and a function that sets that user's password.
func withPassword(t *testing.T) (etcd.Config, func(password string)) {
	c, ctx := startCluster(t, 1, func(config *embed.Config) { config.BcryptCost = 4 }), t.Context()
	admin, must := c.admin(), func(_ any, err error) { require.NoError(t, err) }
	for _, user := range []string{"root", "tidemark"} {
		must(admin.UserAdd(ctx, user, "secret"))
		must(admin.UserGrantRole(ctx, user, "root"))
	}
	must(admin.AuthEnable(ctx))
	root, err := clientv3.New(clientv3.Config{Endpoints: c.endpoints(), Username: "root", Password: "secret"})
	require.NoError(t, err)
	t.Cleanup(func() { _ = root.Close() })
	config := c.config("auth")
	config.Username, config.Password = "tidemark", "secret"
	return config, func(password string) { must(root.UserChangePassword(ctx, "tidemark", password)) }
}

// onLogin calls f before each login, which fails if f does.
func onLogin(f func(context.Context) error) []grpc.DialOption {
	return []grpc.DialOption{grpc.WithChainUnaryInterceptor(
		func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			if strings.HasSuffix(method, "/Authenticate") {
				if err := f(ctx); err != nil {
					return err
				}
			}
			return invoke(ctx, method, req, reply, cc, opts...)
		})}
}

func TestAStartOutlastsALoginTimeoutAndRenewalsNeedNoLogin(t *testing.T) {
	config, _ := withPassword(t)
	var logins atomic.Int64
	config.TTL, config.DialOptions = 3*time.Second, onLogin(func(ctx context.Context) error {
		if logins.Add(1) == 1 {
			<-ctx.Done()
		}
		return ctx.Err()
	})
	b, err := etcd.Open(t.Context(), config)
	require.NoError(t, err)
	defer func() { _ = b.Close() }()
	claim, err := b.Claim(t.Context(), "k", nil)
	require.NoError(t, err)
	before := logins.Load()
	const renewals = 5
	for range renewals {
		last := claim.Proved()
		require.Eventually(t, func() bool { return claim.Proved().After(last) }, time.Minute, 10*time.Millisecond)
	}
	require.Less(t, logins.Load()-before, int64(renewals))
}

func TestAChangedPasswordDelaysChangesAndStopsNothing(t *testing.T) {
	config, setPassword := withPassword(t)
	refused, refuse := context.WithCancelCause(t.Context())
	l := openLog(t, config, meta.Options{Events: meta.Events{Retrying: func(e meta.RetryEvent) { refuse(e.Err) }}})
	setPassword("other")
	done := make(chan error, 1)
	go func() {
		_, err := l.Do(t.Context(), meta.PutKv{Key: "k", Value: []byte("v")})
		refuse(err)
		done <- err
	}()
	<-refused.Done()
	require.ErrorContains(t, context.Cause(refused), "restart with the new credentials")
	setPassword("secret")
	require.NoError(t, <-done)
}
