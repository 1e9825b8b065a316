package answers

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/interop/harness"
)

const (
	reassignTool = "org.apache.kafka.tools.reassign.ReassignPartitionsCommand"
	electionTool = "org.apache.kafka.tools.LeaderElectionCommand"
)

func TestKafkasToolsMonitorAndReassignAnObjectTopic(t *testing.T) {
	if !harness.Maker.IsTidemark() {
		t.Log("Kafka has no object topics")
		return
	}
	t.Parallel()
	addr := startTidemarkCluster(t, "object", "--topic-default=min.insync.replicas=2")[0]
	client, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	require.NoError(t, err)
	defer client.Close()
	ctx := harness.Limited(t, 10*time.Minute)
	for topic, factor := range map[string]int16{"clicks": 2, "single": 1} {
		_, err = kadm.NewClient(client).CreateTopic(ctx, 3, factor, nil, topic)
		require.NoError(t, err)
	}
	require.NoError(t, client.ProduceSync(ctx, &kgo.Record{Topic: "clicks", Value: make([]byte, 5000)}).FirstErr())
	file := func(content string) string {
		name := filepath.Join(t.TempDir(), "input.json")
		require.NoError(t, os.WriteFile(name, []byte(content), 0o600))
		return name
	}
	run := func(runs ...toolRun) (printed []string) {
		for _, r := range runToolsAt(t, addr, runs) {
			require.Zero(t, r.code, "%v\n%s", r.args, r.out)
			printed = append(printed, r.out)
		}
		return printed
	}
	describe := toolRun{main: topicsTool, args: []string{"--describe", "--topic", "clicks"}}

	printed := run(
		describe,
		toolRun{main: topicsTool, args: []string{"--describe", "--under-min-isr-partitions"}},
		toolRun{main: topicsTool, args: []string{"--describe", "--under-replicated-partitions"}},
		toolRun{main: configsTool, args: []string{"--describe", "--topic", "clicks"}},
		toolRun{main: logDirsTool, args: []string{"--describe", "--topic-list", "clicks"}},
		toolRun{main: reassignTool, args: []string{
			"--generate", "--broker-list", "2,3", "--topics-to-move-json-file", file(`{"version": 1, "topics": [{"topic": "clicks"}]}`),
		}},
	)
	require.Contains(t, printed[0], "ReplicationFactor: 2")
	require.NotContains(t, printed[1]+printed[2], "Partition")
	require.NotContains(t, printed[3], "tidemark.storage")
	require.Regexp(t, `"partition":"clicks-0","size":5\d\d\d,`, printed[4])
	plans := regexp.MustCompile(`(?m)^\{.*`).FindAllString(printed[5], -1)
	require.Len(t, plans, 2, printed[5])

	original, proposed := file(plans[0]), file(plans[1])
	printed = run(
		toolRun{main: reassignTool, args: []string{"--execute", "--throttle", "1000000", "--reassignment-json-file", proposed}},
		toolRun{main: electionTool, args: []string{"--election-type", "preferred", "--all-topic-partitions"}},
		toolRun{main: reassignTool, args: []string{"--verify", "--reassignment-json-file", proposed}},
		describe,
		toolRun{main: reassignTool, args: []string{"--execute", "--timeout", "60000", "--reassignment-json-file", original}},
	)
	require.Len(t, regexp.MustCompile(`clicks-\d is completed`).FindAllString(printed[2], -1), 3, printed[2])
	require.Len(t, regexp.MustCompile(`Leader: (2\s+Replicas: 2,3|3\s+Replicas: 3,2)\s`).FindAllString(printed[3], -1), 3, printed[3])
}
