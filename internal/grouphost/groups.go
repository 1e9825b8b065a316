package grouphost

import (
	"context"
	"fmt"
	"time"

	"github.com/tidemark-io/tidemark/broker"
	"github.com/tidemark-io/tidemark/coordinator"
	"github.com/tidemark-io/tidemark/coordinator/runner"
	"github.com/tidemark-io/tidemark/internal/hosting"
	"github.com/tidemark-io/tidemark/internal/service"
	"github.com/tidemark-io/tidemark/internal/topicadmin"
	"github.com/tidemark-io/tidemark/meta"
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
	Env        *service.Env
	Meta       *meta.Log
	Partitions *hosting.Set
	Topics     *topicadmin.Admin
	Groups     GroupConfig
}

// Host is the node's group coordinator. It is safe for concurrent use.
type Host struct {
	config     Options
	env        *service.Env
	meta       *meta.Log
	partitions *hosting.Set
	groups     *runner.Runner
}

var _ broker.Groups = (*Host)(nil)

// Open starts the group coordinator. Shards that hold anything begin to load in the background. The caller closes it.
func Open(o Options) *Host {
	h := &Host{config: o, env: o.Env, meta: o.Meta, partitions: o.Partitions}
	c := o.Groups.withDefaults()
	h.groups = runner.New(runner.Options{
		Partitions: h.offsetsPartitions,
		Open:       h.openOffsets,
		Groups: coordinator.Config{
			TopicExists:      h.topicExists,
			InitialDelayMs:   int32(max(c.InitialRebalanceDelay, 0).Milliseconds()),
			MinSessionMs:     int32(c.MinSessionTimeout.Milliseconds()),
			MaxSessionMs:     int32(c.MaxSessionTimeout.Milliseconds()),
			MaxSize:          c.MaxSize,
			RetentionMs:      c.OffsetsRetention.Milliseconds(),
			SweepMs:          c.OffsetsRetentionCheck.Milliseconds(),
			MetadataMaxBytes: c.OffsetMetadataMax,
		},
		Now:    h.env.Now,
		Events: h.groupEvents(),
	})
	o.Partitions.OnDelete(h.groups.TopicsDeleted)
	h.groups.StartAll()
	return h
}

// Close stops every shard.
func (h *Host) Close(ctx context.Context) error { return h.groups.Close(ctx) }

// groupEvents logs what operators should know.
func (h *Host) groupEvents() runner.Events {
	return runner.Events{
		Loaded: func(e runner.Loaded) {
			h.env.Log.Info("group coordinator loaded", "partition", e.Partition, "groups", e.Groups, "records", e.Records,
				"bytes", e.Bytes, "took", e.Took)
		},
		LoadFailed: func(e runner.LoadFailed) {
			h.env.Log.Error("groups are not served: their partition of "+OffsetsTopic+" cannot be read",
				"partition", e.Partition, "offset", e.Offset, "error", e.Err)
		},
		Skipped: func(e runner.Skipped) {
			h.env.Log.Warn("records of "+OffsetsTopic+" are of types that this version does not know; they are kept",
				"partition", e.Partition, "records", e.Records, "first", e.First)
		},
		Ended: func(e runner.Ended) {
			h.env.Log.Warn("group coordinator stopped", "partition", e.Partition, "error", e.Err)
		},
		Checkpointed: func(e runner.Checkpointed) {
			h.env.Log.Info("group coordinator checkpoint", "partition", e.Partition, "records", e.Records, "from", e.From, "error", e.Err)
		},
	}
}

// offsetsPartitions returns how many partitions the offsets topic has, 0 if there is none.
func (h *Host) offsetsPartitions() int32 {
	t, ok := h.meta.View().Topic(OffsetsTopic)
	if !ok {
		return 0
	}
	return t.Partitions()
}

// openOffsets finds the log of a partition of the offsets topic.
func (h *Host) openOffsets(partition int32) (runner.Log, error) {
	t, ok := h.meta.View().Topic(OffsetsTopic)
	if !ok {
		return nil, coordinator.ErrNotAvailable
	}
	log, err := h.partitions.Find(t.ID, partition)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", coordinator.ErrNotAvailable, err)
	}
	return Log{log}, nil
}

// topicExists reports whether the topic of a committed offset exists.
func (h *Host) topicExists(name string, id [16]byte) bool {
	t, ok := h.meta.View().Topic(name)
	return ok && (id == [16]byte{} || id == t.ID)
}

// Find creates the offsets topic if there is none. There is one node, so it coordinates every group.
func (h *Host) Find(ctx context.Context, group string) (int32, error) {
	if err := h.config.Topics.Ensure(ctx, OffsetsTopic, h.config.Groups.withDefaults().OffsetsPartitions, OffsetsSettings()); err != nil {
		h.env.Log.Error("the topic of the group coordinator could not be created", "topic", OffsetsTopic, "error", err)
		return -1, fmt.Errorf("%w: %w", coordinator.ErrNotAvailable, err)
	}
	if err := h.groups.Start(group); err != nil {
		return -1, err
	}
	return h.env.NodeID, nil
}

// OffsetsSettings are the settings that the offsets topic is created with.
func OffsetsSettings() map[string]string {
	return map[string]string{"cleanup.policy": "compact", "compression.type": "producer", "segment.bytes": "104857600"}
}

// Submit hands a request to its shard.
func (h *Host) Submit(req coordinator.Request) broker.GroupCall {
	return h.groups.Submit(req)
}

// List asks every shard.
func (h *Host) List(ctx context.Context) *coordinator.Listing { return h.groups.List(ctx) }
