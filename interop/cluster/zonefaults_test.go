package cluster

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/testing/ledger"
)

func TestKillsAndCutsLoseNothingThatWasWrittenAndReadInTheZone(t *testing.T) {
	f := prepare(t, Options{Store: true, Racks: true, Proxied: true, Args: quickTimeouts}).startAll()
	for _, topic := range []string{"object", "txn"} {
		f.cli("", "topic", "create", topic, "--partitions=3", "--config", "tidemark.storage=object")
	}
	f.cli("", "cluster", "alter", "--config", "tidemark.zone.writes=*")
	proxy, leader := f.Nodes[1], f.Nodes[0]
	inZone := []kgo.Opt{kgo.ClientID("app,rack=zone-2"), kgo.Rack("zone-2")}
	book := ledger.New("object")
	load, err := ledger.StartLoad(book, ledger.LoadOptions{Client: append(f.options(), inZone...), Readers: 1, Buffered: 12, Writers: []ledger.Writer{
		{Idempotent: true, Keyed: true, MaxBytes: 200}, {LeaderAck: true, MaxBytes: 200}, {Idempotent: true, MinBytes: 50_000, MaxBytes: 70_000},
	}})
	f.must(err)
	t.Cleanup(load.Close)
	txns := ledger.StartTransactions(ledger.TxnOptions{Addrs: f.Addrs(), Client: inZone, Topic: "txn", Partitions: 3, Writers: 2})
	t.Cleanup(txns.Stop)
	progress := func() {
		t.Helper()
		f.must(book.WaitAcks(f.ctx, book.Acks()+100))
		f.must(txns.WaitCommits(f.ctx, 2))
	}
	recovered := func() {
		t.Helper()
		f.must(f.AwaitHealthy(f.ctx))
		progress()
	}
	recovered()
	for _, n := range []*Node{leader, proxy} {
		f.must(n.Kill())
		f.awaitFailover(n)
		progress()
		f.must(n.Launch())
		recovered()
	}

	f.must(syscall.Kill(proxy.PID(), syscall.SIGSTOP))
	f.awaitFailover(proxy)
	progress()
	f.must(syscall.Kill(proxy.PID(), syscall.SIGCONT))
	recovered()

	leader.Listener.Cut(fmt.Sprint("tidemark-node-", proxy.ID)) // what it holds back arrives after the retries
	progress()
	f.heal()
	recovered()

	require.Empty(t, txns.Finish(f.ctx))
	f.must(load.Stop(f.ctx))
	report, err := book.Verify(f.ctx, append(f.options(), kgo.Rack("zone-3"))...)
	f.must(err)
	f.must(report.Err())
}

func TestAProducerWithoutIdempotenceKeepsItsOrderWhileItsPathChangesAndNothingFails(t *testing.T) {
	f := prepare(t, Options{Store: true, Racks: true}).startAll()
	f.cli("", "topic", "create", "t", "--partitions=3", "--config", "tidemark.storage=object")
	f.cli("", "cluster", "alter", "--config", "tidemark.zone.writes=t", "--config", "tidemark.zone.networks=127.0.0.0/8=zone-1")
	f.must(f.AwaitHealthy(f.ctx))
	book := ledger.New("t")
	load, err := ledger.StartLoad(book, ledger.LoadOptions{Client: f.options(), Writers: []ledger.Writer{{Pipelined: true, MinBytes: 30_000, MaxBytes: 30_000}}})
	f.must(err)
	t.Cleanup(load.Close)
	for _, setting := range []string{"tidemark.zone.networks=127.0.0.0/8=zone-2", "tidemark.zone.writes=other", "tidemark.zone.writes=t"} {
		f.must(book.WaitAcks(f.ctx, book.Acks()+300))
		f.cli("", "cluster", "alter", "--config", setting)
	}
	f.must(book.WaitAcks(f.ctx, book.Acks()+300))
	f.must(load.Stop(f.ctx))
	report, err := book.Verify(f.ctx, f.options()...)
	f.must(err)
	f.must(report.Err())
}
