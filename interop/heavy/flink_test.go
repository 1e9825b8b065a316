//go:build peers

package heavy

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/interop/server"
)

// startMirrorSource starts an Apache Kafka that is killed when the test ends.
func startMirrorSource(t testing.TB, heap string) *server.Server {
	kafka, err := server.NewKafka(install, server.KafkaOptions{Dir: t.TempDir(), Heap: heap, Settings: map[string]string{
		"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1", "broker.session.timeout.ms": "9000",
	}})
	require.NoError(t, err)
	require.NoError(t, kafka.Start(t.Context()))
	t.Cleanup(func() { _ = kafka.Kill() })
	return kafka
}

func mirrorClient(t testing.TB, s *server.Server, opts ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(opts, kgo.SeedBrokers(s.Addr()), kgo.MetadataMinAge(100*time.Millisecond))...)
	require.NoError(t, err)
	t.Cleanup(client.Close)
	return client
}

func mirrorCommand(t testing.TB, target *server.Server, args ...string) {
	out, err := exec.Command(binary, append([]string{"mirror", "--server", target.Addr()}, args...)...).CombinedOutput()
	require.NoError(t, err, "%s", out)
}

// startFlink runs kafka/FlinkCopy.java. The context ends with the job; stop returns its savepoint.
func startFlink(t *testing.T, s *server.Server, savepoint ...string) (running context.Context, stop func() string) {
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
	t.Cleanup(cancel)
	job := exec.CommandContext(ctx, "java", append([]string{
		"-Xmx1g", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "--add-opens=java.base/java.util=ALL-UNNAMED",
		"-cp", install.Path("flink", "*"), install.Peer("kafka/FlinkCopy.java"), s.Addr(), t.TempDir(),
	}, savepoint...)...)
	var stdout, stderr strings.Builder
	job.Stdout, job.Stderr = &stdout, &stderr
	stdin, err := job.StdinPipe()
	require.NoError(t, err)
	require.NoError(t, job.Start())
	running, ended := context.WithCancelCause(context.Background())
	go func() {
		err := job.Wait()
		ended(fmt.Errorf("the job ended with %v: %s", err, &stderr))
	}()
	return running, func() string {
		require.NoError(t, stdin.Close())
		<-running.Done()
		require.True(t, job.ProcessState.Success(), context.Cause(running))
		return strings.TrimSpace(stdout.String())
	}
}

func TestFlinkResumesFromASavepointOfTheSourceAndSurvivesAKill(t *testing.T) {
	kafka, tidemark := startMirrorSource(t, ""), startTidemark(t)
	_, err := kadm.NewClient(mirrorClient(t, kafka)).CreateTopics(t.Context(), 2, 1, nil, "in", "out")
	require.NoError(t, err)
	mirrorCommand(t, tidemark, "create", "prod", "--from", kafka.Addr(), "--topics", "in|out")

	var written []string
	write := func(s *server.Server) {
		var records []*kgo.Record
		for range 100 {
			line := fmt.Sprint("line ", len(written))
			written, records = append(written, line), append(records, &kgo.Record{Topic: "in", Key: []byte(line), Value: []byte(line)})
		}
		require.NoError(t, mirrorClient(t, s).ProduceSync(t.Context(), records...).FirstErr())
	}
	requireCopied := func(job context.Context, s *server.Server) {
		reader := mirrorClient(t, s, kgo.ConsumeTopics("out"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
		defer reader.Close()
		var read []string
		for len(read) < len(written) {
			reader.PollFetches(job).EachRecord(func(r *kgo.Record) { read = append(read, string(r.Value)) })
			require.NoError(t, context.Cause(job))
		}
		require.ElementsMatch(t, written, read)
	}

	job, stop := startFlink(t, kafka)
	write(kafka)
	requireCopied(job, kafka)
	savepoint := stop()
	write(kafka) // left for the resumed job
	mirrorCommand(t, tidemark, "promote", "prod")
	require.NoError(t, kafka.Kill())

	job, stop = startFlink(t, tidemark, savepoint)
	write(tidemark)
	requireCopied(job, tidemark)
	write(tidemark)
	require.NoError(t, tidemark.Kill())
	require.NoError(t, tidemark.Start(t.Context()))
	write(tidemark)
	requireCopied(job, tidemark)
	stop()
}
