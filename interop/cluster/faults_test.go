package cluster

import (
	"cmp"
	"fmt"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/clusterstatus"
	"github.com/tidemark-io/tidemark/internal/testing/ledger"
)

// workload writes to a replicated topic, an object topic, tables and in transactions, and keeps what was acknowledged.
// INTEROP_KEYED_PARTITIONS, such as 300, spreads the replicated topic by key over so many partitions.
type workload struct {
	*fixture
	ledgers []*ledger.Ledger
	loads   []*ledger.Load
	txns    *ledger.Transactions
	tables  *ledger.Tables
	// endWatch ends [workload.watchVerdict].
	endWatch func()
}

var quickTimeouts = []string{"--broker.session.timeout.ms=2s", "--replica.lag.time.max.ms=2s", "--leader.imbalance.check.interval.seconds=2"}

func startWorkload(t *testing.T) *workload { return startWorkloadWith(t, Options{Args: quickTimeouts}) }

func startWorkloadWith(t *testing.T, o Options) *workload {
	if o.Network == nil {
		o.Store = true
		o.Proxied = true
	}
	w := &workload{fixture: prepare(t, o).startAll()}
	partitions := cmp.Or(os.Getenv("INTEROP_KEYED_PARTITIONS"), "3")
	keyed := partitions != "3"
	w.cli("", "topic", "create", "disk", "--partitions="+partitions)
	w.cli("", "topic", "create", "txn", "--partitions=3")
	w.cli("", "topic", "create", "object", "--partitions=3", "--config", "tidemark.storage=object")
	options := w.options()
	for _, topic := range []string{"disk", "object"} {
		book, buffered := ledger.New(topic), 8
		if keyed && topic == "disk" {
			buffered = 100 // so that a request has many partitions
		}
		load, err := ledger.StartLoad(book, ledger.LoadOptions{
			Client: options, Readers: 1, Group: topic, Buffered: buffered, Writers: []ledger.Writer{{Idempotent: true, Keyed: keyed, MaxBytes: 200}},
		})
		w.must(err)
		t.Cleanup(load.Close)
		w.ledgers, w.loads = append(w.ledgers, book), append(w.loads, load)
	}
	w.txns = ledger.StartTransactions(ledger.TxnOptions{Addrs: w.Addrs(), Topic: "txn", Partitions: 3, Writers: 2})
	t.Cleanup(w.txns.Stop)
	var err error
	w.tables, err = ledger.StartTables(w.ctx, ledger.TableOptions{
		Addrs: []string{w.Nodes[0].FlightAddr(), w.Nodes[1].FlightAddr(), w.Nodes[2].FlightAddr()}, Table: "rows", Buckets: 3, Writers: 1,
	})
	w.must(err)
	t.Cleanup(w.tables.Stop)
	w.recovered("start")
	w.watchVerdict()
	return w
}

// progress waits until the topics take more records.
func (w *workload) progress() {
	w.t.Helper()
	for _, book := range w.ledgers {
		w.must(book.WaitAcks(w.ctx, book.Acks()+30))
	}
}

// recovered waits until the cluster is whole and every kind of writer gets on.
func (w *workload) recovered(from string) {
	w.t.Helper()
	w.must(w.AwaitHealthy(w.ctx))
	w.progress()
	w.must(w.txns.WaitCommits(w.ctx, 2))
	w.must(w.tables.WaitAcks(w.ctx, 250))
	w.t.Logf("%s: %s", time.Now().Format("15:04:05.0"), from)
}

func (w *workload) verify() {
	w.endWatch()
	w.must(w.tables.Finish(w.ctx))
	require.Empty(w.t, w.txns.Finish(w.ctx))
	for i, book := range w.ledgers {
		w.must(w.loads[i].Stop(w.ctx))
		report, err := book.Verify(w.ctx, w.options()...)
		w.must(err)
		w.must(report.Err())
	}
}

