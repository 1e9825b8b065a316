package command

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestGroupCommandsCoverTheConsumerProtocol(t *testing.T) {
	server := startServer(t)
	run := func(args ...string) string { return done(t, "", append(args, "-s", server)...) }
	refused := func(args ...string) string { return tidemark(t, "", append(args, "-s", server)...).Err }
	done(t, "a\nb\nc\n", "produce", "t", "-s", server)
	require.Regexp(t, `consumer.heartbeat.interval.ms +50 +group`, run("group", "config", "g", "--config", "consumer.heartbeat.interval.ms=50"))
	require.Contains(t, refused("group", "config", "g", "--config", "consumer.session.timeout=1"), "did you mean consumer.session.timeout.ms?")
	require.Contains(t, refused("consume", "t", "--group-protocol", "consumer"), "needs --group")

	require.Equal(t, "a\n", run("consume", "t", "-g", "g", "--group-protocol", "consumer", "-n", "1"))
	require.Regexp(t, `g +Empty +consumer`, run("group", "list"))
	require.Contains(t, run("group", "describe", "g"), "lag 2")
	require.Equal(t, "b\nc\n", run("consume", "t", "-g", "g", "--group-protocol", "consumer", "-e"))
	run("group", "reset-offsets", "g", "--to", "start", "--execute")

	out, _, stop := background(t, "consume", "t", "-g", "g", "--group-protocol", "consumer", "-s", server)
	out.waitFor(t, "c")
	require.Regexp(t, `(?s)Stable +1 member.*tidemark-cli .* t 0`, run("group", "describe", "g"))
	require.Contains(t, refused("group", "delete", "g"), "1 live member")
	stop()
	run("group", "delete", "g")
}

func TestConsumeNamesAGroupOfAnotherType(t *testing.T) {
	server := startServer(t)
	done(t, "a\n", "produce", "t", "-s", server)
	done(t, "", "group", "config", "workers", "--config", "share.auto.offset.reset=earliest", "-s", server)
	done(t, "", "consume", "t", "-g", "workers", "--group-protocol", "share", "-n", "1", "-s", server)
	commit(t, server, "billing", "t", map[int32]int64{0: 0})
	for protocol, group := range map[string]string{"classic": "workers", "consumer": "workers", "share": "billing"} {
		require.Contains(t, tidemark(t, "", "consume", "t", "-g", group, "--group-protocol", protocol, "-s", server).Err,
			`group "`+group+`" cannot be joined with --group-protocol `+protocol)
	}
}

func TestDescribeShowsThePartitionsOfAShareMember(t *testing.T) {
	t.Setenv("TIDEMARK_SERVER", startServer(t))
	done(t, "", "topic", "create", "t", "--partitions", "2")
	done(t, "job\n", "produce", "t")
	done(t, "", "group", "config", "workers", "--config", "share.auto.offset.reset=earliest")
	out, _, stop := background(t, "consume", "t", "-g", "workers", "--group-protocol", "share")
	defer stop()
	out.waitFor(t, "job")
	require.Regexp(t, `tidemark-cli .* t 0,1\n`, done(t, "", "group", "describe", "workers"))
}
