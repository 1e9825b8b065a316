package command

import (
	"context"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/kafkalog"
)

func TestTxnCommandsShowAndAbortAnOpenTransaction(t *testing.T) {
	server := startServer(t)
	run := func(args ...string) string { return done(t, "", append(args, "-s", server)...) }
	refused := func(args ...string) string { return tidemark(t, "", append(args, "-s", server)...).Err }
	run("topic", "create", "orders")
	producer := connectTo(t, server, manual(), kgo.TransactionalID("payments"))
	require.NoError(t, producer.BeginTransaction())
	write(t, producer, "orders", 0, "never committed")

	require.Regexp(t, `payments +Ongoing`, run("txn", "list", "--state", "ongoing"))
	require.Regexp(t, `payments +Ongoing .* orders-0\n`, run("txn", "describe", "payments"))
	require.JSONEq(t, "[]", run("txn", "list", "--hanging", "-o", "json"))
	require.Contains(t, refused("txn", "abort", "--topic", "orders", "--partition", "0", "--first-offset", "0"), "no hanging transaction")
	require.Contains(t, refused("txn", "describe", "nobody"), `there is no transactional id "nobody"`)
	require.Contains(t, refused("txn", "list", "--state", "open"), "is not one of")

	require.Contains(t, run("txn", "abort", "payments"), "aborted")
	require.Error(t, producer.EndTransaction(context.Background(), kgo.TryCommit))
	require.Contains(t, refused("txn", "abort", "payments"), "has no open transaction")
}

func TestTxnCommandsFindAndAbortAHangingTransaction(t *testing.T) {
	dir := t.TempDir()
	t.Run("create", func(t *testing.T) { done(t, "", "topic", "create", "orders", "-s", startServerIn(t, dir)) })
	env := kafkalog.NewEnv(kafkalog.EnvOptions{})
	l, err := kafkalog.Open(env, filepath.Join(dir, "orders-0"), kafkalog.Options{})
	require.NoError(t, err)
	b := batch.NewBuilder(batch.BuilderOptions{HasProducer: true, ProducerID: 77, Transactional: true})
	b.Add(4e12, nil, []byte("no coordinator knows this"))
	built, err := b.Build()
	require.NoError(t, err)
	_, err = l.Append(built, kafkalog.AppendOptions{})
	require.NoError(t, err)
	require.NoError(t, l.Close())
	require.NoError(t, env.Close())

	server := startServerIn(t, dir)
	require.Regexp(t, `orders +0 +0 +77`, done(t, "", "txn", "list", "--hanging", "-s", server))
	done(t, "", "txn", "abort", "--topic", "orders", "--partition", "0", "--first-offset", "0", "-s", server)
	require.JSONEq(t, "[]", done(t, "", "txn", "list", "--hanging", "-o", "json", "-s", server))
}