func TestKillsLoseNothingAcknowledged(t *testing.T) {
	w := startWorkload(t)
	kill := func(role string, n *Node, wipe bool) {
		w.must(n.Kill())
		w.awaitFailover(n)
		w.progress()
		w.must(w.txns.WaitCommits(w.ctx, 2))
		if wipe {
			w.must(os.RemoveAll(n.DataDir()))
		}
		w.must(n.Launch())
		w.recovered(role)
	}
	// Every node leads partitions and buckets, and coordinates some groups and transactions.
	status, err := w.Nodes[0].Await(w.ctx, (*clusterstatus.Status).Healthy)
	w.must(err)
	kill("kill of the controller", w.Nodes[status.Controller-1], false)
	kill("kill of the second node", w.Nodes[status.Controller%3], false)
	kill("wiped disk of the third", w.Nodes[(status.Controller+1)%3], true)

	for _, n := range w.Nodes {
		w.must(n.Kill())
	}
	w.must(w.Start(w.ctx, w.Nodes...))
	w.recovered("kill of all")

	for _, n := range w.Nodes {
		w.must(n.Stop(w.ctx))
		w.must(w.Start(w.ctx, n))
	}
	w.recovered("rolling restart")
	w.verify()
}

func TestPausesAndNetworkCutsLoseNothingAcknowledged(t *testing.T) {
	w := startWorkload(t)
	n := w.leader("disk")
	w.must(syscall.Kill(n.PID(), syscall.SIGSTOP))
	w.awaitFailover(n)
	w.progress()
	w.must(syscall.Kill(n.PID(), syscall.SIGCONT))
	w.recovered("pause")

	n = w.leader("disk")
	for _, other := range w.Nodes {
		other.Listener.Cut(fmt.Sprint("tidemark-node-", n.ID))
	}
	n.Listener.Cut("tidemark-node-")
	n.Flight.Cut("")
	_, err := n.Await(w.ctx, func(s *clusterstatus.Status) bool { return s.UnderReplicated > 0 })
	w.must(err)
	w.progress()
	w.heal()
	w.recovered("cut between nodes")

	n = w.leader("disk")
	n.Etcd.Cut("")
	w.awaitFailover(n)
	require.Eventually(t, func() bool { return w.client(kgo.SeedBrokers(n.Addr())).Ping(w.ctx) != nil }, time.Minute, 300*time.Millisecond,
		"the node sends its clients away")
	w.progress()
	w.heal()
	w.recovered("cut from etcd")

	w.must(syscall.Kill(w.Store.PID(), syscall.SIGSTOP))
	w.must(w.ledgers[0].WaitAcks(w.ctx, w.ledgers[0].Acks()+500))
	w.must(w.txns.WaitCommits(w.ctx, 20))
	w.must(syscall.Kill(w.Store.PID(), syscall.SIGCONT))
	w.recovered("pause of the object store")
	w.verify()
}

func TestDiskTopicsAreServedWhileEtcdIsAway(t *testing.T) {
	f := prepare(t, Options{Proxied: true, Args: quickTimeouts}).startAll()
	f.cli("", "topic", "create", "t")
	client := f.client(kgo.DefaultProduceTopic("t"))
	produce := func() { f.must(client.ProduceSync(f.ctx, kgo.StringRecord("v")).FirstErr()) }
	produce()
	for _, n := range f.Nodes {
		n.Etcd.Cut("")
	}
	for expiry := time.Now().Add(3 * time.Second); time.Now().Before(expiry); {
		produce()
	}
	for _, n := range f.Nodes {
		_, err := n.Await(f.ctx, func(s *clusterstatus.Status) bool { return s.Stale })
		f.must(err)
	}
	require.NotContains(t, f.cli("", "cluster"), "healthy")
	f.heal()
	f.cli("", "topic", "create", "later")
	f.must(f.AwaitHealthy(f.ctx))
	produce()
}
