package topicconfig

import (
	"maps"
	"path"
	"slices"
	"strings"
)

// inactiveRules is the one list of settings that are accepted and have no effect, and when. Names may be patterns.
var inactiveRules = []struct {
	names  string
	when   func(*Config) bool
	reason string
}{
	{
		"segment.index.bytes segment.jitter.ms index.interval.bytes preallocate file.delete.delay.ms flush.* tidemark.flush tidemark.direct.io " +
			"min.insync.replicas unclean.leader.election.enable *.throttled.replicas",
		func(c *Config) bool { return !c.Storage.OnDisk() }, "the topic is not stored on local disk",
	},
	{
		"segment.bytes segment.ms",
		func(c *Config) bool { return !c.Storage.OnDisk() && !c.CleanupPolicy.Compacts() }, "the topic is not stored on local disk",
	},
	{
		"retention.* cleanup.policy compression.* max.*message.bytes message.timestamp.* *.schema.validation",
		func(c *Config) bool { return c.Storage == StorageChangelog }, "the topic is a read-only view of a table",
	},
	{"retention.*", func(c *Config) bool { return !c.CleanupPolicy.Deletes() }, "cleanup.policy does not include delete"},
	{
		"delete.retention.ms *.compaction.lag.ms min.cleanable.dirty.ratio",
		func(c *Config) bool { return !c.CleanupPolicy.Compacts() }, "cleanup.policy does not include compact",
	},
	{
		"local.retention.* remote.copy.* remote.log.copy.disable",
		func(c *Config) bool { return !c.RemoteStorageEnable }, "remote.storage.enable is false",
	},
	{"delivery.*.*", func(c *Config) bool { return c.DeliveryMode != DeliveryScheduled }, "delivery.mode is not scheduled"},
	{
		"message.timestamp.after.max.ms",
		func(c *Config) bool { return c.DeliveryMode == DeliveryScheduled }, "delivery.max.delay.ms replaces it",
	},
	{
		"message.timestamp.*.max.ms",
		func(c *Config) bool { return c.MessageTimestampType == LogAppendTime }, "message.timestamp.type is LogAppendTime",
	},
	{"compression.gzip.level", func(c *Config) bool { return c.CompressionType != CompressionGzip }, "compression.type is not gzip"},
	{"compression.lz4.level", func(c *Config) bool { return c.CompressionType != CompressionLZ4 }, "compression.type is not lz4"},
	{"compression.zstd.level", func(c *Config) bool { return c.CompressionType != CompressionZstd }, "compression.type is not zstd"},
}

// Inactive returns why the named setting has no effect on a topic with this configuration, or "" if it has one.
func (c Config) Inactive(name string) (reason string) {
	for _, i := range rulesByName[name] {
		if inactiveRules[i].when(&c) {
			return inactiveRules[i].reason
		}
	}
	return ""
}

// rulesByName holds the indexes of the rules that name each setting.
var rulesByName = func() map[string][]int {
	byName := map[string][]int{}
	for i, rule := range inactiveRules {
		for pattern := range strings.FieldsSeq(rule.names) {
			for _, s := range table {
				if matched, _ := path.Match(pattern, s.Name); matched {
					byName[s.Name] = append(byName[s.Name], i)
				}
			}
		}
	}
	return byName
}()

// Warnings describes the topic's own settings that are [Config.Inactive], in the order of their names.
func (c Config) Warnings() (warnings []string) {
	for _, name := range slices.Sorted(maps.Keys(c.overrides)) {
		if reason := c.Inactive(name); reason != "" {
			warnings = append(warnings, name+" is inactive: "+reason)
		}
	}
	return warnings
}
