package importer

import (
	"maps"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
)

const cleanupPolicy = "cleanup.policy"

// retentionSettings decide which records the policy delete removes.
var retentionSettings = []string{"retention.ms", "retention.bytes"}

// pinRetention gives a topic the cleanup policy and retention that it had in Kafka as its own settings, so that no default of the
// target's server deletes its records. What cannot be known is set to keep everything.
func (im *Import) pinRetention(t *Topic) {
	if topicview.InternalTopic(t.Name) {
		return // Kafka creates them with their own policy
	}
	defaults := topicDefaults(im.brokerSettings())
	inForce := func(name string) (value string, isKnown bool) {
		if value, isOwn := t.Configs[name]; isOwn {
			return value, true
		}
		if slices.ContainsFunc(t.Dropped, func(s Setting) bool { return s.Name == name }) {
			return "", false
		}
		if value, isSet := defaults[name]; isSet {
			_, err := topicconfig.Parse(map[string]string{name: value})
			return value, err == nil
		}
		return topicconfig.Default().Value(name), im.o.Properties != nil // the built-in defaults are Kafka's
	}
	pinned := map[string]string{}
	var unknown []string
	isLimited := false
	for _, name := range retentionSettings {
		value, isKnown := inForce(name)
		if !isKnown {
			value = "-1"
			unknown = append(unknown, name)
		}
		pinned[name] = value
		isLimited = isLimited || value != "-1"
	}
	policy, isKnown := inForce(cleanupPolicy)
	switch {
	case isKnown:
	case isLimited: // which deleted nothing in Kafka if the broker's policy was compact
		policy = ""
		t.note("its cleanup.policy in Kafka is unknown without --server-properties, so it keeps every record until you set one")
	default:
		policy = "delete"
	}
	pinned[cleanupPolicy] = policy
	config, _ := topicconfig.Parse(pinned) // each value was checked
	if config.CleanupPolicy.Deletes() && len(unknown) == len(retentionSettings) {
		t.note("its retention in Kafka is unknown without --server-properties, so it keeps every record until you set one")
	}
	maps.Copy(t.Configs, pinned)
	if config.CleanupPolicy.Compacts() {
		pinCompaction(t, inForce)
	}
}

// pinCompaction gives each setting that cannot be known the highest value that it may have had.
func pinCompaction(t *Topic, inForce func(name string) (value string, isKnown bool)) {
	const forever = "9223372036854775807"
	maxLag, isKnown := inForce("max.compaction.lag.ms")
	if !isKnown {
		maxLag = forever
	}
	var unknown []string
	for name, highest := range map[string]string{"delete.retention.ms": forever, "min.compaction.lag.ms": maxLag} {
		value, isKnown := inForce(name)
		if !isKnown {
			value = highest
			unknown = append(unknown, name)
		}
		t.Configs[name] = value
	}
	if len(unknown) > 0 {
		slices.Sort(unknown)
		t.note("without --server-properties, its compaction waits until you set %s", strings.Join(unknown, " and "))
	}
}
