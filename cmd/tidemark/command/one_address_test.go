package command

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/cli/doctorcmd"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/listenerapi"
	"github.com/tidemark-io/tidemark/internal/service/security/authtest"
	"github.com/tidemark-io/tidemark/internal/testing/ports"
)

// servingOnFreePorts starts a server, and returns its addresses. The protocols are prefixes such as SSL://.
func servingOnFreePorts(t *testing.T, kafkaProtocol, otherProtocol string, flags ...string) (kafka, flight, http string) {
	t.Helper()
	const free = "127.0.0.1:0"
	out, _, _ := serving(t, append(flags, "--data-dir", t.TempDir(), "--kafka-listen", kafkaProtocol+free, "--flight-listen", otherProtocol+free,
		"--http-listen", otherProtocol+free, "--postgres-listen", "off")...)
	address := func(listener string) string {
		return regexp.MustCompile(`(?m)^ *` + listener + ` .*?(127\.0\.0\.1:\d+)`).FindStringSubmatch(out.String())[1]
	}
	return address("kafka"), address("flight"), address("http")
}

func TestOneAddressLeadsToAllListenersOfItsServer(t *testing.T) {
	kafka, _, http := servingOnFreePorts(t, "", "")
	otherKafka, otherFlight, otherHTTP := servingOnFreePorts(t, "", "")
	t.Setenv("TIDEMARK_SERVER", kafka)
	done(t, "n\n1\n", "write", "own", "--create")
	done(t, "n\n1\n", "write", "other", "--create", "--flight", otherFlight)
	done(t, `"string"`, "schema", "register", "own-value", "-")
	done(t, `"long"`, "schema", "register", "other-value", "-", "--registry", "http://"+otherHTTP+"/registry")
	done(t, "", "topic", "create", "own")
	done(t, "\"text\"\n", "produce", "own", "--subject", "own-value")
	require.Equal(t, "\"text\"\n", done(t, "", "consume", "own", "--until-end"))
	lists := func(want string, flags ...string) {
		t.Helper()
		for _, kind := range []string{"table", "schema"} {
			listed := done(t, "", append([]string{kind, "list"}, flags...)...)
			require.Equal(t, []string{want}, regexp.MustCompile(`own|other`).FindAllString(listed, -1), kind)
		}
	}
	lists("own")
	lists("other", "--server", otherKafka)

	found, got := diagnosed(t, "--data-dir", t.TempDir(), "--sql=false")
	require.Equal(t, ExitOK, got.Code, got.Out)
	require.Contains(t, found["kafka listener"][0].Detail, kafka+" answers")
	require.Equal(t, []doctorcmd.Finding{doctorcmd.Okay("http listener", "%s answers: ready", http)}, found["http listener"])
	found, _ = diagnosed(t, "--data-dir", t.TempDir(), "--sql=false", "--kafka-listen", otherKafka, "--http-listen", "off")
	require.Contains(t, found["kafka listener"][0].Detail, otherKafka+" answers", "the settings win over the variable")

	t.Setenv("TIDEMARK_FLIGHT", otherFlight)
	t.Setenv("TIDEMARK_REGISTRY", "http://"+otherHTTP+"/registry")
	lists("other")
	lists("other", "--server", kafka)
	require.Equal(t, "warning: --server is not used, because TIDEMARK_FLIGHT is set\n", tidemark(t, "", "table", "list", "-s", kafka).Err)
	require.Equal(t, "warning: --server is not used, because TIDEMARK_REGISTRY is set\n", tidemark(t, "", "schema", "list", "-s", kafka).Err)

	t.Setenv("TIDEMARK_SERVER", "")
	t.Setenv("TIDEMARK_FLIGHT", "")
	t.Setenv("TIDEMARK_REGISTRY", "")
	profile := filepath.Join(t.TempDir(), "client.properties")
	require.NoError(t, os.WriteFile(profile, []byte("bootstrap.servers="+ports.Addr(t)+","+kafka), 0o600))
	lists("own", "--command-config", profile)
}

