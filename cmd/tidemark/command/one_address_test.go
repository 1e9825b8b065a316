package command

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/cli/doctorcmd"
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
	lists("own", "--server", kafka)

	t.Setenv("TIDEMARK_SERVER", "")
	t.Setenv("TIDEMARK_FLIGHT", "")
	t.Setenv("TIDEMARK_REGISTRY", "")
	profile := filepath.Join(t.TempDir(), "client.properties")
	require.NoError(t, os.WriteFile(profile, []byte("bootstrap.servers="+ports.Addr(t)+","+kafka), 0o600))
	lists("own", "--command-config", profile)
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

func TestALoginFollowsTheServersAddressesOnlyWithTheSameProtection(t *testing.T) {
	ca := authtest.NewCA(t.TempDir())
	identity := ca.Issue("node", authtest.Year)
	security := []string{"--tls-cert", identity.File, "--tls-key", identity.File, "--bootstrap-user", "admin:a-long-password", "--super.users", "User:admin"}
	t.Setenv("TIDEMARK_CLIENT_CA", ca.File)
	t.Setenv("TIDEMARK_CLIENT_USER", "admin:a-long-password")
	secure, _, _ := servingOnFreePorts(t, "SASL_SSL://", "SASL_SSL://", security...)
	mixed, _, _ := servingOnFreePorts(t, "SASL_SSL://", "SASL_PLAINTEXT://", security...)
	for _, kind := range []string{"table", "schema"} {
		done(t, "", kind, "list", "-s", secure)
		require.Contains(t, tidemark(t, "", kind, "list", "-s", mixed).Err, "it has no TLS, although the Kafka listener has")
	}
	_, got := diagnosed(t, "--data-dir", t.TempDir(), "--sql=false", "-s", secure)
	require.Equal(t, ExitOK, got.Code, got.Out)
}
