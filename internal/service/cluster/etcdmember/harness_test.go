package etcdmember

import (
	"context"
	"crypto/tls"
	"flag"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/tidemark-io/tidemark/internal/cli/clusterfiles"
	"github.com/tidemark-io/tidemark/internal/meta/etcd"
	"github.com/tidemark-io/tidemark/internal/service/cluster/quorum"
	"github.com/tidemark-io/tidemark/internal/testing/ports"
)

const timeout = 3 * time.Minute

func TestMain(m *testing.M) {
	// The tests mostly wait for elections, so more run at once than there may be cores.
	if err := flag.Set("test.parallel", "4"); err != nil {
		panic(err)
	}
	m.Run()
}

// voter is a node that runs nothing but its member, in the test's process.
type voter struct {
	t *testing.T
	o Options

	log   *logBuffer
	stop  func() error
	ready chan struct{}
	ended chan struct{}
}

type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *logBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

// newCertificates returns options with the files of a new authority, and a client's configuration for them.
func newCertificates(t *testing.T) (Options, *tls.Config) {
	dir := t.TempDir()
	_, err := clusterfiles.Init(clusterfiles.Options{
		Dir: dir, Nodes: []string{"127.0.0.1"}, Now: time.Now(), Lifetime: 1000 * time.Hour,
	})
	require.NoError(t, err)
	cert := filepath.Join(dir, "127.0.0.1", "etcd.pem")
	o := Options{CACert: filepath.Join(dir, "127.0.0.1", "etcd-ca.pem"), Cert: cert, Key: cert}
	config, err := etcd.ParseURL("etcds://127.0.0.1/test", etcd.Credentials{CACert: o.CACert, Cert: cert, Key: cert})
	require.NoError(t, err)
	return o, config.TLS
}

// newVoters returns voters that are not started.
func newVoters(t *testing.T, count int) []*voter {
	t.Parallel()
	o, config := newCertificates(t)
	o.Quorum = &quorum.Client{TLS: config}
	var all []*voter
	for i := range count {
		o.Node = int32(i + 1)
		o.Dir = filepath.Join(t.TempDir(), "etcd")
		o.Quorum.Voters = append(o.Quorum.Voters, quorum.Voter{Node: o.Node, Address: ports.Range(t, 2)})
		all = append(all, &voter{t: t, o: o})
	}
	return all
}

func (v *voter) options() Options {
	v.log = &logBuffer{}
	o := v.o
	o.Log = slog.New(slog.NewTextHandler(io.MultiWriter(v.log, v.t.Output()), nil)).With("on", o.Node)
	return o
}

func (v *voter) launch() {
	ctx, cancel := context.WithCancel(context.Background())
	ready, ended := make(chan struct{}), make(chan struct{})
	o := v.options()
	var result error
	go func() {
		defer close(ended)
		result = Run(ctx, o, func(ctx context.Context) error {
			close(ready)
			<-ctx.Done()
			return nil
		})
	}()
	stop := func() error {
		cancel()
		<-ended
		return result
	}
	v.t.Cleanup(func() { _ = stop() })
	v.ready, v.ended, v.stop = ready, ended, stop
}

func (v *voter) awaitReady() {
	v.t.Helper()
	select {
	case <-v.ready:
	case <-v.ended:
		v.t.Fatalf("node %d has ended: %v", v.o.Node, v.stop())
	case <-time.After(timeout):
		v.t.Fatalf("node %d is not ready", v.o.Node)
	}
}

func (v *voter) awaitError() error {
	v.t.Helper()
	select {
	case <-v.ended:
	case <-time.After(timeout):
		v.t.Fatalf("node %d goes on", v.o.Node)
	}
	return v.stop()
}

// requireWaits checks that the voter waits for a reason, and has created nothing.
func (v *voter) requireWaits(reason string) {
	v.t.Helper()
	require.Eventually(v.t, func() bool { return strings.Contains(v.log.String(), reason) }, timeout, 10*time.Millisecond)
	require.NoDirExists(v.t, filepath.Join(v.o.Dir, "member"))
}

func start(voters ...*voter) {
	for _, v := range voters {
		v.launch()
	}
	for _, v := range voters {
		v.awaitReady()
	}
}

func stop(voters ...*voter) {
	for _, v := range voters {
		require.NoError(v.t, v.stop())
	}
}

func wipe(voters ...*voter) {
	for _, v := range voters {
		require.NoError(v.t, os.RemoveAll(v.o.Dir))
	}
}

func (v *voter) address() string { return v.o.Quorum.Voters[v.o.Node-1].Address }

// call retries a request to this voter alone, since elections fail some.
func (v *voter) call(f func(context.Context, *clientv3.Client) error) {
	v.t.Helper()
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{v.address()}, TLS: v.o.Quorum.TLS, Logger: zap.NewNop()})
	require.NoError(v.t, err)
	defer func() { _ = client.Close() }()
	require.Eventually(v.t, func() bool { return f(v.t.Context(), client) == nil }, timeout, 10*time.Millisecond)
}

func (v *voter) put(value string) {
	v.call(func(ctx context.Context, c *clientv3.Client) error {
		_, err := c.Put(ctx, "key", value)
		return err
	})
}

func (v *voter) get() (value string) {
	v.call(func(ctx context.Context, c *clientv3.Client) error {
		got, err := c.Get(ctx, "key")
		if err == nil && len(got.Kvs) > 0 {
			value = string(got.Kvs[0].Value)
		}
		return err
	})
	return value
}

// requireWhole checks that all voters have a vote and the value.
func requireWhole(voters []*voter, value string) {
	t := voters[0].t
	t.Helper()
	for _, v := range voters {
		require.Equal(t, value, v.get(), "node %d", v.o.Node)
	}
	require.Eventually(t, func() bool {
		status := voters[0].o.Quorum.Status(t.Context())
		return len(status.Voters) == len(voters) && status.Size == len(voters) && status.MayFail == len(voters)/2
	}, timeout, 50*time.Millisecond)
}

func (v *voter) savedIdentity() string {
	text, err := os.ReadFile(filepath.Join(v.o.Dir, identityFile))
	require.NoError(v.t, err)
	return string(text)
}
