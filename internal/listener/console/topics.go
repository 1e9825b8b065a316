package console

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/base/units"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/producerapi"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/job/mirror/mirrorstate"
	"github.com/tidemark-io/tidemark/internal/listener/broker"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// partitionState has offsets of -1 while its leader does not answer.
type partitionState struct {
	Partition   int32   `json:"partition"`
	Leader      int32   `json:"leader"`
	Replicas    []int32 `json:"replicas"`
	InSync      []int32 `json:"in_sync"`
	Start       int64   `json:"start"`
	End         int64   `json:"end"`
	Bytes       int64   `json:"bytes"` // of the largest replica
	TieredBytes int64   `json:"tiered_bytes"`
}

type topicSummary struct {
	Name            string `json:"name"`
	Internal        bool   `json:"internal"`
	Partitions      int    `json:"partitions"`
	Replicas        int    `json:"replicas"`
	Offline         int    `json:"offline"`
	UnderReplicated int    `json:"under_replicated"`
	Records         int64  `json:"records"`
	Bytes           int64  `json:"bytes"`
	TieredBytes     int64  `json:"tiered_bytes"`
	states          []partitionState
}

func offsetOf(listed kadm.ListedOffsets, topic string, partition int32) int64 {
	if o, ok := listed.Lookup(topic, partition); ok && o.Err == nil {
		return o.Offset
	}
	return -1
}

func (r *request) summarize(topics kadm.TopicDetails) []topicSummary {
	summaries := []topicSummary{}
	if len(topics) == 0 { // no names would mean all topics below
		return summaries
	}
	starts, startErr := r.admin.ListStartOffsets(r.ctx, topics.Names()...)
	ends, endErr := r.admin.ListEndOffsets(r.ctx, topics.Names()...)
	r.tolerate("offsets", cmp.Or(startErr, endErr, ends.Error()))
	dirs, err := r.admin.DescribeAllLogDirs(r.ctx, topics.TopicsSet())
	r.tolerate("sizes", err)
	for _, t := range topics.Sorted() {
		s := topicSummary{Name: t.Topic, Internal: t.IsInternal, Partitions: len(t.Partitions)}
		for _, p := range t.Partitions.Sorted() {
			state := partitionState{
				Partition: p.Partition, Leader: p.Leader, Replicas: append([]int32{}, p.Replicas...), InSync: append([]int32{}, p.ISR...),
				Start: offsetOf(starts, t.Topic, p.Partition), End: offsetOf(ends, t.Topic, p.Partition), TieredBytes: r.node.TieredBytes(t.ID, p.Partition),
			}
			for _, node := range p.Replicas {
				if replica, _ := dirs[node].LookupPartition(t.Topic, p.Partition); replica.Dir == broker.ObjectStoreDir {
					state.TieredBytes = replica.Size
				} else {
					state.Bytes = max(state.Bytes, replica.Size)
				}
			}
			if state.Start < 0 || state.End < 0 {
				s.Offline++
			} else {
				s.Records += state.End - state.Start
				if len(p.ISR) < len(p.Replicas) && r.storageOf(t.Topic).OnDisk() {
					s.UnderReplicated++
				}
			}
			s.Replicas, s.Bytes, s.TieredBytes = max(s.Replicas, len(p.Replicas)), s.Bytes+state.Bytes, s.TieredBytes+state.TieredBytes
			s.states = append(s.states, state)
		}
		summaries = append(summaries, s)
	}
	return sorted(summaries, func(s topicSummary) string { return s.Name })
}

func (r *request) listTopics() (any, error) {
	topics, err := r.admin.ListTopicsWithInternal(r.ctx)
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(topics, func(name string, _ kadm.TopicDetail) bool { return !r.mayDescribe(name) })
	return object{"topics": r.summarize(topics)}, nil
}

func (r *request) topic(name string) (kadm.TopicDetail, error) {
	topics, err := r.admin.ListTopicsWithInternal(r.ctx, name)
	t := topics[name]
	if errors.Is(t.Err, kerr.UnknownTopicOrPartition) || errors.Is(t.Err, kerr.InvalidTopicException) {
		return t, refusal(http.StatusNotFound, "there is no topic %q", name)
	}
	return t, cmp.Or(err, t.Err)
}

func (r *request) getTopic() (any, error) {
	t, err := r.topic(r.name)
	if err != nil {
		return nil, err
	}
	s := r.summarize(kadm.TopicDetails{r.name: t})[0]
	readOnly := t.IsInternal || r.storageOf(r.name) == topicconfig.StorageChangelog
	isMirrored := mirrorstate.CheckWritable(r.node.View(), meta.TopicID(t.ID)) != nil
	may := func(op auth.Operation) bool { return !readOnly && r.session.Allowed(op, auth.Topic(r.name)) }
	return object{
		"id": t.ID.String(), "topic": s, "partitions": s.states, "slow_producers": r.slowProducers(t),
		"may": object{
			"read": r.session.Allowed(auth.Read, auth.Topic(r.name)), "write": may(auth.Write) && !isMirrored,
			"configure": may(auth.AlterConfigs), "alter": may(auth.Alter), "delete": may(auth.Delete),
		},
	}, nil
}

func (r *request) storageOf(topic string) topicconfig.Storage {
	var storage string
	if stored, ok := r.node.View().Topic(topic); ok {
		storage, _ = stored.Config(topicconfig.StorageName)
	}
	return topicconfig.Storage(storage)
}

