package mirrorhost

import (
	"maps"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/mirrorapi"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
)

func TestCopiedOffsetsFollowTheSourceAndOwnOnesOnlyMoveForward(t *testing.T) {
	const copied, own, end = 99, 100, 50
	for name, c := range map[string]struct {
		source int64
		here   kadm.Offset
		want   int64 // -1: no commit
	}{
		"new":                 {10, kadm.Offset{At: -1}, 10},
		"unchanged":           {10, kadm.Offset{At: 10, LeaderEpoch: copied}, -1},
		"reset in the source": {5, kadm.Offset{At: 10, LeaderEpoch: copied}, 5},
		"beyond the copy":     {70, kadm.Offset{At: 10, LeaderEpoch: copied}, end},
		"read further here":   {5, kadm.Offset{At: 10, LeaderEpoch: own}, -1},
		"read further there":  {20, kadm.Offset{At: 10, LeaderEpoch: -1}, 20},
		"none in the source":  {-1, kadm.Offset{At: 10, LeaderEpoch: copied}, -1},
	} {
		next, commit := offsetToCopy(kadm.Offset{At: c.source, LeaderEpoch: 3}, c.here, true, end, copied)
		require.Equal(t, c.want >= 0, commit, name)
		if commit {
			require.Equal(t, kadm.Offset{At: c.want, LeaderEpoch: copied}, next, name)
		}
	}
}

func TestAnOffsetIsCopiedAgainWhenOnlyItsMetadataChanges(t *testing.T) {
	const copied = 99
	next, commit := offsetToCopy(kadm.Offset{At: 10, Metadata: "new"}, kadm.Offset{At: 10, LeaderEpoch: copied, Metadata: "old"}, true, 50, copied)
	require.True(t, commit)
	require.Equal(t, "new", next.Metadata)
}

func TestOnlyTopicsThatMatchAndAreNeitherExcludedNorInternalAreSelected(t *testing.T) {
	patterns, err := compile(mirrorapi.Spec{Topics: "orders.*|__.*", Exclude: ".*-test"})
	require.NoError(t, err)
	source := sourceTopics{}
	for _, name := range []string{"orders", "orders-test", "old-orders", "__consumer_offsets"} {
		source[name] = &kmsg.MetadataResponseTopic{Topic: &name}
	}
	require.Equal(t, []string{"orders"}, patterns.selected(source))
}

func TestQuotasThatCannotBeEnforcedHereAreLeftOut(t *testing.T) {
	entry := func(entity, name, key string) kmsg.DescribeClientQuotasResponseEntry {
		return kmsg.DescribeClientQuotasResponseEntry{
			Entity: []kmsg.DescribeClientQuotasResponseEntryEntity{{Type: entity, Name: &name}},
			Values: []kmsg.DescribeClientQuotasResponseEntryValue{{Key: key, Value: 1000}},
		}
	}
	valid, refused := parseQuotas([]kmsg.DescribeClientQuotasResponseEntry{
		entry("user", "ann", "producer_byte_rate"), entry("user", "ann", "controller_mutation_rate"), entry("ip", "192.0.2.1", "producer_byte_rate"),
	})
	require.Len(t, valid, 1)
	require.Len(t, refused, 2)
}

type plainDefaults struct{}

func (plainDefaults) ResolveConfig(_ string, overrides map[string]string) (topicconfig.Config, error) {
	return topicconfig.Parse(overrides)
}

func TestSettingsFollowTheValuesInForceInTheSource(t *testing.T) {
	source := topicSettings{topic: "orders"}
	for name, value := range map[string]string{
		"retention.ms": "-1", "cleanup.policy": "delete", "compression.type": "brotli", "remote.storage.enable": "true", "vendor.option": "1",
	} {
		source.configs = append(source.configs, kmsg.DescribeConfigsResponseResourceConfig{Name: name, Value: &value})
	}
	overrides, skipped := followSettings(plainDefaults{}, source, map[string]string{"cleanup.policy": "compact", "tidemark.flush": "os"})
	require.Equal(t, map[string]string{"retention.ms": "-1", "tidemark.flush": "os"}, overrides)
	require.Len(t, skipped, 1)
	require.Contains(t, skipped[0], "compression.type")
}

func oneSetting(name, value string) topicSettings {
	return topicSettings{topic: "orders", configs: []kmsg.DescribeConfigsResponseResourceConfig{{Name: name, Value: &value}}}
}

func TestATopicKeepsItsValueOfASettingThatCannotBeCopied(t *testing.T) {
	current := map[string]string{"compression.type": "zstd"}
	overrides, skipped := followSettings(plainDefaults{}, oneSetting("compression.type", "brotli"), current)
	require.Equal(t, current, overrides)
	require.Len(t, skipped, 1)
}

type tieredDefaults struct{}

func (tieredDefaults) ResolveConfig(_ string, overrides map[string]string) (topicconfig.Config, error) {
	all := map[string]string{"remote.storage.enable": "true"}
	maps.Copy(all, overrides)
	return topicconfig.Parse(all)
}

func TestACompactedTopicStaysCompactedWhereNewTopicsAreTiered(t *testing.T) {
	overrides, skipped := followSettings(tieredDefaults{}, oneSetting("cleanup.policy", "compact"), nil)
	require.Empty(t, skipped)
	require.Equal(t, "compact", overrides["cleanup.policy"])
	require.Equal(t, "false", overrides["remote.storage.enable"])
}
