package security

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/service/security/authtest"
	"github.com/tidemark-io/tidemark/interop/server"
)

// javaProperties returns a client.properties file. An empty mechanism is mutual TLS, with the key store as the secret.
func javaProperties(t *testing.T, s *server.Secured, mechanism, user, secret string) string {
	text := "fetch.max.wait.ms=10\nssl.truststore.type=PEM\nssl.truststore.location=" + s.CA.File + "\n"
	if mechanism == "" {
		return writeFile(t, text+"bootstrap.servers="+s.SSL+"\nsecurity.protocol=SSL\nssl.keystore.password=changeit\nssl.keystore.location="+secret)
	}
	text += "bootstrap.servers=" + s.SASLSSL + "\nsecurity.protocol=SASL_SSL\nsasl.mechanism=" + mechanism + "\nsasl.jaas.config=org.apache.kafka.common.security."
	switch login := fmt.Sprintf(" required \\\n  username=%q password=%q;\n", user, secret); mechanism {
	case "PLAIN":
		text += "plain.PlainLoginModule" + login
	case "OAUTHBEARER":
		text += "oauthbearer.OAuthBearerLoginModule required;\nsasl.oauthbearer.token.endpoint.url=file://" + writeFile(t, secret) +
			"\nsasl.login.callback.handler.class=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler"
	default:
		text += "scram.ScramLoginModule" + login
	}
	return writeFile(t, text)
}

func TestClientsLogInWithEveryMechanism(t *testing.T) {
	s := start(t, t.TempDir(), "--connections.max.reauth.ms", "3000")
	administer(t, s, "topic create open secret", "user create alice", "acl allow alice read,write,create --topic open --table open_* --group g")
	token, expired := s.Issuer.Token("alice", nil), s.Issuer.Token("alice", map[string]any{"exp": 1})
	pem, p12, jks := s.CA.Issue("alice", authtest.Year).File, filepath.Join(t.TempDir(), "a.p12"), filepath.Join(t.TempDir(), "a.jks")
	run(t, exec.Command("openssl", "pkcs12", "-export", "-in", pem, "-out", p12, "-passout", "pass:changeit"), "")
	run(t, exec.Command("keytool", "-importkeystore", "-srckeystore", p12, "-srcstorepass", "changeit",
		"-destkeystore", jks, "-deststoretype", "JKS", "-deststorepass", "changeit"), "")
	file := func(mechanism, secret string) string { return javaProperties(t, s, mechanism, "alice", secret) }
	good := []string{
		file("SCRAM-SHA-512", password), file("SCRAM-SHA-256", password), file("PLAIN", password), file("OAUTHBEARER", token), file("", p12), file("", jks),
	}
	bad := []string{file("SCRAM-SHA-512", "wrong"), file("OAUTHBEARER", s.Issuer.Token("alice", map[string]any{"aud": "other"}))}

	t.Run("Java", func(t *testing.T) {
		out := run(t, install.JavaProgram("kafka/Logins.java", slices.Concat(good, bad)...), "")
		require.Equal(t, len(good), strings.Count(out, "read hello, then TopicAuthorizationException"), out)
		require.Equal(t, len(bad), strings.Count(out, "read nothing, then SaslAuthenticationException"), out)
	})
	t.Run("Python", func(t *testing.T) {
		run(t, install.Python("kafka/logins_test.py", s.SSL, s.SASLSSL, s.Flight, s.CA.File, pem, password, token, expired), "")
	})
	t.Run("kcat", func(t *testing.T) {
		kcat := func(secret string, args ...string) *exec.Cmd {
			return exec.Command("kcat", append(args, "-b", s.SASLPlaintext, "-t", "open", "-X", "security.protocol=SASL_PLAINTEXT",
				"-X", "sasl.mechanisms=SCRAM-SHA-256", "-X", "sasl.username=alice", "-X", "sasl.password="+secret)...)
		}
		run(t, kcat(password, "-P"), "from kcat\n")
		require.Contains(t, run(t, kcat(password, "-C", "-o", "-1", "-c", "1"), ""), "from kcat")
		fails(t, kcat("wrong", "-P"), "invalid user name or password")
	})
	t.Run("franz-go through the command line", func(t *testing.T) {
		for _, file := range good {
			run(t, tidemark("produce open --command-config", file), "hello\n")
			fails(t, tidemark("produce secret --command-config", file), "TOPIC_AUTHORIZATION_FAILED")
			run(t, tidemark("table list --flight", s.Flight, "--command-config", file), "")
		}
		list := func(server string, args ...string) *exec.Cmd {
			return tidemark("topic list --server "+server+" --tls-ca "+s.CA.File, args...)
		}
		fails(t, list(s.SASLSSL, "--user", "alice:wrong"), "invalid user name or password")
		fails(t, list(s.SASLSSL, "--token-file", writeFile(t, expired)), "invalid_token")
		fails(t, list(s.SASLSSL, "--token-file", writeFile(t, authtest.Unsigned(token))), "invalid_token")
		fails(t, list(s.SASLSSL), "needs --user")
		fails(t, list(s.SASLSSL, "--tls=false"), "needs --tls")
		fails(t, list(s.SSL, "--client-cert", s.CA.Issue("old", -time.Hour).File), "expired certificate")
	})
}

