package coordinator

import (
	"github.com/tidemark-io/tidemark/internal/engine/group/consumergroup"
	"github.com/tidemark-io/tidemark/internal/engine/partition/rewind"
)

// Config holds the settings of a [Shard], in Kafka's units. Where a comment names a default, zero means that default.
type Config struct {
	// NewID returns a text that was never returned before, for member ids (Kafka: a random UUID). It must be set.
	NewID func() string

	// TopicExists reports whether a topic exists; id is zero when it is not known. Offsets of missing topics are removed.
	// If it is nil, every topic exists.
	TopicExists func(name string, id [16]byte) bool

	// Rewinds returns the history of a partition, by which stored positions are corrected. If it is nil, no partition has lost records.
	Rewinds func(topic string, partition int32) rewind.History

	MinSessionMs int32 // group.min.session.timeout.ms, 6000
	MaxSessionMs int32 // group.max.session.timeout.ms, 1800000

	// InitialDelayMs is group.initial.rebalance.delay.ms: how long a group without members waits for more after the first
	// has joined. 0 means no wait; there is no default here.
	InitialDelayMs int32

	// MaxSize is group.max.size, the largest number of members of a group; 0 is no limit.
	MaxSize int

	// NewMemberJoinMs is how long the JoinGroup of a new member may stay parked: its client may be gone. The default is
	// 300000, which is fixed in Kafka.
	NewMemberJoinMs int32

	RetentionMs int64 // offsets.retention.minutes, 7 days
	SweepMs     int64 // offsets.retention.check.interval.ms, 600000

	// MayExpire reports whether the clock can be trusted. No offset expires while it cannot. If it is nil, the clock always can.
	MayExpire func() bool
	// RetainFromMs returns the earliest time from which the retention of a topic's offsets counts, in ms since 1970. It may be nil.
	RetainFromMs func(topic string) int64

	MetadataMaxBytes int // offset.metadata.max.bytes, 4096

	// Topics is what groups of the consumer protocol are assigned from. If it is nil, only classic groups can be created.
	Topics consumergroup.Catalog

	// ConsumerSettings returns the settings of such a group. If it is nil they are Kafka's defaults.
	ConsumerSettings func(group string) consumergroup.Settings

	// ShareSettings is the same for share groups.
	ShareSettings func(group string) consumergroup.Settings
}

func (c Config) withDefaults() Config {
	if c.TopicExists == nil {
		c.TopicExists = func(string, [16]byte) bool { return true }
	}
	if c.Rewinds == nil {
		c.Rewinds = func(string, int32) rewind.History { return rewind.History{} }
	}
	if c.Topics == nil {
		c.Topics = noTopics{}
	}
	if c.ConsumerSettings == nil {
		c.ConsumerSettings = func(string) consumergroup.Settings { return consumergroup.DefaultSettings() }
	}
	if c.ShareSettings == nil {
		c.ShareSettings = func(string) consumergroup.Settings { return consumergroup.DefaultSettings() }
	}
	fill(&c.MinSessionMs, 6000)
	fill(&c.MaxSessionMs, 1800000)
	fill(&c.NewMemberJoinMs, 300000)
	fill(&c.RetentionMs, 7*24*3600*1000)
	fill(&c.SweepMs, 600000)
	fill(&c.MetadataMaxBytes, 4096)
	return c
}

func fill[T int | int32 | int64](setting *T, value T) {
	if *setting == 0 {
		*setting = value
	}
}
