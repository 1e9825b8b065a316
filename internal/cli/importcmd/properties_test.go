package importcmd

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEverySettingOfServerPropertiesIsNamedWithoutSecrets(t *testing.T) {
	var out strings.Builder
	printProperties(&out, describeProperties(map[string]string{
		"offsets.retention.minutes": "43200", "log.retention.hours": "72", "listeners": "SSL://:9093", "ssl.keystore.password": "hunter2",
	}))
	require.Equal(t, `
The settings of server.properties are not carried over:
  listeners: see --kafka-listen
  log.retention.hours: see --topic-default retention.ms
  offsets.retention.minutes: keep it with --offsets.retention.minutes 43200
  ssl.keystore.password: 'tidemark serve' has no setting of this name
`, out.String())
}
