package command

import (
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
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

func TestTheResetOfAShareGroupTellsWhatItSkipsAndRepeats(t *testing.T) {
	server := startServer(t)
	run := func(input string, args ...string) string { return done(t, input, append(args, "-s", server)...) }
	run("", "topic", "create", "jobs", "-c", "delivery.mode=scheduled")
	run("", "group", "config", "g", "--config", "share.auto.offset.reset=earliest")
	run("later\n", "produce", "jobs", "--deliver-at", "+1h")
	run("a\nb\nc\n", "produce", "jobs")
	run("", "consume", "jobs", "-g", "g", "--group-protocol", "share", "-n", "3")
	require.Regexp(t, `MOVES +SKIPS +REPEATS\njobs +0 +0 +0 +\+0 +0 +3\n`, run("", "group", "reset-offsets", "g", "--by", "0"))
}

func TestAPartitionOfAShareGroupCountsItsReaders(t *testing.T) {
	server := startServer(t)
	done(t, "", "topic", "create", "jobs", "-s", server)
	for range 2 {
		connectTo(t, server, kgo.ShareGroup("g"), kgo.ConsumeTopics("jobs"))
	}
	readers := regexp.MustCompile(`\njobs .* 2 members `)
	require.Eventually(t, func() bool {
		return readers.MatchString(tidemark(t, "", "group", "describe", "g", "-s", server).Out)
	}, patience, 20*time.Millisecond)
}
