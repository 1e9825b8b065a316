package cluster

import (
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/batch"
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

func TestAProxyThatWasFrozenButNotFencedStoresNoBatchBehindLaterOnes(t *testing.T) {
	f := prepare(t, Options{Store: true, Racks: true, Args: []string{"--broker.session.timeout.ms=60s"}}).startAll()
	f.cli("", "topic", "create", "t", "--partitions=1", "--config", "tidemark.storage=object")
	f.cli("", "cluster", "alter", "--config", "tidemark.zone.writes=t")
	f.must(f.AwaitHealthy(f.ctx))
	topics, err := f.admin.ListTopics(f.ctx, "t")
	f.must(err)
	leader := topics["t"].Partitions[0].Leader
	proxy := f.Nodes[leader%3]
	direct, proxied := f.client(), f.client(kgo.ClientID(fmt.Sprint("app,rack=zone-", proxy.ID)))
	send := func(client *kgo.Client, to int32, value string) error {
		builder := batch.NewBuilder(batch.BuilderOptions{})
		builder.Add(time.Now().UnixMilli(), nil, []byte(value))
		records, err := builder.Build()
		f.must(err)
		req := &kmsg.ProduceRequest{Acks: -1, TimeoutMillis: 1000}
		req.Topics = []kmsg.ProduceRequestTopic{{Topic: "t", TopicID: topics["t"].ID, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: records}}}}
		resp, err := req.RequestWith(f.ctx, client.Broker(int(to)))
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
	}
	store := func(client *kgo.Client, to int32, value string) {
		f.eventually(value+" is stored", func() bool { return send(client, to, value) == nil })
	}
	store(direct, leader, "0")
	store(proxied, proxy.ID, "1")

	f.must(syscall.Kill(proxy.PID(), syscall.SIGSTOP))
	_, err = syscall.Wait4(proxy.PID(), nil, syscall.WUNTRACED, nil) // until all its threads have stopped
	f.must(err)
	require.Error(t, send(proxied, proxy.ID, "2"))
	store(direct, leader, "2")
	store(direct, leader, "3")
	f.must(syscall.Kill(proxy.PID(), syscall.SIGCONT))
	store(proxied, proxy.ID, "4")

	var stored []string
	for consumer := f.client(kgo.ConsumeTopics("t")); !slices.Contains(stored, "4"); {
		fetches := consumer.PollFetches(f.ctx)
		f.must(f.ctx.Err())
		fetches.EachRecord(func(r *kgo.Record) { stored = append(stored, string(r.Value)) })
	}
	require.Equal(t, []string{"0", "1", "2", "3", "4"}, slices.Compact(stored))
}
