package command

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/testing/ports"
)

// deployment is where a server has its objects and its metadata, and what the model does to it.
type deployment struct {
	size int
	etcd etcdKind
	// hasStore puts the object store outside the data directories.
	hasStore bool
	// hasNoTable leaves out the ingestion, so that no store has a copy of the metadata.
	hasNoTable bool
	// procedures run in random order, and then last, which changes the deployment.
	procedures []procedure
	last       *procedure
}

type etcdKind int

const (
	noEtcd etcdKind = iota
	embeddedEtcd
	outsideEtcd
)

// modelServer is a single node or a cluster in this process.
type modelServer struct {
	t           *testing.T
	nodes       []*modelNode
	store       string // a URL, or empty
	outsideEtcd *modelEtcd
}

type modelNode struct {
	config, data       string
	kafka, flight, web string
	log                *lockedBuffer
	stop               func() int
}

func (n *modelNode) registry() string { return "http://" + n.web + "/registry" }

func startModelServer(t *testing.T, d deployment) *modelServer {
	s := &modelServer{t: t}
	var shared string
	if d.hasStore {
		s.store = "file://" + t.TempDir()
		shared = fmt.Sprintf("store: %s\nstore.shared: %t\n", s.store, d.etcd != noEtcd)
	}
	switch d.etcd {
	case embeddedEtcd:
		shared += embeddedEtcdSettings(t, d.size)
	case outsideEtcd:
		s.outsideEtcd = startModelEtcd(t)
		shared += fmt.Sprintf("meta-url: etcd://%s/model\nmirror-secret: %s\n", s.outsideEtcd.client.Host, strings.Repeat("secret", 10))
	}
	for id := 1; id <= d.size; id++ {
		root := t.TempDir()
		n := &modelNode{
			config: filepath.Join(root, "tidemark.yaml"), data: filepath.Join(root, "data"),
			kafka: unusedAddress(t), flight: unusedAddress(t), web: unusedAddress(t),
		}
		require.NoError(t, os.WriteFile(n.config, fmt.Appendf(nil, "node.id: %d\ndata-dir: %s\n%s", id, n.data, shared), 0o600))
		s.nodes = append(s.nodes, n)
	}
	s.start()
	return s
}

func embeddedEtcdSettings(t *testing.T, size int) string {
	out := filepath.Join(t.TempDir(), "cluster")
	done(t, "", "cluster", "init", "--nodes", "127.0.0.1", "--out", out) // for its certificates
	var voters []string
	for id := 1; id <= size; id++ {
		voters = append(voters, fmt.Sprint(id, "=", unusedAddress(t)))
	}
	return fmt.Sprintf("etcd-voters: [%s]\nmeta-cacert: %[2]s-ca.pem\nmeta-cert: %[2]s.pem\nmeta-key: %[2]s.pem\n",
		strings.Join(voters, ", "), filepath.Join(out, "127.0.0.1", "etcd"))
}

// unusedAddress is for a server that has to keep its address when it restarts. The next port is unused too, as etcd needs it.
func unusedAddress(t *testing.T) string {
	address, err := ports.Reserve(2)
	require.NoError(t, err)
	return address
}

// start returns once all nodes are ready, and a cluster is healthy.
func (s *modelServer) start(flags ...string) {
	s.startNodes(s.nodes, flags...)
	s.awaitHealthy()
}

func (s *modelServer) startNodes(nodes []*modelNode, flags ...string) {
	var outputs []*lockedBuffer
	for _, n := range nodes {
		var out *lockedBuffer
		out, n.log, n.stop = background(s.t, append([]string{
			"serve", "--config", n.config, "--kafka-listen", n.kafka, "--flight-listen", n.flight, "--http-listen", n.web, "--postgres-listen", "off",
			"--sql=false", "--offsets.topic.num.partitions", "1", "--transaction.state.log.num.partitions", "1",
			"--group.initial.rebalance.delay.ms", "0",
		}, flags...)...)
		outputs = append(outputs, out)
	}
	for i, out := range outputs {
		isReady := assert.Eventually(s.t, func() bool { return strings.Contains(out.String(), "ready\n") }, patience, 10*time.Millisecond)
		require.True(s.t, isReady, nodes[i].log.String())
	}
}

var saysHealthy = regexp.MustCompile(`(?m)^healthy`)

func (s *modelServer) awaitHealthy() {
	if len(s.nodes) == 1 {
		return
	}
	require.EventuallyWithT(s.t, func(t *assert.CollectT) {
		got := tidemark(s.t, "", "cluster", "--server", s.nodes[0].kafka)
		require.Regexp(t, saysHealthy, got.Out, got.Err)
	}, patience, 100*time.Millisecond)
}

func (s *modelServer) stopNodes(nodes ...*modelNode) {
	var stopping sync.WaitGroup
	for _, n := range nodes {
		stopping.Go(func() { n.stop() })
	}
	stopping.Wait()
	for _, n := range nodes {
		require.Equal(s.t, ExitOK, n.stop(), n.log.String())
	}
}

func (s *modelServer) ask(args ...string) string {
	return done(s.t, "", append(args, "--server", s.nodes[0].kafka)...)
}

// execute runs a command for stopped servers on the machine of a node.
func (s *modelServer) execute(n *modelNode, args ...string) string {
	return done(s.t, "", append(args, "--config", n.config, "--execute")...)
}
