package clients

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/interop/harness"
	"github.com/tidemark-io/tidemark/interop/server"
)

const workerProperties = `bootstrap.servers=%s
listeners=http://%s
group.id=connect
exactly.once.source.support=enabled
plugin.discovery=service_load
key.converter=org.apache.kafka.connect.storage.StringConverter
value.converter=org.apache.kafka.connect.storage.StringConverter
config.storage.topic=connect-configs
offset.storage.topic=connect-offsets
status.storage.topic=connect-status
config.storage.replication.factor=1
offset.storage.replication.factor=1
status.storage.replication.factor=1
scheduled.rebalance.max.delay.ms=0
`

func TestAConnectWorkerKeepsItsConnectorAndCountsExactlyThroughKills(t *testing.T) {
	t.Parallel()
	ctx := harness.Limited(t, 10*time.Minute)
	s := killableServer(ctx, t, "numbers")
	rest, err := server.FreeAddr()
	require.NoError(t, err)
	dir := t.TempDir()
	require.NoError(t, harness.Install.CompileJava("", "kafka/CountingSource.java", dir))
	services, properties := filepath.Join(dir, "META-INF", "services"), filepath.Join(dir, "worker.properties")
	require.NoError(t, os.MkdirAll(services, 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(services, "org.apache.kafka.connect.source.SourceConnector"), []byte("CountingSource\n"), 0o600))
	require.NoError(t, os.WriteFile(properties, fmt.Appendf(nil, workerProperties, s.Addr(), rest), 0o600))
	worker := processPeer(func(_, _ string) *exec.Cmd {
		return harness.Install.JavaClient("", dir, "org.apache.kafka.connect.cli.ConnectDistributed", properties)
	})
	running := worker.join(t, "", "", newHeard())
	require.Eventually(t, func() bool {
		const connector = `{"name":"count","config":{"connector.class":"CountingSource","exactly.once.support":"required"}}`
		resp, err := http.Post("http://"+rest+"/connectors", "application/json", strings.NewReader(connector))
		return err == nil && resp.Body.Close() == nil && (resp.StatusCode == http.StatusCreated || resp.StatusCode == http.StatusConflict)
	}, 5*time.Minute, 200*time.Millisecond)

	c := harness.Client(t, kgo.SeedBrokers(s.Addr()), kgo.ConsumeTopics("numbers"), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.MetadataMinAge(100*time.Millisecond))
	next := 0
	for _, victim := range []string{"server", "worker", "nobody"} {
		for goal := next + 100; next < goal; {
			fetches := c.PollFetches(ctx)
			require.NoError(t, ctx.Err(), "%d numbers before killing the %s", next, victim)
			for r := range fetches.RecordsAll() {
				require.Equal(t, fmt.Sprint(next), string(r.Value))
				next++
			}
		}
		switch victim {
		case "server":
			require.NoError(t, s.Kill())
			require.NoError(t, s.Start(ctx))
		case "worker":
			running.(mortal).kill()
			running = worker.join(t, "", "", newHeard())
		}
	}
}
