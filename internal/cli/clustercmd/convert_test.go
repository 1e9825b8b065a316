package clustercmd

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/cli/clientauth"
	"github.com/tidemark-io/tidemark/internal/node/config"
)

const serverProperties = `# A broker that is also a controller.
process.roles=broker,controller
broker.id=7
controller.listener.names=CONTROLLER
listeners=internal://:9092, EXTERNAL://0.0.0.0:9094,\
  CONTROLLER://:9093
advertised.listeners=EXTERNAL://kafka.example.com:9094
listener.security.protocol.map=INTERNAL:PLAINTEXT,EXTERNAL:SASL_SSL,CONTROLLER:PLAINTEXT
sasl.enabled.mechanisms=GSSAPI,SCRAM-SHA-512
listener.name.external.ssl.keystore.password=hunter2
super.users=User:ann;User:CN=bob, O=#1: x
log.dirs=/var/lib/kafka
num.io.threads=8
num.partitions=6
socket.request.max.bytes=104857600
log.retention.hours=168
log.retention.minutes=90
log.roll.hours=24
log.segment.bytes=536870912
log.retention.bytes=-1
log.cleanup.policy=compact,delete
log.cleaner.io.max.bytes.per.second=1.7976931348623157E308
log.retention.check.interval.ms=300000
min.insync.replicas=2
compression.type=brotli
auto.create.topics.enable=FALSE
`

func runConvert(t *testing.T, in string, args ...string) (string, error) {
	c := NewConvert()
	var out bytes.Buffer
	c.SetIn(strings.NewReader(in))
	c.SetOut(&out)
	c.SetErr(&out)
	c.SetArgs(args)
	err := c.ExecuteContext(t.Context())
	return out.String(), err
}

func load(t *testing.T, text string) config.Server {
	file := filepath.Join(t.TempDir(), "tidemark.yaml")
	require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
	loaded, err := config.Load(config.Sources{Flags: map[string][]string{config.FileKey: {file}}})
	require.NoError(t, err, text)
	return loaded.Server
}

func TestAConvertedFileLoadsWithTheSameMeaning(t *testing.T) {
	out, err := runConvert(t, "\ufeff"+strings.ReplaceAll(serverProperties, "\n", "\r\n"), "-")
	require.NoError(t, err)
	s := load(t, out)
	require.EqualValues(t, 7, s.NodeID)
	require.Equal(t, []config.Listener{{Listen: "PLAINTEXT://0.0.0.0:9092"}, {Listen: "SASL_SSL://0.0.0.0:9094", Advertise: "kafka.example.com:9094"}}, s.Kafka)
	require.Equal(t, []string{"SCRAM-SHA-512"}, s.Security.Mechanisms)
	require.Equal(t, []string{"User:ann", "User:CN=bob, O=#1: x"}, s.Security.SuperUsers)
	require.Equal(t, 5*time.Minute, s.RetentionCheck)
	require.True(t, s.DisableAutoCreateTopics)
	require.Equal(t, "tidemark-data", s.DataDir, "Kafka's directory is never used")
	require.Equal(t, map[string]string{
		"retention.ms": "5400000", "segment.ms": "86400000", "segment.bytes": "536870912", "retention.bytes": "-1",
		"cleanup.policy": "compact,delete", "min.insync.replicas": "2",
	}, s.TopicDefaults)

	for _, line := range []string{
		"socket.request.max.bytes: 100MiB", "  retention.ms: 1h30m", "  segment.bytes: 512MiB",
		"# log.retention.hours: log.retention.minutes overrides it", "# sasl.enabled.mechanisms: GSSAPI is not supported",
		"# num.io.threads: there are no thread pools", "# compression.type: its value is not taken", "# log.dirs: set data-dir",
		"# log.cleaner.io.max.bytes.per.second: its value is not taken", "# listener.name.external.ssl.keystore.password: set tls-cert",
		"# - A listener uses TLS", "# - A listener that other machines reach", "# - min.insync.replicas is 2",
		"# - compression.type has a value that is not taken",
	} {
		require.Contains(t, out, "\n"+line)
	}
	require.NotContains(t, out, "hunter2")
}

func TestTheSettingsOfARunningBrokerAreConverted(t *testing.T) {
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1))
	require.NoError(t, err)
	defer cluster.Close()
	client, err := kgo.NewClient(kgo.SeedBrokers(cluster.ListenAddrs()...))
	require.NoError(t, err)
	defer client.Close()
	_, err = kadm.NewClient(client).AlterBrokerConfigs(t.Context(), []kadm.AlterConfig{{Name: "log.retention.ms", Value: new("7200000")}})
	require.NoError(t, err)

	out, err := runConvert(t, "", "--from", cluster.ListenAddrs()[0])
	require.NoError(t, err)
	require.Equal(t, map[string]string{"retention.ms": "7200000"}, load(t, out).TopicDefaults)
}

func TestAnAuthorizerStillCoversClientsWithoutALogin(t *testing.T) {
	const authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n"
	for properties, want := range map[string]string{
		authorizer: "all",
		authorizer + "listeners=PLAINTEXT://:9092,SASL_SSL://:9094": "all",
		authorizer + "listeners=SSL://:9092":                        "all",
		authorizer + "listeners=SASL_SSL://:9094":                   "authenticated",
		"listeners=PLAINTEXT://:9092":                               "authenticated",
	} {
		out, err := runConvert(t, properties, "-")
		require.NoError(t, err)
		require.Equal(t, want, load(t, out).Security.EnforceACLs, properties)
	}
}

func TestOneSourceIsRequired(t *testing.T) {
	for _, args := range [][]string{{}, {"a", "b"}, {"a", "--from", "127.0.0.1:1"}} {
		_, err := runConvert(t, "", args...)
		require.ErrorContains(t, err, "give either one server.properties or --from")
	}
	_, err := runConvert(t, "# nothing\n", "-")
	require.ErrorContains(t, err, "has no settings")
}

func FuzzTheOutputAlwaysLoads(f *testing.F) {
	f.Add(serverProperties)
	f.Add("broker.rack=a\\nb: [\nsuper.users=null\nlog.retention.hours=9223372036854775807\nlisteners=X://\n")
	f.Fuzz(func(t *testing.T, text string) {
		settings, err := clientauth.ReadProperties("-", strings.NewReader(text))
		if err == nil {
			load(t, convert(settings))
		}
	})
}
