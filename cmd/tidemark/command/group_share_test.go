package command

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheLagOfADelayQueueCountsRecordsThatAreNotDue(t *testing.T) {
	server := startServer(t)
	run := func(input string, args ...string) string { return done(t, input, append(args, "-s", server)...) }
	run("", "topic", "create", "jobs", "-c", "delivery.mode=scheduled")
	run("", "group", "config", "g", "--config", "share.auto.offset.reset=earliest")
	run("later\n", "produce", "jobs", "--deliver-at", "+1h")
	run("a\nb\n", "produce", "jobs")
	require.Equal(t, "a\n", run("", "consume", "jobs", "-g", "g", "--group-protocol", "share", "-n", "1"))
	require.Regexp(t, `(?s)lag 2\n.*jobs +0 +1 +0 +3 +2 `, run("", "group", "lag", "g"))
}
