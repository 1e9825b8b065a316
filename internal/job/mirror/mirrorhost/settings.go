package mirrorhost

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
)

// ownSettings begin the names of the settings that are about a cluster's machines and not about the records. They are not copied.
var ownSettings = []string{
	topicconfig.StorageName, "tidemark.flush", "tidemark.direct.io", "remote.", "local.", "flush.", "leader.replication.",
	"follower.replication.", "preallocate", "file.delete.", "index.", "segment.index.", "unclean.", "internal.", "errors.",
}

func followed(name string) bool {
	_, known := topicconfig.Lookup(name)
	return known && !slices.ContainsFunc(ownSettings, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

// topicSettings are the settings in force for a topic of the source, or why they could not be read.
type topicSettings struct {
	topic   string
	configs []kmsg.DescribeConfigsResponseResourceConfig
	err     error
}

// sourceSettings has an entry for each topic. It does not use kadm, which drops all answers when one topic is not authorized.
func sourceSettings(ctx context.Context, source *kgo.Client, topics []string) map[string]topicSettings {
	req := kmsg.NewPtrDescribeConfigsRequest()
	for _, topic := range topics {
		req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic})
	}
	resp, err := req.RequestWith(ctx, source)
	if err == nil {
		err = errors.New("the answer lacks the topic")
	}
	all := map[string]topicSettings{}
	for _, topic := range topics {
		all[topic] = topicSettings{topic: topic, err: err}
	}
	if resp == nil {
		return all
	}
	for _, r := range resp.Resources {
		all[r.ResourceName] = topicSettings{topic: r.ResourceName, configs: r.Configs, err: kerr.ErrorForCode(r.ErrorCode)}
	}
	return all
}

// unknownHere describes the settings that somebody gave the topic in the source and that this server does not have.
func (s topicSettings) unknownHere() []string {
	var texts []string
	for _, c := range s.configs {
		_, known := topicconfig.Lookup(c.Name)
		if !known && c.Source == kmsg.ConfigSourceDynamicTopicConfig {
			texts = append(texts, fmt.Sprintf("topic %q does not get the source's %s: there is no such setting here", s.topic, c.Name))
		}
	}
	return texts
}

// differingKeys returns, in order, the names whose values differ or that only one side has.
func differingKeys(a, b map[string]string) []string {
	both := map[string]string{}
	maps.Copy(both, a)
	maps.Copy(both, b)
	return slices.DeleteFunc(slices.Sorted(maps.Keys(both)), func(name string) bool {
		first, inFirst := a[name]
		second, inSecond := b[name]
		return inFirst && inSecond && first == second
	})
}

type resolver interface {
	ResolveConfig(name string, overrides map[string]string) (topicconfig.Config, error)
}

// followSettings returns the overrides that give a topic the values that are in force in the source, also those that the source has
// from its brokers' defaults. Its other overrides stay. skipped describes the values that are not valid here.
func followSettings(r resolver, source topicSettings, current map[string]string) (overrides map[string]string, skipped []string) {
	overrides = map[string]string{}
	maps.Copy(overrides, current)
	wanted := map[string]string{}
	for _, c := range source.configs {
		if c.Value != nil && followed(c.Name) {
			wanted[c.Name] = *c.Value
			delete(overrides, c.Name)
		}
	}
	storage := cmp.Or(current[topicconfig.StorageName], string(topicconfig.StorageDisk)) // the defaults depend on it
	defaults, _ := r.ResolveConfig(source.topic, map[string]string{topicconfig.StorageName: storage})
	if current == nil && defaults.RemoteStorageEnable && strings.Contains(wanted["cleanup.policy"], "compact") {
		overrides["remote.storage.enable"] = "false"
	}
	if current == nil { // see withDefaultStorage
		overrides[topicconfig.StorageName] = storage
	}
	maps.DeleteFunc(wanted, func(name, value string) bool {
		parsed, err := defaults.With(map[string]string{name: value})
		return err == nil && parsed.Value(name) == defaults.Value(name)
	})
	all := maps.Clone(overrides)
	maps.Copy(all, wanted)
	if config, err := r.ResolveConfig(source.topic, all); err == nil {
		return config.Overrides(), nil
	}
	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		overrides[name] = wanted[name]
		if _, err := r.ResolveConfig(source.topic, overrides); err != nil {
			skipped = append(skipped, fmt.Sprintf("topic %q does not get the source's %s: %v", source.topic, name, err))
			delete(overrides, name)
			if value, ok := current[name]; ok {
				overrides[name] = value
			}
		}
	}
	return overrides, skipped
}
