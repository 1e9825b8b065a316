//go:build peers

package heavy

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/interop/cluster"
)

const declaredTopics = `topics:
  - {name: orders, num_partitions: 3, replication_factor: 3, config: {retention.ms: "86400000", min.insync.replicas: "2"}}
  - {name: users, num_partitions: 1, replication_factor: 2, config: {cleanup.policy: compact}}
`

func TestAdminToolsTakeAClusterWithoutDisksForKafka(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	c, err := cluster.Start(ctx, cluster.Options{Install: install, Binary: binary, Dir: t.TempDir(), Args: []string{
		"--store", "file://" + t.TempDir(), "--store.shared", "--diskless", "--wal.batch_interval=500ms",
		"--offsets.topic.num.partitions=3", "--broker.session.timeout.ms=30s",
	}})
	require.NoError(t, err)
	t.Cleanup(c.Close)
	addr := c.Addrs()[0]
	client, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	require.NoError(t, err)
	defer client.Close()
	admin := kadm.NewClient(client)
	for _, topic := range []string{"clicks", "lagging"} {
		_, err = admin.CreateTopic(ctx, 1, 3, nil, topic)
		require.NoError(t, err)
	}

	t.Run("esque applies declared topics twice", func(t *testing.T) {
		settings, topics := filepath.Join(t.TempDir(), "esque.yaml"), filepath.Join(t.TempDir(), "topics.yaml")
		require.NoError(t, os.WriteFile(topics, []byte(declaredTopics), 0o600))
		require.NoError(t, os.WriteFile(settings, fmt.Appendf(nil,
			"version: 1\ncurrent_context: test\ncontexts:\n  test: {bootstrap_servers: ['%s'], security_protocol: PLAINTEXT}\n", addr), 0o600))
		for _, wanted := range []string{"Successfully applied changes", "No changes detected"} {
			esque := exec.CommandContext(ctx, install.Path("esque", "bin", "esque"), "apply", "--no-verify", "-f", topics)
			esque.Env = append(os.Environ(), "ESQUE_CONF_PATH="+settings)
			out, err := esque.CombinedOutput()
			require.NoError(t, err, "%s", out)
			require.Contains(t, string(out), wanted)
		}
	})

	t.Run("kafkatop reports the lag", func(t *testing.T) {
		var records []*kgo.Record
		for range 10 {
			records = append(records, &kgo.Record{Topic: "lagging"})
		}
		require.NoError(t, client.ProduceSync(ctx, records...).FirstErr())
		require.NoError(t, admin.CommitAllOffsets(ctx, "billing", kadm.OffsetsList{{Topic: "lagging", At: 4, LeaderEpoch: -1}}.Offsets()))
		out, err := exec.CommandContext(ctx, install.Path("venv-kafkatop", "bin", "kafkatop"), "--kafka-broker", addr, "--summary-json", "--all").CombinedOutput()
		require.NoError(t, err, "%s", out)
		require.Regexp(t, `(?s)"billing".*"lagging".*"lag_max": 6,`, string(out))
	})

	t.Run("a Java producer with its defaults is named", func(t *testing.T) {
		producer := install.Java("org.apache.kafka.tools.ProducerPerformance", "--bootstrap-server", addr, "--topic", "clicks",
			"--num-records", "1000000", "--record-size", "1000", "--throughput", "-1")
		require.NoError(t, producer.Start())
		defer func() {
			_ = producer.Process.Kill() // it may have ended
			_ = producer.Wait()
		}()
		var out []byte
		require.Eventually(t, func() bool {
			out, _ = exec.CommandContext(ctx, binary, "topic", "describe", "clicks", "--server", addr).CombinedOutput()
			return strings.Contains(string(out), `producer "perf-producer-client" at 127.0.0.1`)
		}, 3*time.Minute, time.Second)
		t.Logf("%s", out)
		require.Contains(t, string(out), "batch.size=1000000")
		for _, n := range c.Nodes {
			page := pageAt(ctx, n.HTTPAddr()+"/api/v1/topic?name=clicks")
			require.Contains(t, page, `"client_id":"perf-producer-client"`)
			require.Regexp(t, `"tiered_bytes":[1-9]`, page)
		}
	})
}

// pageAt returns what an address answers over HTTP, or nothing.
func pageAt(ctx context.Context, address string) string {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address, nil)
	if err != nil {
		return ""
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return ""
	}
	defer func() { _ = resp.Body.Close() }()
	body, _ := io.ReadAll(resp.Body) // a part of it matches nothing
	return string(body)
}
