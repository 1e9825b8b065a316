package mirrorhost

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/base/fullmatch"
	"github.com/tidemark-io/tidemark/internal/engine/logdir"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/mirrorapi"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/job/mirror/mirrorstate"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
)

// epochMargin is how far the leader epochs here begin above the source's. Clients ignore metadata with a lower epoch than they have
// seen, and the source goes on electing leaders while it is mirrored.
const epochMargin = 1_000_000

// sourceTopics are the topics of a source by name.
type sourceTopics = map[string]*kmsg.MetadataResponseTopic

// patterns are the compiled expressions of a mirror.
type patterns struct{ topics, exclude, groups *fullmatch.Pattern }

func compile(spec mirrorapi.Spec) (patterns, error) {
	topics, err := fullmatch.Compile(spec.Topics)
	if err != nil {
		return patterns{}, fmt.Errorf("the topics: %w", err)
	}
	exclude, err := fullmatch.Compile(spec.Exclude)
	if err != nil {
		return patterns{}, fmt.Errorf("the excluded topics: %w", err)
	}
	groups, err := fullmatch.Compile(spec.Groups)
	if err != nil {
		return patterns{}, fmt.Errorf("the groups: %w", err)
	}
	return patterns{topics: topics, exclude: exclude, groups: groups}, nil
}

// selects reports whether a topic of the source, which may be nil, is to be mirrored.
func (p patterns) selects(t *kmsg.MetadataResponseTopic) bool {
	if t == nil || t.IsInternal || topicview.InternalTopic(*t.Topic) {
		return false
	}
	return p.topics.Match(*t.Topic) && !p.exclude.Match(*t.Topic)
}

// selected returns the names of the topics to mirror, in order.
func (p patterns) selected(source sourceTopics) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(source)), func(name string) bool { return !p.selects(source[name]) })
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

// recreated reports whether the source's topic is another than the one that was copied under its name.
func recreated(t *mirrorstate.Topic, source *kmsg.MetadataResponseTopic) bool {
	return t.SourceID != [16]byte{} && t.SourceID != source.TopicID
}

// noteLateTopics names the matching topics that the source has got since the whole mirror was promoted.
func (p *pass) noteLateTopics() {
	view := p.host.options.Meta.View()
	for _, name := range p.conn.patterns.selected(p.source) {
		_, exists := view.Topic(name)
		record, err := mirrorstate.GetTopic(view, name) // one that was deleted here keeps its record
		if !exists && record == nil && err == nil {
			p.add(notice, topicPart(name), name, "topic %q is new in the source and not copied, since the mirror is promoted", name)
		}
	}
}

// followTopics creates topics and partitions, and copies settings.
func (p *pass) followTopics(ctx context.Context) error {
	records, err := p.topicsToFollow()
	if err != nil || len(records) == 0 {
		return err
	}
	names := slices.Sorted(maps.Keys(records))
	settings := sourceSettings(ctx, p.conn.source, names)
	for _, name := range names {
		err := p.followTopic(ctx, p.source[name], settings[name], records[name])
		if err != nil {
			p.add(pending, topicPart(name), name, "topic %q: %v", name, err)
		}
	}
	return nil
}

// topicsToFollow returns the record of each topic that is mirrored or is to be, or nil if it has none yet. A topic that is
// mirrored stays so when the patterns change.
func (p *pass) topicsToFollow() (map[string]*mirrorstate.Topic, error) {
	records := map[string]*mirrorstate.Topic{}
	view := p.host.options.Meta.View()
	mirror := p.conn.mirror.Name
	for _, name := range slices.Sorted(maps.Keys(p.source)) {
		record, err := mirrorstate.GetTopic(view, name)
		if err != nil {
			return nil, err
		}
		isOurs := record != nil && record.Mirror == mirror
		if isOurs && (record.State == partition.Promoted || record.Partitions(view) > 0) {
			if record.State == partition.Mirroring {
				records[name] = record
			}
			continue
		}
		if !p.conn.patterns.selects(p.source[name]) {
			continue
		}
		reason := conflict(view, mirror, name, record)
		if reason != "" {
			p.add(notice, topicPart(name), name, "%s", reason)
			continue
		}
		records[name] = record
	}
	return records, nil
}

func (p *pass) followTopic(ctx context.Context, source *kmsg.MetadataResponseTopic, settings topicSettings, record *mirrorstate.Topic) error {
	if source.ErrorCode != 0 {
		return kerr.ErrorForCode(source.ErrorCode)
	}
	if len(source.Partitions) == 0 {
		return kerr.LeaderNotAvailable
	}
	if settings.err != nil { // without them, the default retention here might delete what the source keeps
		return fmt.Errorf("reading its settings, which needs DescribeConfigs in the source: %w", settings.err)
	}
	var local *backend.Topic
	if record != nil {
		local, _ = p.host.options.Backend.Topics().ByID(record.ID)
	}
	switch {
	case local == nil && !p.copies:
		return errors.New("it is not created here yet")
	case local == nil:
		return p.createTopic(ctx, source, p.withDefaultStorage(source, p.wantedOverrides(settings, nil)), record)
	case recreated(record, source): // its partitions pause
		return nil
	}
	return p.updateTopic(ctx, source, local, p.wantedOverrides(settings, local.Config.Overrides()), record)
}

