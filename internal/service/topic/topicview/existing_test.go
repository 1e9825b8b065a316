package topicview

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
)

func settings(text string) map[string]string {
	parsed := map[string]string{}
	for s := range strings.FieldsSeq(text) {
		name, value, _ := strings.Cut(s, "=")
		parsed[name] = value
	}
	return parsed
}

func TestNewDefaultsYieldToATopicsSettingsAndTieredRecords(t *testing.T) {
	const on, off = " remote.storage.enable=true", " remote.storage.enable=false"
	for _, test := range []struct {
		own, defaults, want, warning string
		tiered                       bool
	}{
		{"cleanup.policy=compact", "retention.ms=5" + on, "cleanup.policy=compact retention.ms=5" + off, tieringName, false},
		{"delivery.mode=scheduled", on, "delivery.mode=scheduled retention.ms=604800000" + off, tieringName, false},
		{on, "cleanup.policy=compact", "cleanup.policy=delete" + on, "cleanup.policy", false},
		{"min.compaction.lag.ms=9", "max.compaction.lag.ms=5", "min.compaction.lag.ms=9", "max.compaction.lag.ms", false},
		{"from.the.future=1 retention.ms=9", "", "retention.ms=9", "from.the.future", false},
		{"", "", on, tieringName, true},
		{"", "cleanup.policy=compact", on, "cleanup.policy", true},
		{"local.retention.ms=9 remote.log.delete.on.disable=true", "retention.ms=5" + on, "retention.ms=-1" + on, "retention.ms", true},
		{"remote.log.delete.on.disable=true", "", off, "", true},
	} {
		id := meta.TopicID{1}
		commands := []meta.Command{meta.CreateTopic{Name: "t", ID: id, Partitions: 1, Configs: settings(test.own)}}
		if test.tiered {
			commands = append(commands, meta.PutKv{Key: fmt.Sprintf("tiered/%x/0", id[:]), Value: []byte{1}})
		}
		state, _ := meta.Empty().Apply(1, meta.Entry{Commands: commands})
		for _, c := range []*Catalog{New(1, settings(test.defaults), nil), New(1, nil, []TopicPattern{{"*", settings(test.defaults)}})} {
			var logged strings.Builder
			require.NoError(t, c.LoadNodeSettings(state, slog.New(slog.NewTextHandler(&logged, nil))))
			require.Contains(t, logged.String(), test.warning)
			topic, _ := c.View(state).ByID(id)
			for name, want := range settings(test.want) {
				require.Equal(t, want, topic.Config.Value(name), "%s of %+v", name, test)
			}
			altered, err := c.Resolve("t", topic.Config.Overrides())
			require.NoError(t, err)
			require.True(t, altered.Equal(topic.Config), "%+v", test)
		}
	}
}

func TestTheTopicOfACoordinatorIsCompactedWhateverWasStored(t *testing.T) {
	for _, own := range []string{"", "cleanup.policy=delete", "cleanup.policy=compact,delete from.the.future=1", "tidemark.storage=object"} {
		create := meta.CreateTopic{Name: "__consumer_offsets", ID: meta.TopicID{1}, Partitions: 1, Configs: settings(own)}
		state, _ := meta.Empty().Apply(1, meta.Entry{Commands: []meta.Command{create}})
		topic, _ := New(1, settings("cleanup.policy=delete"), nil).View(state).ByID(create.ID)
		require.Equal(t, "compact", topic.Config.Value("cleanup.policy"), own)
	}
}

func TestAServersChoiceOfOneCopySurvivesAConflictOfOtherSettings(t *testing.T) {
	create := meta.CreateTopic{Name: "t", ID: meta.TopicID{1}, Partitions: 1, Configs: settings("from.the.future=1")}
	state, _ := meta.Empty().Apply(1, meta.Entry{Commands: []meta.Command{create}})
	topic, _ := New(1, settings("min.insync.replicas=1"), nil).View(state).ByID(create.ID)
	require.Equal(t, 1, topic.Config.ChosenMinInSync())
}