func TestKafkaToolsManageUsersACLsAndQuotas(t *testing.T) {
	s := start(t, t.TempDir())
	administer(t, s, "user create admin")
	const configs, acls = "org.apache.kafka.tools.ConfigCommand ", "org.apache.kafka.tools.AclCommand "
	commands := []string{
		configs + "--alter --entity-type users --entity-name bob --add-config SCRAM-SHA-256=[iterations=8192,password=bobs]",
		configs + "--alter --entity-type users --entity-name bob --add-config producer_byte_rate=1048576,request_percentage=50",
		configs + "--alter --entity-type clients --entity-default --add-config consumer_byte_rate=2048",
		configs + "--alter --entity-type users --entity-name bob --delete-config request_percentage",
		configs + "--describe --entity-type users",
		acls + "--add --allow-principal User:bob --producer --topic b- --resource-pattern-type prefixed",
		acls + "--remove --force --allow-principal User:bob --operation Describe --topic b- --resource-pattern-type prefixed",
		acls + "--list --topic b-1 --resource-pattern-type match",
	}
	login := " --bootstrap-server " + s.SASLSSL + " --command-config " + javaProperties(t, s, "SCRAM-SHA-512", "admin", password) + "\n"
	out := run(t, install.JavaProgram("kafka/Tools.java"), strings.ReplaceAll(strings.Join(commands, login)+login, " ", "\t"))
	require.Len(t, regexp.MustCompile(`(?m)^exit 0 `).FindAllString(out, -1), len(commands), out)
	require.Contains(t, out, "SCRAM-SHA-256=iterations=8192")
	require.Contains(t, out[strings.LastIndex(out, "exit 0"):], "operation=WRITE")

	require.NoError(t, s.Kill()) // what was acknowledged is durable
	require.NoError(t, s.Start(t.Context()))
	require.Contains(t, administer(t, s, "quota list"), "REQUEST - * - 2KiB/s - bob - 1MiB/s - -")
	require.Contains(t, administer(t, s, "acl list bob"), "HOST User:bob Allow Write Topic b- Prefixed * User:bob Allow Create Topic b- Prefixed *")
	create := func(topic string) *exec.Cmd {
		return tidemark("topic create "+topic+" --user bob:bobs --sasl-mechanism scram-sha-256 --server", s.SASLPlaintext)
	}
	administer(t, s, "acl delete bob create")
	run(t, create("b-1"), "")
	administer(t, s, "acl delete bob create --execute")
	fails(t, create("b-2"), `User:bob is not authorized to Create Topic "b-2"`)
	require.NotContains(t, administer(t, s, "quota delete bob", "quota list"), "bob")
	administer(t, s, "user passwd bob")
	fails(t, create("b-2"), "invalid user name or password")
	require.NotContains(t, administer(t, s, "user delete bob", "user list"), "bob")
}