// slowProducers needs the right to read the topic, like Kafka's list of a partition's producers.
func (r *request) slowProducers(t kadm.TopicDetail) []producerapi.Slow {
	if r.storageOf(t.Topic) != topicconfig.StorageObject || !r.session.Allowed(auth.Read, auth.Topic(t.Topic)) {
		return []producerapi.Slow{}
	}
	slow, err := producerapi.Fetch(r.ctx, r.kafka, t)
	r.tolerate("slow producers", err)
	return append([]producerapi.Slow{}, slow...)
}

// expandUnits rewrites values such as 7d and 1GiB in place as plain numbers. It leaves invalid ones for the broker to explain.
func expandUnits(settings map[string]*string) map[string]*string {
	for name, value := range settings {
		if value == nil {
			continue
		}
		if plain, err := units.ExpandSetting(name, *value); err == nil {
			*value = plain
		}
	}
	return settings
}

func (r *request) createTopic() (any, error) {
	body := struct {
		Partitions int32              `json:"partitions"`
		Replicas   int16              `json:"replicas"`
		Settings   map[string]*string `json:"settings"`
	}{Partitions: -1, Replicas: -1}
	if err := r.decode(&body); err != nil {
		return nil, err
	}
	created, err := r.admin.CreateTopic(r.ctx, body.Partitions, body.Replicas, expandUnits(body.Settings), r.name)
	if err != nil {
		return nil, explained(err, created.ErrMessage)
	}
	r.audit("create topic", "")
	if nodes := max(r.node.View().BrokerCount(), 1); int(body.Replicas) > nodes {
		r.warnings = append(r.warnings, fmt.Sprintf("%s has a replication factor of %d, not %d, because each replica needs a node of its own", r.name, nodes, body.Replicas))
	}
	return object{"name": r.name, "partitions": created.NumPartitions}, nil
}

func (r *request) deleteTopic() (any, error) {
	if err := r.confirmed(); err != nil {
		return nil, err
	}
	r.audit("delete topic", "")
	deleted, err := r.admin.DeleteTopic(r.ctx, r.name)
	if err = cmp.Or(err, deleted.Err); err != nil {
		return nil, explained(err, deleted.ErrMessage)
	}
	return object{"name": r.name}, nil
}

// removesRecords reports whether a change of a setting can delete data.
func removesRecords(setting string) bool {
	return strings.Contains(setting, "retention") || strings.HasPrefix(setting, "remote.") || setting == "cleanup.policy"
}

func (r *request) getSettings() (any, error) {
	all, err := r.admin.DescribeTopicConfigs(r.ctx, r.name)
	described, missing := all.On(r.name, nil)
	if err = cmp.Or(err, missing, described.Err); err != nil {
		return nil, explained(err, described.ErrMessage)
	}
	settings := []object{}
	sources := map[kmsg.ConfigSource]string{kmsg.ConfigSourceDynamicTopicConfig: "topic", kmsg.ConfigSourceDefaultConfig: "default"}
	for _, c := range sorted(described.Configs, func(c kadm.Config) string { return c.Key }) {
		settings = append(settings, object{
			"name": c.Key, "value": c.MaybeValue(), "source": cmp.Or(sources[c.Source], "server"), "destructive": removesRecords(c.Key),
		})
	}
	return object{"settings": settings}, nil
}

// setting returns the value in force for the request's topic, or "" if it cannot be read.
func (r *request) setting(name string) string {
	all, _ := r.admin.DescribeTopicConfigs(r.ctx, r.name)
	described, _ := all.On(r.name, nil)
	for _, c := range described.Configs {
		if c.Key == name {
			return c.MaybeValue()
		}
	}
	return ""
}

func (r *request) alterSettings() (any, error) {
	var body map[string]*string
	if err := r.decode(&body); err != nil {
		return nil, err
	}
	var changes []kadm.AlterConfig
	for name, value := range expandUnits(body) {
		if err := r.confirmed(); err != nil && removesRecords(name) {
			return nil, err
		}
		change := kadm.AlterConfig{Op: kadm.SetConfig, Name: name, Value: value}
		if value == nil {
			change.Op = kadm.DeleteConfig
		}
		changes = append(changes, change)
	}
	all, err := r.admin.AlterTopicConfigs(r.ctx, changes, r.name)
	altered, missing := all.On(r.name, nil)
	err = cmp.Or(err, missing, altered.Err)
	r.audit("configure topic", describeChanges(changes, err == nil))
	if err != nil {
		return nil, explained(err, altered.ErrMessage)
	}
	if !r.session.Allowed(auth.DescribeConfigs, auth.Topic(r.name)) {
		return object{"settings": []object{}}, nil
	}
	return r.getSettings()
}

// describeChanges shows values only if they were accepted, because a refused one may be a secret typed into the wrong field.
func describeChanges(changes []kadm.AlterConfig, accepted bool) string {
	var words []string
	for _, c := range sorted(changes, func(c kadm.AlterConfig) string { return c.Name }) {
		switch {
		case !accepted:
			words = append(words, c.Name)
		case c.Value == nil:
			words = append(words, c.Name+" unset")
		default:
			words = append(words, c.Name+"="+*c.Value)
		}
	}
	return strings.Join(words, " ")
}

// addPartitions takes the new total, so that a repeated call adds none.
func (r *request) addPartitions() (any, error) {
	var body struct {
		Partitions int32 `json:"partitions"`
	}
	if err := r.decode(&body); err != nil {
		return nil, err
	}
	all, err := r.admin.UpdatePartitions(r.ctx, int(body.Partitions), r.name)
	if err = cmp.Or(err, all[r.name].Err); err != nil {
		return nil, explained(err, all[r.name].ErrMessage)
	}
	r.audit("add partitions", fmt.Sprint(body.Partitions, " in all"))
	return object{"name": r.name, "partitions": body.Partitions}, nil
}
