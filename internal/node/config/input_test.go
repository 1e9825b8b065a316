package config_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/node/config"
)

func fromFile(t *testing.T, text string) config.Sources {
	return config.Sources{Flags: map[string][]string{"config": {write(t, text)}}, Environ: []string{"HOME=/home/me"}}
}

func TestVariablesOfOtherProgramsNeverStopAStart(t *testing.T) {
	l := load(t, config.Sources{Environ: []string{
		"TIDEMARK_SERVICE_HOST=127.0.0.1", "TIDEMARK_PORT=tcp://127.0.0.1:1", "TIDEMARK_PORT_9092_TCP_PROTO=tcp",
		"TIDEMARK_HTTP_SERVICE_PORT_WEB=1", "TIDEMARK_SERVER=a:1", "TIDEMARK_NODE_IP=127.0.0.1", "TIDEMARK_LOG_DIRS=/d",
		"TIDEMARK_REGISTRY=http://127.0.0.1:1/registry",
	}})
	require.Equal(t, load(t, config.Sources{}).Server, l.Server)
	require.Equal(t, []string{
		"environment: unknown key TIDEMARK_LOG_DIRS (did you mean TIDEMARK_DATA_DIR?); it is ignored",
		"environment: unknown key TIDEMARK_NODE_IP (did you mean TIDEMARK_NODE_ID?); it is ignored",
	}, l.Warnings)
}

func TestValuesInTheFileMeanWhatTheyDoInFlags(t *testing.T) {
	for _, test := range [][3]string{
		{"data-dir: ~/tm", "data-dir", filepath.FromSlash("/home/me/tm")},
		{"data-dir: 2026.10", "data-dir", "2026.10"},
		{"data-dir: 2026-01-31", "data-dir", "2026-01-31"},
		{"node:\n  id: 010", "node.id", "10"},
		{"\ufeffnode.id: 3\r\n", "node.id", "3"},
		{"---\nlog-level: warn\n---\nnode.id: 3\n---\n", "node.id", "3"},
		{"topic-default: {}\nwal:\n  # inflight: 1\ntopic-patterns:\nnode.id: 3", "node.id", "3"},
		{"memory-limit: 512Mi", "memory-limit", "512MiB"},
		{"offsets.retention.minutes: 2d", "offsets.retention.minutes", "2880"},
		{"topic-default: {retention.ms: 6.048e+08}", "topic-default.retention.ms", "604800000"},
		{"topic-default: {retention.ms: 7d}", "topic-default.retention.ms", "604800000"},
		{"topic-patterns: [{pattern: 1.10, retention.bytes: 1Gi}]", "topic-patterns.1.10.retention.bytes", "1073741824"},
	} {
		l := load(t, fromFile(t, test[0]))
		require.Equal(t, test[2], value(t, l, test[1]).Value, test[0])
		require.Empty(t, l.Warnings)
	}
}

func TestAFileThatCannotBeUsedWholeIsRefusedWithTheCause(t *testing.T) {
	for text, want := range map[string]string{
		"node.id: 1\nnode: {id: 2}":          "node.id is set twice",
		"node.id=1\nnum.partitions=2":        "line 1: expected YAML with lines of KEY: VALUE",
		"data-dir: ~you/tm":                  "expected a full path",
		"node:\n\tid: 1":                     "line 2 is indented with a tab",
		"log-level: warn\nnode.id:\u00a01\n": "no-break spaces",
		"node.id\u00a0: 1":                   `unknown key node.id\u00a0`,
		"log.dirs: /d":                       "did you mean data-dir?",
		"advertised.listeners: a:1":          "did you mean kafka-advertise?",
		"log.retention.hours: 1":             "did you mean topic-default retention.ms=1h?",
		"offsets.retention.minutes: 90s":     "expected a multiple of 1m",
	} {
		_, err := config.Load(fromFile(t, text))
		require.ErrorContains(t, err, want)
	}
}

func TestDataInADirectoryNamedTildeStaysInUse(t *testing.T) {
	t.Chdir(t.TempDir())
	require.NoError(t, os.MkdirAll("~/tm", 0o700))
	require.Equal(t, "~/tm", load(t, fromFile(t, "data-dir: ~/tm")).Server.DataDir)
}

func TestImplausibleValuesAreQuestioned(t *testing.T) {
	for text, want := range map[string]string{
		"memory-limit: 2048":                  "memory-limit is 2048 bytes; a server needs at least 32MiB",
		"upload.interval: 60":                 "upload.interval is 60 milliseconds, far below the default of 1m; write 60ms or 60s",
		"topic-default: [retention.ms=86400]": "retention.ms=86400 is in milliseconds: 1m26.4s; if seconds were meant, write 24h",
	} {
		require.Equal(t, []string{want}, load(t, fromFile(t, text)).Warnings)
	}
}

func TestKafkasVariablesGetOneWarning(t *testing.T) {
	environ := []string{"KAFKA_NODE_ID=1", "KAFKA_CFG_LOG_RETENTION_HOURS=2", "KAFKA_HOME=/opt/kafka", "KAFKA_SERVICE_PORT=9092"}
	loaded, err := config.Load(config.Sources{Environ: environ})
	require.NoError(t, err)
	require.Len(t, loaded.Warnings, 1)
	require.Contains(t, loaded.Warnings[0], "ignored (KAFKA_CFG_LOG_RETENTION_HOURS, KAFKA_NODE_ID)")
}
