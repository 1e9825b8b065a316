package clients

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/testing/ledger"
	"github.com/tidemark-io/tidemark/interop/harness"
	"github.com/tidemark-io/tidemark/interop/server"
)

func TestJavaAndLibrdkafkaCommitAbortAndAreFenced(t *testing.T) {
	older, err := harness.Install.JavaClients()
	require.NoError(t, err)
	classes := t.TempDir()
	require.NoError(t, harness.Install.CompileJava(older[0], "kafka/Transactions.java", classes))
	for topic, command := range map[string]*exec.Cmd{
		"txn-java":        harness.Install.JavaClient("", classes, "Transactions"),
		"txn-java-oldest": harness.Install.JavaClient(older[0], classes, "Transactions"),
		"txn-librdkafka":  harness.Install.Python("kafka/confluent_transactions.py"),
	} {
		t.Run(topic, func(t *testing.T) {
			harness.CreateTopics(t, nil, topic)
			command.Args = append(command.Args, harness.Server.Addr(), topic)
			_, errs, err := harness.Bounded(t, command, 3*time.Minute)
			require.NoError(t, err, "%.6000s", errs)
			require.Equal(t, []string{"committed", "last"}, harness.CommittedValues(t, harness.Server.Addr(), topic))
		})
	}
}

// withStorage adds the default storage that INTEROP_STORAGE names to a server's flags.
func withStorage(args ...string) []string {
	if storage := os.Getenv("INTEROP_STORAGE"); storage != "" {
		args = append(args, "--topic-default", "tidemark.storage="+storage)
	}
	return args
}

// killableServer starts a server for one test, with topics of three partitions.
func killableServer(ctx context.Context, t *testing.T, topics ...string) *server.Server {
	s, err := harness.Maker.New(t.TempDir(), withStorage("--group.initial.rebalance.delay.ms=0s", "--offsets.topic.num.partitions=3",
		"--transaction.state.log.num.partitions=3")...)
	require.NoError(t, err)
	t.Cleanup(func() { _ = s.Kill() })
	require.NoError(t, s.Start(ctx))
	created, err := kadm.NewClient(harness.Client(t, kgo.SeedBrokers(s.Addr()))).CreateTopics(ctx, 3, 1, nil, topics...)
	require.NoError(t, err)
	require.NoError(t, created.Error())
	return s
}

func TestAnsweredCommitsSurviveKill9WithAllTheirMarkers(t *testing.T) {
	t.Parallel()
	ctx := harness.Limited(t, 5*time.Minute)
	s := killableServer(ctx, t, "ledger")
	load := ledger.StartTransactions(ledger.TxnOptions{Addrs: []string{s.Addr()}, Topic: "ledger", Partitions: 3, Writers: 8})
	defer load.Stop()
	for range 10 {
		require.NoError(t, load.WaitCommits(ctx, 3))
		require.NoError(t, s.Kill())
		require.NoError(t, s.Start(ctx))
	}
	require.Empty(t, load.Finish(ctx))
}

func TestKafkaStreamsCountsExactlyThroughKillsOfServerAndApplication(t *testing.T) {
	t.Parallel()
	ctx := harness.Limited(t, 6*time.Minute)
	s := killableServer(ctx, t, "words", "counts")
	classes, state := t.TempDir(), filepath.Join(t.TempDir(), "state")
	require.NoError(t, harness.Install.CompileJava("", "kafka/StreamsCount.java", classes))
	application := processPeer(func(_, _ string) *exec.Cmd {
		return harness.Install.JavaClient("", classes, "StreamsCount", s.Addr(), state)
	})
	running := application.join(t, "", "", newHeard())
	c := harness.Client(t, kgo.SeedBrokers(s.Addr()), kgo.ConsumeTopics("counts"), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.MetadataMinAge(100*time.Millisecond))

	want, got := map[string]int{}, map[string]int{}
	sent, counted := 0, 0
	// Words keep coming, so that every kill finds a transaction open.
	send := func() {
		var words []*kgo.Record
		for range 20 {
			word := fmt.Sprint("word-", sent%17)
			words = append(words, &kgo.Record{Topic: "words", Key: fmt.Append(nil, sent), Value: []byte(word)})
			want[word]++
			sent++
		}
		require.NoError(t, c.ProduceSync(ctx, words...).FirstErr())
	}
	receive := func() {
		require.NoError(t, ctx.Err(), "%d of %d words were counted", counted, sent)
		briefly, cancel := context.WithTimeout(ctx, 20*time.Millisecond)
		defer cancel()
		c.PollFetches(briefly).EachRecord(func(r *kgo.Record) {
			got[string(r.Key)]++
			counted++
			require.Equal(t, fmt.Sprint(got[string(r.Key)]), string(r.Value), "the count of %s", r.Key)
		})
	}
	for _, victim := range []string{"server", "application", "server", "both", "nobody"} {
		for goal := sent + 200; counted < goal; receive() {
			if sent < goal+1000 { // a slow restart must not pile up work
				send()
			}
		}
		if victim == "application" || victim == "both" {
			running.(mortal).kill()
			running = application.join(t, "", "", newHeard())
		}
		if victim == "server" || victim == "both" {
			require.NoError(t, s.Kill())
			require.NoError(t, s.Start(ctx))
		}
	}
	for counted < sent {
		receive()
	}
	require.Equal(t, want, got)
}
