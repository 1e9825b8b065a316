package command

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestFlagsOfOtherToolsPointToOurs(t *testing.T) {
	for line, want := range map[string]string{
		"consume t -b x": "it is --server here", "consume t --from-beginning": "it is --from start here",
		"consume t -o beginning": "where to start is --from", "produce -t t": "TOPIC is an argument here",
		"config --log.dirs x": "it is --data-dir here", "config --log.retention.ms 1": "it is --topic-default retention.ms=1ms here",
		"config --log.retention.hours=72": "it is --topic-default retention.ms=72h here",
		"consume t --from @1700000000":    "looks like seconds",
	} {
		got := tidemark(t, "", strings.Fields(line)...)
		require.Equal(t, ExitUsage, got.Code, line)
		require.Contains(t, got.Err, want)
	}
}

func TestTopicsAreCreatedAsWithRpk(t *testing.T) {
	t.Setenv("TIDEMARK_SERVER", startServer(t))
	done(t, "", "topic", "create", "t", "-r", "1", "-c", "retention.ms=2d", "-c", "max.message.bytes=1Ki")
	require.Regexp(t, `retention.ms +172800000`, done(t, "", "topic", "describe", "t", "--config"))
	require.Regexp(t, `^created u `, done(t, "", "topic", "create", "t", "u", "--if-not-exists"))
	require.Contains(t, tidemark(t, "", "topic", "create", "v", "-r", "3").Err, "replica")
	require.Contains(t, tidemark(t, "", "topic", "alter", "t", "-c", "retention.ms=604800").Err, "if seconds were meant, write 168h")
	require.Contains(t, tidemark(t, strings.Repeat("x", 2000), "produce", "t").Err, "line 1: its batch is larger than the topic's max.message.bytes")
}

func TestControlCharactersInAGroupIDAreEscaped(t *testing.T) {
	t.Setenv("TIDEMARK_SERVER", startServer(t))
	const group = "g\x1b[31m\nrow"
	done(t, "x\n", "produce", "t")
	require.Equal(t, "x\n", done(t, "", "consume", "t", "-e", "-g", group))
	require.Contains(t, tidemark(t, "", "group", "reset-offsets", group, "--to", "1700000000").Err, "beyond the end")
	for _, args := range [][]string{{"list"}, {"lag"}, {"describe", group}, {"delete", group}} {
		out := done(t, "", append([]string{"group"}, args...)...)
		require.Contains(t, out, `g\x1b[31m\nrow`)
		require.NotContains(t, out, "\x1b")
	}
}

func TestOnlySettingsThatKafkaKnowsAreOfferedToMirrorMaker(t *testing.T) {
	server := startServer(t)
	done(t, "", "topic", "create", "t", "-s", server)
	done(t, "", "topic", "alter", "t", "-c", "tidemark.flush=os", "-s", server)
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t", ConfigNames: []string{"retention.ms", "tidemark.flush"},
	}}
	resp, err := req.RequestWith(within(t), connectTo(t, server))
	require.NoError(t, err)
	readOnly := map[string]bool{}
	for _, c := range resp.Resources[0].Configs {
		readOnly[c.Name] = c.ReadOnly
	}
	require.Equal(t, map[string]bool{"retention.ms": false, "tidemark.flush": true}, readOnly)
}

func TestTheDoctorLeavesLostAndFoundAlone(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(dir, "lost+found"), 0o700))
	require.NoError(t, os.Symlink("quarantine", filepath.Join(dir, "lost+found", "quarantine"))) // unreadable even to root
	found, _ := diagnosed(t, "--data-dir", dir, "--kafka-listen", "127.0.0.1:0", "--http-listen", "off")
	require.Equal(t, "empty", found["quarantine"][0].Detail)
}

func TestAnEmptyOrAmbiguousNameSelectsNoACLOrQuota(t *testing.T) {
	server := startServer(t)
	for _, line := range []string{
		"acl delete --topic= --execute", "acl allow a read --topic t --host=", "acl deny a all --table *", "quota delete a --client-id=",
	} {
		args := append(strings.Fields(line), "-s", server)
		require.Equal(t, ExitUsage, Main(t.Context(), args, Streams{Out: io.Discard, Err: io.Discard}), line)
	}
}
