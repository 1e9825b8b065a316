package command

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/node"
	"github.com/tidemark-io/tidemark/internal/service/security"
)

func TestConsumeAndProduceFailWhenTheirUserIsDeleted(t *testing.T) {
	n, err := node.Open(within(t), node.Config{
		DataDir: t.TempDir(), NodeID: 1, Kafka: []node.Listener{{Listen: "SASL_PLAINTEXT://127.0.0.1:0"}},
		Security: security.Config{BootstrapUser: "admin:secret"},
	})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, n.Close(context.Background())) })
	as := func(user string, args ...string) []string {
		return append(args, "--server", n.Addrs().Kafka.String(), "--user", user+":secret")
	}
	done(t, "secret\n", as("admin", "user", "create", "alice")...)
	done(t, "", as("admin", "acl", "allow", "alice", "read,write", "--topic", "t")...)
	done(t, "", as("admin", "topic", "create", "t")...)
	input, typed := io.Pipe()
	defer func() { _ = typed.Close() }()
	producerErrs, produced := newLockedBuffer(), make(chan int, 1)
	go func() {
		produced <- Main(within(t), as("alice", "produce", "t"), Streams{In: input, Out: io.Discard, Err: producerErrs})
	}()
	_, err = io.WriteString(typed, "first\n")
	require.NoError(t, err)
	out, errs, stop := background(t, as("alice", "consume", "t")...)
	out.waitFor(t, "first\n")
	done(t, "", as("admin", "user", "delete", "alice")...)
	errs.waitFor(t, "SASL_AUTHENTICATION_FAILED")
	require.NotZero(t, stop())
	_, err = io.WriteString(typed, "second\n")
	require.NoError(t, err)
	producerErrs.waitFor(t, "SASL_AUTHENTICATION_FAILED")
	require.NotZero(t, <-produced)
}

func TestAUserWhoOwnsAnIngestionIsDeletedOnlyAfterATakeover(t *testing.T) {
	t.Parallel()
	config := node.Config{
		DataDir: t.TempDir(), NodeID: 1, Kafka: []node.Listener{{Listen: "SASL_PLAINTEXT://127.0.0.1:0"}},
		Security: security.Config{BootstrapUser: "admin:secret"},
	}
	config.Tables.Flight.Listen = "SASL_PLAINTEXT://127.0.0.1:0"
	n, err := node.Open(within(t), config)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, n.Close(context.Background())) })
	admin := func(args ...string) []string {
		return append(args, "--server", n.Addrs().Kafka.String(), "--user", "admin:secret")
	}
	ingest := func(user string, args ...string) string {
		return done(t, "", append(append([]string{"ingest"}, args...), "--flight", n.Addrs().Flight.String(), "--user", user+":secret")...)
	}
	done(t, "secret\n", admin("user", "create", "alice")...)
	done(t, "", admin("acl", "allow", "alice", "all", "--topic", "*")...)
	done(t, "", admin("topic", "create", "t")...)
	ingest("alice", "create", "i", "--topics", "t", "--table", "rows")
	users := done(t, "", admin("user", "list")...)

	var refusal strings.Builder
	require.NotZero(t, Main(within(t), admin("user", "delete", "alice"), Streams{In: strings.NewReader(""), Out: io.Discard, Err: &refusal}))
	require.Contains(t, refusal.String(), `would stop: ingestion "i". `)
	require.Equal(t, users, done(t, "", admin("user", "list")...), "each credential stays")

	ingest("admin", "alter", "i", "--take-over")
	done(t, "", admin("user", "delete", "alice")...)
	done(t, `{"n":1}`, admin("produce", "t")...)
	require.Regexp(t, `(?s)creator +User:admin.*records +1\n`, ingest("admin", "describe", "i:t", "--wait"))
}
