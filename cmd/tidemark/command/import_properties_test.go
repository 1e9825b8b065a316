package command

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEverySettingOfServerPropertiesIsNamedWithoutSecrets(t *testing.T) {
	properties := fileOf(t, []byte("offsets.retention.minutes=43200\nlog.retention.hours=72\nlisteners=SSL://:9093\nssl.keystore.password=hunter2\n"))
	args := []string{"import", "kafka-dir", kafkaDir(t), "--data-dir", filepath.Join(t.TempDir(), "data"), "--server-properties", properties}
	require.NotContains(t, done(t, "", append(args, "--output", "json")...), "hunter2")
	out := done(t, "", args...)
	require.NotContains(t, out, "hunter2")
	require.Contains(t, out, `
The settings of server.properties are not carried over:
  listeners: see --kafka-listen
  log.retention.hours: see --topic-default retention.ms
  offsets.retention.minutes: keep it with --offsets.retention.minutes 43200
  ssl.keystore.password: 'tidemark serve' has no setting of this name
`)
}