// withDefaultStorage puts a new topic on object storage if that is the default for its name and can hold it.
func (p *pass) withDefaultStorage(source *kmsg.MetadataResponseTopic, onDisk map[string]string) map[string]string {
	if len(source.Partitions) > meta.MaxBuckets {
		return onDisk
	}
	unpinned := maps.Clone(onDisk)
	delete(unpinned, topicconfig.StorageName)
	pinned := p.host.options.PinStorage(*source.Topic, unpinned)
	if pinned[topicconfig.StorageName] != string(topicconfig.StorageObject) {
		return onDisk
	}
	return pinned
}

// wantedOverrides is [followSettings], with a finding for each setting that is left out.
func (p *pass) wantedOverrides(settings topicSettings, current map[string]string) map[string]string {
	overrides, skipped := followSettings(p.host.options.Backend, settings, current)
	if p.thorough {
		skipped = append(skipped, settings.unknownHere()...)
		p.noteUncopiedSettings(settings, overrides)
	}
	for _, text := range skipped {
		p.add(notice, topicPart(settings.topic), settings.topic, "%s", text)
	}
	return overrides
}

func (p *pass) updateTopic(ctx context.Context, source *kmsg.MetadataResponseTopic, local *backend.Topic, overrides map[string]string,
	record *mirrorstate.Topic,
) error {
	admin := p.host.options.Backend
	var errs []error
	changed := differingKeys(overrides, local.Config.Overrides())
	switch {
	case len(changed) == 0:
	case p.copies:
		errs = admin.SetTopicConfigs(ctx, []backend.SetTopicConfigs{{Topic: local.ID, Version: local.ConfigVersion, Overrides: overrides}})
	default:
		return fmt.Errorf("its settings differ from the source's: %s", strings.Join(changed, ", "))
	}
	if !p.copies { // missing partitions show when the records are compared
		return nil
	}
	have := int32(len(local.Partitions))
	want := int32(len(source.Partitions))
	if have < want {
		errs = append(errs, p.addPartitions(ctx, record, have, want))
	}
	return errors.Join(append(errs, p.host.raiseEpochs(ctx, record))...)
}

// addPartitions first tracks the new partitions, which would otherwise owe a comparison of their keys.
func (p *pass) addPartitions(ctx context.Context, record *mirrorstate.Topic, have, want int32) error {
	log := p.host.options.Meta
	err := mirrorstate.UpdateTopic(ctx, log, record.Name, record.ID, func(t *mirrorstate.Topic) (mustStore bool) {
		for index := t.Partitions(log.View()); index < want; index++ {
			mustStore = t.Track(index) || mustStore
		}
		return mustStore
	})
	if err != nil {
		return err
	}
	return p.host.options.Backend.CreatePartitions(ctx, []backend.CreatePartitions{{Topic: record.ID, Expected: have, Total: want}})[0]
}

// createTopic replaces the record of an earlier topic of the name, if there is one.
func (p *pass) createTopic(ctx context.Context, source *kmsg.MetadataResponseTopic, overrides map[string]string, old *mirrorstate.Topic) error {
	var epoch int32
	for _, sourcePartition := range source.Partitions {
		epoch = max(epoch, sourcePartition.LeaderEpoch)
	}
	if epoch > math.MaxInt32-2*epochMargin {
		return fmt.Errorf("the source's leader epoch %d leaves no room for those of this cluster", epoch)
	}
	record := &mirrorstate.Topic{
		Name: *source.Topic, Mirror: p.conn.mirror.Name, ID: meta.TopicID(logdir.NewUUID()), SourceID: source.TopicID,
		State: partition.Mirroring, FirstEpoch: epoch + epochMargin,
	}
	// A partition without a leader there gets no end, and then pauses if its first copy is overtaken.
	ends, _ := kadm.NewClient(p.conn.source).ListEndOffsets(ctx, record.Name)
	for index := range int32(len(source.Partitions)) {
		end, _ := ends.Lookup(record.Name, index)
		record.FirstEnds = append(record.FirstEnds, max(end.Offset, 0))
		record.Track(index)
	}
	if old != nil {
		record.Version = old.Version
	}
	if err := record.Save(ctx, p.host.options.Meta); err != nil {
		return err
	}
	replicas := max(int16(min(len(source.Partitions[0].Replicas), math.MaxInt16)), p.host.options.Replicas, 1)
	err := p.host.options.Backend.CreateTopics(ctx, []backend.CreateTopic{{
		Name: record.Name, ID: record.ID, Partitions: int32(len(source.Partitions)), Replicas: replicas, Overrides: overrides,
	}})[0]
	if err != nil {
		return err
	}
	p.host.options.Env.Log.Info("a topic is mirrored", "mirror", record.Mirror, "topic", record.Name, "partitions", len(source.Partitions))
	return p.host.raiseEpochs(ctx, record)
}

// raiseEpochs gives new partitions the topic's first leader epoch. Nothing is copied to them before.
func (h *Host) raiseEpochs(ctx context.Context, t *mirrorstate.Topic) error {
	topic, ok := h.options.Backend.Topics().ByID(t.ID)
	if !ok {
		return nil
	}
	for _, p := range topic.Partitions {
		if p.LeaderEpoch < t.FirstEpoch {
			_, err := h.options.Meta.Do(ctx, meta.RaiseLeaderEpochsTo{ID: t.ID, Epoch: t.FirstEpoch})
			return err
		}
	}
	return nil
}
