package cluster

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/clusterstatus"
	"github.com/tidemark-io/tidemark/interop/server"
)

var (
	install server.Install
	program string
)

func TestMain(m *testing.M) {
	if member := os.Getenv(etcdMemberVariable); member != "" {
		runEtcdMember(member)
	}
	dir, err := os.MkdirTemp("", "tidemark-cluster-")
	defer func() { _ = os.RemoveAll(dir) }()
	if err == nil {
		install, err = server.Installed()
	}
	if err == nil {
		program, err = server.BuildTidemark(install, dir)
	}
	if err != nil {
		panic(err)
	}
	m.Run()
}

type fixture struct {
	*Cluster
	t     testing.TB
	ctx   context.Context
	admin *kadm.Client
}

// prepare returns a cluster whose nodes are not started. The tests mostly wait for timeouts, so they run in parallel.
func prepare(t *testing.T, o Options) *fixture {
	t.Parallel()
	return newFixture(t, o)
}

func newFixture(t testing.TB, o Options) *fixture {
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute+outage(t))
	t.Cleanup(cancel)
	o.Install, o.Binary, o.Dir = install, cmp.Or(o.Binary, program), t.TempDir()
	o.Args = append(o.Args, "--offsets.topic.num.partitions=3", "--transaction.state.log.num.partitions=3", "--wal.batch_interval=20ms")
	c, err := New(ctx, o)
	t.Cleanup(c.Close)
	require.NoError(t, err)
	f := &fixture{Cluster: c, t: t, ctx: ctx}
	f.admin = kadm.NewClient(f.client())
	return f
}

func (f *fixture) startAll() *fixture {
	f.t.Cleanup(func() {
		for _, n := range f.Nodes {
			if out := n.Output(); f.t.Failed() {
				f.t.Logf("node %d:\n%s", n.ID, out[max(0, len(out)-5000):])
			}
		}
	})
	f.must(f.Start(f.ctx, f.Nodes...))
	return f
}

func (f *fixture) must(err error) {
	f.t.Helper()
	require.NoError(f.t, err)
}

func (f *fixture) options() []kgo.Opt {
	return []kgo.Opt{
		kgo.SeedBrokers(f.Addrs()...), kgo.MetadataMinAge(50 * time.Millisecond), kgo.FetchMaxWait(200 * time.Millisecond),
		kgo.ProduceRequestTimeout(time.Second), kgo.RequestTimeoutOverhead(2 * time.Second),
		kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }),
	}
}

func (f *fixture) client(o ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(f.options(), o...)...)
	f.must(err)
	f.t.Cleanup(client.Close)
	return client
}

// cli runs a command against the cluster and returns its output.
func (f *fixture) cli(stdin string, args ...string) string {
	f.t.Helper()
	command := exec.CommandContext(f.ctx, program, args...)
	command.Env = append(os.Environ(), "TIDEMARK_SERVER="+strings.Join(f.Addrs(), ","))
	command.Stdin = strings.NewReader(stdin)
	return f.output(command)
}

func (f *fixture) output(command *exec.Cmd) string {
	f.t.Helper()
	var stderr bytes.Buffer
	command.Stderr = &stderr
	out, err := command.Output()
	require.NoError(f.t, err, "%s%s", out, &stderr)
	return string(out)
}

// partition describes a topic's first partition, once it has a leader.
func (f *fixture) partition(topic string) (p kadm.PartitionDetail) {
	require.Eventually(f.t, func() bool {
		m, _ := f.admin.Metadata(f.ctx, topic)
		p = m.Topics[topic].Partitions[0]
		return p.Leader > 0
	}, time.Minute, 60*time.Millisecond)
	return p
}

func (f *fixture) leader(topic string) *Node { return f.Nodes[f.partition(topic).Leader-1] }

// awaitFailover waits until another node has seen everything move away from n.
func (f *fixture) awaitFailover(n *Node) {
	f.t.Helper()
	_, err := f.Nodes[n.ID%3].Await(f.ctx, func(s *clusterstatus.Status) bool {
		gone := s.Nodes[n.ID-1]
		return !gone.Active() && gone.Leaders+s.OfflineBuckets == 0
	})
	f.must(err)
}

func (f *fixture) heal() {
	for _, n := range f.Nodes {
		n.Listener.Heal()
		n.Flight.Heal()
		n.Etcd.Heal()
		n.Store.Heal()
	}
}

func (f *fixture) metrics(n *Node) string { return f.get("http://" + n.HTTPAddr() + "/metrics") }

func (f *fixture) get(url string) string {
	resp, err := (&http.Client{Timeout: time.Minute}).Get(url)
	f.must(err)
	text, err := io.ReadAll(resp.Body)
	f.must(cmp.Or(err, resp.Body.Close()))
	return string(text)
}

// outage is by how much INTEROP_OUTAGE, such as 6m, prolongs the outage of the store.
func outage(t testing.TB) time.Duration {
	d, err := time.ParseDuration(cmp.Or(os.Getenv("INTEROP_OUTAGE"), "0s"))
	require.NoError(t, err)
	return d
}
