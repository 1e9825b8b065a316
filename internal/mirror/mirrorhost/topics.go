package mirrorhost

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/broker"
	"github.com/tidemark-io/tidemark/internal/base/fullmatch"
	"github.com/tidemark-io/tidemark/internal/mirror/mirrorapi"
	"github.com/tidemark-io/tidemark/internal/mirror/mirrorstate"
	"github.com/tidemark-io/tidemark/internal/topic/topicview"
	"github.com/tidemark-io/tidemark/logdir"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/partition"
)

// epochMargin is how far the leader epochs here begin above the source's. Clients ignore metadata with a lower epoch than they have
// seen, and the source goes on electing leaders while it is mirrored.
const epochMargin = 1_000_000

// sourceTopics are the topics of a source by name.
type sourceTopics = map[string]*kmsg.MetadataResponseTopic

// patterns are the compiled expressions of a mirror.
type patterns struct{ topics, exclude, groups *fullmatch.Pattern }

func compile(spec mirrorapi.Spec) (p patterns, err error) {
	if p.topics, err = fullmatch.Compile(spec.Topics); err != nil {
		return p, fmt.Errorf("the topics: %w", err)
	}
	if p.exclude, err = fullmatch.Compile(spec.Exclude); err != nil {
		return p, fmt.Errorf("the excluded topics: %w", err)
	}
	if p.groups, err = fullmatch.Compile(spec.Groups); err != nil {
		return p, fmt.Errorf("the groups: %w", err)
	}
	return p, nil
}

// selected returns the names of the topics to mirror, in order.
func (p patterns) selected(source sourceTopics) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(source)), func(name string) bool {
		return source[name].IsInternal || topicview.InternalTopic(name) || !p.topics.Match(name) || p.exclude.Match(name)
	})
}

// conflict says why a topic of the source cannot be mirrored under its name, or is empty.
func conflict(view *meta.State, mirror, name string, record *mirrorstate.Topic) string {
	if record != nil && record.Mirror != mirror && record.State != partition.Promoted && record.Partitions(view) > 0 {
		return fmt.Sprintf("topic %q is not mirrored: mirror %q has it", name, record.Mirror)
	}
	if record != nil && record.Mirror == mirror && (record.State == partition.Promoted || record.Partitions(view) > 0) {
		return ""
	}
	if _, exists := view.Topic(name); exists {
		return fmt.Sprintf("topic %q is not mirrored: a topic of this name exists here; delete or exclude it", name)
	}
	if other, ok := view.CollidingTopic(name); ok {
		return fmt.Sprintf("topic %q is not mirrored: its name collides with %q", name, other)
	}
	return ""
}

// syncTopics creates topics and partitions, and copies settings. Problems last until somebody acts; an error may pass.
func (w *worker) syncTopics(ctx context.Context, source sourceTopics) (problems []string, failed error) {
	records := map[string]*mirrorstate.Topic{}
	view := w.host.Meta.View()
	for _, name := range w.patterns.selected(source) {
		record, err := mirrorstate.GetTopic(view, name)
		if err != nil {
			return nil, err
		}
		if reason := conflict(view, w.Name, name, record); reason != "" {
			problems = append(problems, reason)
		} else if record == nil || record.Mirror != w.Name || record.State == partition.Mirroring || deletedUnpromoted(view, record) {
			records[name] = record
		}
	}
	if len(records) == 0 {
		return problems, nil
	}
	configs, err := kadm.NewClient(w.source).DescribeTopicConfigs(ctx, slices.Sorted(maps.Keys(records))...)
	if err != nil {
		return problems, fmt.Errorf("reading the source's topic settings: %w", err)
	}
	slices.SortFunc(configs, func(a, b kadm.ResourceConfig) int { return cmp.Compare(a.Name, b.Name) })
	for _, config := range configs {
		record, asked := records[config.Name]
		if !asked {
			continue
		}
		skipped, err := w.syncTopic(ctx, source[config.Name], config, record)
		problems = append(problems, skipped...)
		if err != nil && failed == nil {
			failed = fmt.Errorf("topic %q: %w", config.Name, err)
		}
	}
	return problems, failed
}

