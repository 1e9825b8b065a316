package broker

import (
	"cmp"
	"context"
	"math"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/service/backend"
)

func (b *testBackend) CreatePartitions(_ context.Context, topics []backend.CreatePartitions) []error {
	b.mu.Lock()
	defer b.mu.Unlock()
	errs := make([]error, len(topics))
	for i, c := range topics {
		errs[i] = b.growLocked(c)
	}
	return errs
}

func (b *testBackend) growLocked(c backend.CreatePartitions) error {
	t, ok := b.topics[c.Topic]
	switch {
	case b.failing != nil:
		return b.failing
	case !ok:
		return backend.ErrUnknownTopicID
	case len(t.Partitions) != int(c.Expected):
		return backend.ErrPartitionsChanged
	}
	grown := *t
	grown.Partitions = append([]backend.Partition(nil), t.Partitions...)
	for i := c.Expected; i < c.Total; i++ {
		l, err := b.openLocked(t, i)
		if err != nil {
			return err
		}
		b.logs[t.ID] = append(b.logs[t.ID], l)
		grown.Partitions = append(grown.Partitions, hereAlone())
	}
	b.topics[t.ID] = &grown
	b.view = nil
	return nil
}

func (b *testBackend) SetTopicConfigs(_ context.Context, topics []backend.SetTopicConfigs) []error {
	errs := make([]error, len(topics))
	for i, c := range topics {
		if b.beforeSet != nil {
			b.beforeSet()
		}
		errs[i] = b.setConfigs(c)
	}
	return errs
}

func (b *testBackend) setConfigs(c backend.SetTopicConfigs) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	t, ok := b.topics[c.Topic]
	switch {
	case b.failing != nil:
		return b.failing
	case !ok:
		return backend.ErrUnknownTopicID
	case t.ConfigVersion != c.Version:
		return backend.ErrConfigChanged
	}
	config, err := b.ResolveConfig(t.Name, c.Overrides)
	if err != nil {
		return err
	}
	changed := *t
	changed.Config, changed.ConfigVersion = config, t.ConfigVersion+1
	b.topics[c.Topic] = &changed
	b.view = nil
	for _, l := range b.logs[c.Topic] {
		l.SetConfig(config)
	}
	return nil
}

func (b *testBackend) LogDirs() []backend.LogDir {
	return []backend.LogDir{{Path: "/abs" + b.root, Holds: b.root, Total: 1000, Usable: 400}}
}

func (b *testBackend) ServerConfigs() []backend.ServerConfig {
	return []backend.ServerConfig{
		{Name: "node.id", Value: "7", Default: "-1", Type: topicconfig.Int, Doc: "The node."},
		{Name: "num.partitions", Value: strconv.Itoa(int(b.started.NumPartitions)), Default: "1", Type: topicconfig.Int},
		{Name: maxConnections, Value: strconv.Itoa(cmp.Or(b.started.MaxConnections, math.MaxInt32)), Default: "2147483647", Type: topicconfig.Int},
		{Name: maxConnectionsPerIP, Value: strconv.Itoa(cmp.Or(b.started.MaxConnectionsPerIP, math.MaxInt32)), Default: "2147483647", Type: topicconfig.Int},
		{Name: "auto.create.topics.enable", Value: "true", Default: "true", Type: topicconfig.Boolean},
		{Name: "socket.request.max.bytes", Value: "104857600", Default: "104857600", Type: topicconfig.Int},
		{Name: "password", Value: "hush", Default: "", Type: topicconfig.String, Secret: true},
	}
}

func (b *testBackend) NodeConfigs() backend.NodeConfigs { return *b.nodes.Load() }

func (b *testBackend) SetNodeConfigs(_ context.Context, c backend.SetNodeConfigs) error {
	if b.beforeSet != nil {
		b.beforeSet()
	}
	return b.setNodes(c)
}

func (b *testBackend) setNodes(c backend.SetNodeConfigs) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	next := *b.nodes.Load()
	layer := &next.This
	if c.All {
		layer = &next.All
	}
	if layer.Version != c.Version {
		return backend.ErrConfigChanged
	}
	*layer = backend.NodeOverrides{Version: c.Version + 1, Settings: c.Settings}
	var err error
	if next.InForce, err = next.Static.With(topicconfig.DefaultsOfBroker(next.All.Settings)); err != nil {
		return err
	}
	if next.InForce, err = next.InForce.With(topicconfig.DefaultsOfBroker(next.This.Settings)); err != nil {
		return err
	}
	switch {
	case b.failing != nil:
		return b.failing
	case c.ValidateOnly:
		return nil
	}
	b.nodes.Store(&next)
	b.view = nil
	for id, t := range b.topics {
		changed := *t
		if changed.Config, err = next.InForce.With(t.Config.Overrides()); err != nil {
			return err
		}
		b.topics[id] = &changed
		for _, l := range b.logs[id] {
			l.SetConfig(changed.Config)
		}
	}
	return nil
}

func (emptyBackend) NodeConfigs() backend.NodeConfigs {
	return backend.NodeConfigs{Static: topicconfig.Default(), InForce: topicconfig.Default()}
}

func (emptyBackend) SetNodeConfigs(context.Context, backend.SetNodeConfigs) error { return nil }

func (emptyBackend) CreatePartitions(_ context.Context, topics []backend.CreatePartitions) []error {
	return make([]error, len(topics))
}

func (emptyBackend) SetTopicConfigs(_ context.Context, topics []backend.SetTopicConfigs) []error {
	return make([]error, len(topics))
}

func (emptyBackend) LogDirs() []backend.LogDir { return nil }

func (emptyBackend) ServerConfigs() []backend.ServerConfig { return nil }

// sampleAdmin is [sample] for what administrators ask.
func sampleAdmin(key, version int16, topic *backend.Topic) kmsg.Request {
	switch key {
	case 21:
		return deleteRequest(version, topic.Name, 0, 0)
	case 23:
		return epochRequest(version, topic.Name, 0, 0, 0)
	case 32:
		req := describeConfigs(version, resourceTopic, topic.Name)
		req.IncludeSynonyms, req.IncludeDocumentation = true, true
		return req
	case 33:
		return replace(version, resourceTopic, topic.Name, "retention.ms", "5")
	case 37:
		return growRequest(version, growTo(topic.Name, int32(version)+2))
	case 44:
		req := at(version, kmsg.NewPtrIncrementalAlterConfigsRequest())
		req.Resources = append(req.Resources, altering(resourceTopic, topic.Name, alteration{"retention.ms", opSet, "7"}))
		return req
	case 61:
		req := at(version, kmsg.NewPtrDescribeProducersRequest())
		req.Topics = []kmsg.DescribeProducersRequestTopic{{Topic: topic.Name, Partitions: []int32{0}}}
		return req
	case 74:
		req := at(version, kmsg.NewPtrListConfigResourcesRequest())
		req.ResourceTypes = []int8{resourceTopic}
		return req
	case 75:
		return pageRequest(1, nil, topic.Name)
	}
	return nil
}