// leadingTo starts a Kafka listener that names the given addresses as its others, as they appear behind forwarded ports.
func leadingTo(t *testing.T, cluster, flight, web string) string {
	t.Helper()
	fake, err := kfake.NewCluster(kfake.NumBrokers(1))
	require.NoError(t, err)
	t.Cleanup(fake.Close)
	told, err := json.Marshal(listenerapi.Listeners{
		Kafka: "127.0.0.1:1", Cluster: cluster, Flight: &listenerapi.Listener{Address: flight}, HTTP: &listenerapi.Listener{Address: web},
	})
	require.NoError(t, err)
	fake.ControlKey(int16(kmsg.DescribeCluster), func(req kmsg.Request) (kmsg.Response, error, bool) {
		fake.KeepControl()
		resp := req.ResponseKind().(*kmsg.DescribeClusterResponse)
		resp.UnknownTags.Set(kafkaext.ListenersTag, told)
		return resp, nil, true
	})
	return fake.ListenAddrs()[0]
}

func TestBehindForwardedPortsOnlyListenersOfTheSameClusterAreUsed(t *testing.T) {
	kafka, flight, web := servingOnFreePorts(t, "", "")
	told, err := listenerapi.Fetch(t.Context(), connectTo(t, kafka))
	require.NoError(t, err)
	same, other := leadingTo(t, told.Cluster, flight, web), leadingTo(t, "another", flight, web)

	const refusal = " does not lead to the server at "
	require.Regexp(t, flight+refusal+other+`(?s).*--flight HOST:PORT`, tidemark(t, "n\n1\n", "write", "stray", "--create", "-s", other).Err)
	require.Regexp(t, web+refusal+other+`(?s).*--registry URL`, tidemark(t, `"long"`, "schema", "register", "stray", "-", "-s", other).Err)
	found, _ := diagnosed(t, "--data-dir", t.TempDir(), "--sql=false", "-s", other)
	require.Contains(t, found["http listener"][0].Detail, web+refusal+other)
	for _, kind := range []string{"table", "schema"} {
		require.NotContains(t, done(t, "", kind, "list", "-s", same), "stray")
	}
}

func TestAServerThatTellsNoAddressesIsNotGuessedAt(t *testing.T) {
	old, nobody := startFake(t, "t", 1), ports.Addr(t)
	for server, want := range map[string]string{old: "does not tell its other addresses", nobody: "nothing listens at " + nobody, startServer(t): "it has none"} {
		require.Regexp(t, `(?s)`+want+`.*--flight HOST:PORT`, tidemark(t, "", "table", "list", "-s", server).Err)
		require.Regexp(t, `(?s)`+want+`.*--registry URL`, tidemark(t, "", "schema", "list", "-s", server).Err)
	}
	found, _ := diagnosed(t, "--data-dir", t.TempDir(), "--sql=false", "-s", old)
	require.Contains(t, found["http listener"][0].Detail, "name it with --http-listen")
	found, got := diagnosed(t, "--data-dir", t.TempDir(), "--sql=false", "-s", nobody)
	require.Equal(t, ExitFailed, got.Code)
	require.Contains(t, found["kafka listener"][0].Detail, "nothing listens at "+nobody)
	require.Empty(t, found["http listener"])
}

func TestALoginFollowsTheServersAddresses(t *testing.T) {
	ca := authtest.NewCA(t.TempDir())
	identity := ca.Issue("node", authtest.Year)
	security := []string{"--tls-cert", identity.File, "--tls-key", identity.File, "--bootstrap-user", "admin:a-long-password", "--super.users", "User:admin"}
	t.Setenv("TIDEMARK_CLIENT_CA", ca.File)
	t.Setenv("TIDEMARK_CLIENT_USER", "admin:a-long-password")
	secure, _, _ := servingOnFreePorts(t, "SASL_SSL://", "SASL_SSL://", security...)
	mixed, _, _ := servingOnFreePorts(t, "SASL_SSL://", "SASL_PLAINTEXT://", security...)
	for _, kind := range []string{"table", "schema"} {
		done(t, "", kind, "list", "-s", secure)
		done(t, "", kind, "list", "-s", mixed) // over loopback
	}
	_, got := diagnosed(t, "--data-dir", t.TempDir(), "--sql=false", "-s", secure)
	require.Equal(t, ExitOK, got.Code, got.Out)
}
