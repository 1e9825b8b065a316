package importer

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestATopicKeepsTheRetentionThatWasInForceOrEverything(t *testing.T) {
	type settings = map[string]string
	keepsAll := settings{"cleanup.policy": "delete", "retention.ms": "-1", "retention.bytes": "-1"}
	for name, c := range map[string]struct{ properties, own, want settings }{
		"the broker's": {properties: settings{"log.retention.hours": "-1"}, want: keepsAll},
		"unknown":      {want: keepsAll},
		"unreadable":   {properties: settings{"log.retention.hours": "${env:HOURS}"}, want: keepsAll},
		"Kafka's default": {
			properties: settings{}, want: settings{"cleanup.policy": "delete", "retention.ms": "604800000", "retention.bytes": "-1"},
		},
		"the broker's compaction": {
			properties: settings{"log.cleanup.policy": "compact", "log.cleaner.delete.retention.ms": "5"}, own: settings{"retention.ms": "1"},
			want: settings{
				"cleanup.policy": "compact", "retention.ms": "1", "retention.bytes": "-1", "delete.retention.ms": "5", "min.compaction.lag.ms": "0",
			},
		},
		"compaction with unknown delays": {
			own: settings{"cleanup.policy": "compact", "max.compaction.lag.ms": "9"},
			want: settings{
				"cleanup.policy": "compact", "retention.ms": "-1", "retention.bytes": "-1", "max.compaction.lag.ms": "9",
				"delete.retention.ms": "9223372036854775807", "min.compaction.lag.ms": "9",
			},
		},
		"an own retention under an unknown policy": {
			own: settings{"retention.ms": "1"}, want: settings{"cleanup.policy": "", "retention.ms": "1", "retention.bytes": "-1"},
		},
	} {
		im := &Import{o: Options{Properties: c.properties}, source: &source{image: &image{}}}
		topic := Topic{Name: "t", Configs: orEmpty(c.own)}
		im.pinRetention(&topic)
		require.Equal(t, c.want, topic.Configs, name)
	}
}

func orEmpty(settings map[string]string) map[string]string {
	if settings == nil {
		return map[string]string{}
	}
	return settings
}
