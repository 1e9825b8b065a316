package grouphost

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
	"github.com/tidemark-io/tidemark/internal/engine/group/records"
	"github.com/tidemark-io/tidemark/internal/engine/group/runner"
	"github.com/tidemark-io/tidemark/internal/engine/partition/rewind"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/rewindstate"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/group/deadletter"
	"github.com/tidemark-io/tidemark/internal/service/group/statetopic"
)

// OffsetsTopic is where the group coordinator keeps its state, under Kafka's name.
const OffsetsTopic = "__consumer_offsets"

// Defaults of [GroupConfig].
const (
	DefaultOffsetsPartitions     = 50
	DefaultInitialRebalanceDelay = 3 * time.Second
)

// GroupConfig configures the group coordinator. Zero values are Kafka's defaults.
type GroupConfig struct {
	OffsetsPartitions     int32         // [offsets.topic.num.partitions, 50] used when the topic is created
	InitialRebalanceDelay time.Duration // [group.initial.rebalance.delay.ms, 3 s]; negative: none
	MinSessionTimeout     time.Duration // [group.min.session.timeout.ms, 6 s]
	MaxSessionTimeout     time.Duration // [group.max.session.timeout.ms, 30 min]
	MaxSize               int           // [group.max.size, no limit]
	OffsetsRetention      time.Duration // [offsets.retention.minutes, 7 days]
	OffsetsRetentionCheck time.Duration // [offsets.retention.check.interval.ms, 10 min]
	OffsetMetadataMax     int           // [offset.metadata.max.bytes, 4096]

	// For groups of the consumer protocol.
	ConsumerSessionTimeout    time.Duration // [group.consumer.session.timeout.ms, 45 s]
	ConsumerHeartbeatInterval time.Duration // [group.consumer.heartbeat.interval.ms, 5 s]
	ConsumerMaxSize           int           // [group.consumer.max.size, no limit]

	// For share groups.
	ShareSessionTimeout    time.Duration // [group.share.session.timeout.ms, 45 s]
	ShareHeartbeatInterval time.Duration // [group.share.heartbeat.interval.ms, 5 s]
	ShareLockDuration      time.Duration // [group.share.record.lock.duration.ms, 30 s]
	ShareDeliveryLimit     int32         // [group.share.delivery.count.limit, 5]
	ShareMaxLocks          int32         // [group.share.partition.max.record.locks, 2000]
	DeadLetters            deadletter.Config
}

func (c GroupConfig) withDefaults() GroupConfig {
	if c.OffsetsPartitions <= 0 {
		c.OffsetsPartitions = DefaultOffsetsPartitions
	}
	if c.InitialRebalanceDelay == 0 {
		c.InitialRebalanceDelay = DefaultInitialRebalanceDelay
	}
	return c
}

// Options are the dependencies of a [Host].
type Options struct {
	statetopic.Cluster
	Meta   *meta.Log
	Groups GroupConfig
	// Backups may be nil.
	Backups Backups
	// RetainFromMs has the same meaning as in [coordinator.Config].
	RetainFromMs func(topic string) int64
}

// Host is the node's group coordinator. It is safe for concurrent use.
type Host struct {
	config   Options
	topic    *statetopic.Topic
	groups   *runner.Runner
	settings *ConfigStore

	stopBackups context.CancelFunc
	backups     sync.WaitGroup
}

var _ backend.Groups = (*Host)(nil)

