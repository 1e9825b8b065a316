package cluster

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/clusterstatus"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/etcd"
)

// stepWriter writes to every partition of a disk topic and an object topic, one record at a time. Unlike a [workload] it leaves the
// processor to the nodes.
type stepWriter struct {
	*fixture
	producer *kgo.Client
	written  []string
}

var stepTopics = []string{"disk", "object"}

func startStepWriter(t *testing.T, args ...string) *stepWriter {
	f := prepare(t, Options{Embedded: true, Args: append(args, "--store", "file://"+t.TempDir(), "--store.shared")}).startAll()
	f.cli("", "topic", "create", "disk", "--partitions=3")
	f.cli("", "topic", "create", "object", "--partitions=3", "--config", "tidemark.storage=object")
	s := &stepWriter{fixture: f, producer: f.client(
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1), kgo.ProduceRequestTimeout(10*time.Second),
	)}
	s.write("start")
	return s
}

func (s *stepWriter) write(value string) {
	for i := range int32(3) {
		for _, topic := range stepTopics {
			s.must(s.producer.ProduceSync(s.ctx, &kgo.Record{Topic: topic, Partition: i, Value: []byte(value)}).FirstErr())
		}
		s.written = append(s.written, value)
	}
	s.t.Logf("%s: %s", time.Now().Format("15:04:05.0"), value)
}

func (s *stepWriter) verify() {
	s.must(s.AwaitHealthy(s.ctx))
	for _, topic := range stepTopics {
		require.ElementsMatch(s.t, s.written, strings.Fields(s.cli("", "consume", topic, "--until-end")))
	}
}

// No lease expires during this test, so only revocations explain its failovers.
func TestAKilledNodeIsReplacedWithoutWaitingForItsLease(t *testing.T) {
	w := startStepWriter(t, "--broker.session.timeout.ms=1h")
	leader := w.etcdLeader()
	w.must(leader.Kill())
	w.write("one-killed")
	w.must(w.Start(w.ctx, leader))

	for _, n := range w.Nodes { // none may see another exit
		w.must(syscall.Kill(n.PID(), syscall.SIGSTOP))
	}
	for _, n := range w.Nodes {
		w.must(n.Kill())
	}
	w.must(w.Start(w.ctx, w.Nodes...))
	w.write("all-killed")
	w.verify()
	require.Regexp(t, `(?m)^tidemark_etcd_wal_sync_seconds_count [1-9]`, w.metrics(leader))
}

// delaySyncs delays each sync of a node until the returned function is called. The journal syncs by its writes.
func (f *fixture) delaySyncs(n *Node, delay time.Duration) (release func()) {
	strace := exec.Command("strace", "-f", "-qq", "-o", os.DevNull, "-p", fmt.Sprint(n.PID()), "-e", "trace=fsync,fdatasync,pwrite64",
		"-e", fmt.Sprint("inject=fsync,fdatasync,pwrite64:delay_enter=", delay.Microseconds()))
	strace.Stderr = f.t.Output()
	f.must(strace.Start())
	release = sync.OnceFunc(func() {
		_ = strace.Process.Kill() // it ends by itself with the node
		_ = strace.Wait()
	})
	f.t.Cleanup(release)
	return release
}

func TestSlowHungAndRestoredDisksLoseNothingAcknowledged(t *testing.T) {
	w := startStepWriter(t)

	n := w.leader("disk")
	release := w.delaySyncs(n, 200*time.Millisecond)
	for range 5 {
		w.write("slow")
	}
	release()
	require.NotContains(t, n.Output(), "the disk does not answer")

	for _, leadsEtcd := range []bool{true, false} {
		n := w.etcdLeader()
		if !leadsEtcd {
			n = w.others(n)[0]
		}
		release = w.delaySyncs(n, time.Hour)
		w.write("hung")
		w.eventually("the node gives up its work", func() bool { return strings.Contains(n.Output(), "the disk does not answer") })
		w.awaitFailover(n)
		release()
		own := w.client(kgo.SeedBrokers(n.Addr()), kgo.RequestRetries(0)).SeedBrokers()[0]
		w.eventually("the node has rejoined, or exited", func() bool {
			status, _ := clusterstatus.Fetch(w.ctx, own) // it is asked again
			return n.Alive() != nil || (status != nil && status.Healthy())
		})
		if n.Alive() != nil { // as a service manager would
			w.must(n.Launch())
		}
		w.must(w.AwaitHealthy(w.ctx))
	}

	n = w.leader("disk")
	old := filepath.Join(t.TempDir(), "copy")
	w.must(n.Stop(w.ctx))
	w.must(os.CopyFS(old, os.DirFS(n.DataDir())))
	w.must(w.Start(w.ctx, n))
	w.write("after-the-copy")
	w.must(n.Kill())
	w.must(os.RemoveAll(n.DataDir()))
	w.must(os.Rename(old, n.DataDir()))
	w.must(w.Start(w.ctx, n))
	w.write("restored")
	require.Contains(t, n.Output(), "the data directory is an old copy")
	require.Contains(t, n.Output(), "its data is an old copy")
	w.verify()
}

func TestAWrongSuspicionOfDeathLosesNothingAcknowledged(t *testing.T) {
	w := startWorkload(t)
	config, err := etcd.ParseURL(w.MetaURL, etcd.Credentials{})
	w.must(err)
	backend, err := etcd.Open(w.ctx, config)
	w.must(err)
	defer func() { _ = backend.Close() }()
	log, err := meta.Open(w.ctx, backend, meta.Options{})
	w.must(err)
	defer func() { _ = log.Close() }()
	for _, n := range slices.Concat(w.Nodes, w.Nodes) {
		live, err := log.Live(w.ctx)
		w.must(err)
		if process, held := live[n.ID]; held {
			gone, err := log.Revoke(w.ctx, meta.Live{Node: n.ID, Incarnation: "of an earlier process"})
			w.must(err)
			require.False(t, gone)
			_, err = log.Revoke(w.ctx, process)
			w.must(err)
		}
		b, _ := log.View().Broker(n.ID)
		_, err = log.Propose(w.ctx, meta.SetBrokerState{Node: n.ID, Epoch: b.Epoch, State: meta.BrokerFenced})
		w.must(err)
		w.progress()
		w.recovered(fmt.Sprint("revocation of node ", n.ID))
	}
	w.verify()
}

func TestAStartingNodeWaitsForAnOutsideEtcd(t *testing.T) {
	f := prepare(t, Options{Proxied: true})
	n := f.Nodes[0]
	n.Etcd.Cut("")
	f.must(n.Launch())
	f.eventually("the node says what it waits for", func() bool {
		f.must(n.Alive())
		return strings.Contains(n.Output(), "waiting for etcd")
	})
	f.heal()
	f.must(f.Start(f.ctx, f.Nodes[1:]...))
}