func deletedUnpromoted(view *meta.State, t *mirrorstate.Topic) bool {
	return t.State != partition.Promoted && t.Partitions(view) == 0
}

func (w *worker) syncTopic(ctx context.Context, source *kmsg.MetadataResponseTopic, config kadm.ResourceConfig, record *mirrorstate.Topic,
) (skipped []string, err error) {
	if err := kerr.ErrorForCode(source.ErrorCode); err != nil || len(source.Partitions) == 0 {
		return nil, cmp.Or[error](err, kerr.LeaderNotAvailable)
	}
	if config.Err != nil { // without them, the default retention here might delete what the source keeps
		return nil, fmt.Errorf("reading its settings, which needs DescribeConfigs in the source: %w", config.Err)
	}
	backend := w.host.Backend
	var local *broker.Topic
	if record != nil {
		local, _ = backend.Topics().ByID(record.ID)
	}
	if local == nil {
		overrides, skipped := followSettings(backend, config, nil)
		return skipped, w.createTopic(ctx, source, overrides, record)
	}
	if record.SourceID != [16]byte{} && record.SourceID != source.TopicID {
		return nil, nil // another topic of this name; its partitions pause
	}
	overrides, skipped := followSettings(backend, config, local.Config.Overrides())
	if !maps.Equal(overrides, local.Config.Overrides()) {
		err = backend.SetTopicConfigs(ctx, []broker.SetTopicConfigs{{Topic: local.ID, Version: local.ConfigVersion, Overrides: overrides}})[0]
	}
	if have, want := int32(len(local.Partitions)), int32(len(source.Partitions)); have < want {
		err = errors.Join(err, backend.CreatePartitions(ctx, []broker.CreatePartitions{{Topic: local.ID, Expected: have, Total: want}})[0])
	}
	return skipped, errors.Join(err, w.host.raiseEpochs(ctx, record))
}

// createTopic replaces the record of an earlier topic of the name, if there is one.
func (w *worker) createTopic(ctx context.Context, source *kmsg.MetadataResponseTopic, overrides map[string]string, old *mirrorstate.Topic) error {
	var epoch int32
	for _, p := range source.Partitions {
		epoch = max(epoch, p.LeaderEpoch)
	}
	if epoch > math.MaxInt32-2*epochMargin {
		return fmt.Errorf("the source's leader epoch %d leaves no room for those of this cluster", epoch)
	}
	record := &mirrorstate.Topic{
		Record: mirrorstate.Record{Name: *source.Topic}, Mirror: w.Name, ID: meta.TopicID(logdir.NewUUID()), SourceID: source.TopicID,
		State: partition.Mirroring, FirstEpoch: epoch + epochMargin,
	}
	if old != nil {
		record.Version = old.Version
	}
	if err := record.Save(ctx, w.host.Meta); err != nil {
		return err
	}
	replicas := max(int16(min(len(source.Partitions[0].Replicas), math.MaxInt16)), w.host.Replicas, 1)
	err := w.host.Backend.CreateTopics(ctx, []broker.CreateTopic{{
		Name: record.Name, ID: record.ID, Partitions: int32(len(source.Partitions)), Replicas: replicas, Overrides: overrides,
	}})[0]
	if err != nil {
		return err
	}
	w.log.Info("a topic is mirrored", "topic", record.Name, "partitions", len(source.Partitions))
	return w.host.raiseEpochs(ctx, record)
}

// raiseEpochs gives new partitions the topic's first leader epoch. Nothing is copied to them before.
func (h *Host) raiseEpochs(ctx context.Context, t *mirrorstate.Topic) error {
	topic, ok := h.Meta.View().TopicByID(t.ID)
	if !ok {
		return nil
	}
	for i := range topic.Partitions() {
		if topic.LeaderEpoch(i) < t.FirstEpoch {
			_, err := h.Meta.Do(ctx, meta.RaiseLeaderEpochsTo{ID: t.ID, Epoch: t.FirstEpoch})
			return err
		}
	}
	return nil
}