// Open starts the group coordinator. Shards that hold anything begin to load in the background. The caller closes it.
func Open(o Options) *Host {
	c := o.Groups.withDefaults()
	unusedKey, _, _ := records.Encode(coordinator.OffsetRecord{Partition: -1}) // only long names fail
	h := &Host{config: o, topic: &statetopic.Topic{
		Cluster: o.Cluster, Name: OffsetsTopic, Coordinator: "group coordinator",
		InitialPartitions: c.OffsetsPartitions, Settings: OffsetsSettings(),
		Leaders: &statetopic.Leaders{Cluster: o.Cluster, Meta: o.Meta}, UnusedKey: unusedKey,
	}}
	h.settings = &ConfigStore{Meta: o.Meta, Definitions: slices.Concat(Definitions(c), shareDefinitions(c), deadLetterDefinitions(c.DeadLetters, o.Meta))}
	options := h.topic.RunnerOptions()
	options.Groups = coordinator.Config{
		TopicExists:      h.topicExists,
		Rewinds:          h.rewinds,
		Topics:           &catalog{topics: o.Topics, meta: o.Meta},
		ConsumerSettings: h.consumerSettings,
		ShareSettings:    h.shareMembership,
		InitialDelayMs:   int32(max(c.InitialRebalanceDelay, 0).Milliseconds()),
		MinSessionMs:     int32(c.MinSessionTimeout.Milliseconds()),
		MaxSessionMs:     int32(c.MaxSessionTimeout.Milliseconds()),
		MaxSize:          c.MaxSize,
		RetentionMs:      c.OffsetsRetention.Milliseconds(),
		SweepMs:          c.OffsetsRetentionCheck.Milliseconds(),
		MayExpire:        o.Env.Clock.MayExpire,
		RetainFromMs:     o.RetainFromMs,
		MetadataMaxBytes: c.OffsetMetadataMax,
	}
	options.Open = func(index int32) (runner.Log, error) {
		log, err := h.topic.Open(index)
		return recoveringLog{log, o.Meta, attachmentName(index)}, err
	}
	h.groups = runner.New(options)
	var life context.Context
	life, h.stopBackups = context.WithCancel(context.Background())
	if o.Backups != nil {
		h.backups.Go(func() { h.keepBackups(life) })
	}
	h.groups.StartAll()
	return h
}

// Close stops every shard.
func (h *Host) Close(ctx context.Context) error {
	err := h.groups.Close(ctx)
	h.stopBackups()
	h.backups.Wait()
	return err
}

// Reconcile loads and unloads shards after a change of leadership.
func (h *Host) Reconcile() { h.groups.StartAll() }

// Runner returns the shards.
func (h *Host) Runner() *runner.Runner { return h.groups }

// Topic returns the offsets topic.
func (h *Host) Topic() *statetopic.Topic { return h.topic }

// topicExists reports whether the topic of a committed offset exists.
func (h *Host) topicExists(name string, id [16]byte) bool {
	t, ok := h.config.Topics().ByName(name)
	return ok && (id == [16]byte{} || id == t.ID)
}

func (h *Host) rewinds(topic string, partition int32) rewind.History {
	view := h.config.Meta.View()
	t, exists := view.Topic(topic)
	if !exists {
		return rewind.History{}
	}
	return rewindstate.Of(view, t, partition)
}

// Find creates the offsets topic if there is none, and returns the leader of the group's partition.
func (h *Host) Find(ctx context.Context, group string) (int32, error) {
	node, err := h.topic.Find(ctx, group)
	if err == nil && node == h.config.Env.NodeID {
		err = h.groups.Start(group)
	}
	if errors.Is(err, coordinator.ErrLoading) { // the group's next request is told so
		return node, nil
	}
	return node, err
}

// OffsetsSettings are the settings that the offsets topic is created with.
func OffsetsSettings() map[string]string {
	return map[string]string{"cleanup.policy": "compact", "compression.type": "producer", "segment.bytes": "104857600"}
}

// Submit hands a request to its shard.
func (h *Host) Submit(req coordinator.Request) backend.GroupCall {
	return h.groups.Submit(req)
}

// List asks every shard.
func (h *Host) List(ctx context.Context) *coordinator.Listing {
	if h.topic.Opening() {
		return &coordinator.Listing{Err: coordinator.ErrLoading}
	}
	h.groups.StartAll() // leadership may just have come here
	return h.groups.List(ctx)
}
