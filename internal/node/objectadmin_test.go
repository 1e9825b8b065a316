package node_test

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/moveapi"
	"github.com/tidemark-io/tidemark/internal/meta/metastore"
	"github.com/tidemark-io/tidemark/internal/node"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/service/cluster"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
)

// configsOf returns the settings of a topic that DescribeConfigs calls its own, and all of them.
func (u *topicUser) configsOf(topic string) (own, all map[string]string) {
	described, err := u.admin.DescribeTopicConfigs(u.ctx, topic)
	require.NoError(u.t, cmp.Or(err, described[0].Err))
	own, all = map[string]string{}, map[string]string{}
	for _, c := range described[0].Configs {
		all[c.Key] = c.MaybeValue()
		if c.Source == kmsg.ConfigSourceDynamicTopicConfig {
			own[c.Key] = c.MaybeValue()
		}
	}
	return own, all
}

// awaitFirstPartition asks one node, past the client's cache of metadata.
func (u *topicUser) awaitFirstPartition(topic string, ready func(kmsg.MetadataResponseTopicPartition) bool) {
	u.t.Helper()
	require.Eventually(u.t, func() bool {
		resp, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}).RequestWith(u.ctx, u.client.SeedBrokers()[0])
		return err == nil && len(resp.Topics[0].Partitions) > 0 && ready(resp.Topics[0].Partitions[0])
	}, time.Minute, 10*time.Millisecond)
}

func TestAnObjectTopicOwnsOnlyTheSettingsThatClientsGaveIt(t *testing.T) {
	m := nodetest.Storage("object").New(t)
	m.Config.TopicDefaults["cleanup.policy"], m.Config.TopicDefaults["min.insync.replicas"] = "compact", "2"
	m.Start()
	u := newTopicUser(t, m.Addr())
	expect := func(wanted map[string]string, policy string) {
		t.Helper()
		own, all := u.configsOf("t")
		require.Equal(t, wanted, own)
		require.Equal(t, []string{"object", policy, "1"}, []string{all["tidemark.storage"], all["cleanup.policy"], all["min.insync.replicas"]})
	}
	replace := func(wanted map[string]string, policy string) {
		t.Helper()
		var settings []kadm.AlterConfig
		for name, value := range wanted {
			settings = append(settings, kadm.AlterConfig{Name: name, Value: &value})
		}
		results, err := u.admin.AlterTopicConfigsState(u.ctx, settings, "t")
		require.NoError(t, cmp.Or(err, results[0].Err))
		expect(wanted, policy)
	}
	planned, err := u.admin.ValidateCreateTopics(u.ctx, 1, 1, nil, "t")
	require.NoError(t, err)
	require.Equal(t, "object", *planned["t"].Configs["tidemark.storage"].Value)
	require.NoError(t, u.create("t", 1, "retention.ms=1000"))
	expect(map[string]string{"retention.ms": "1000"}, "compact")
	replace(map[string]string{"tidemark.storage": "object", "cleanup.policy": "delete"}, "delete")
	require.NoError(t, u.alter("t", "min.insync.replicas=3"))
	_, all := u.configsOf("t")
	require.Equal(t, "1", all["min.insync.replicas"], "tools compare it with the in-sync replicas")
	replace(map[string]string{"segment.ms": "1000"}, "compact")
	require.ErrorIs(t, u.alter("t", "tidemark.state.replicas=2"), kerr.InvalidConfig)

	m.Stop()
	m.Config.TopicDefaults = nil
	m.Start()
	expect(map[string]string{"segment.ms": "1000"}, "compact")
	replace(map[string]string{}, "compact")
}

func TestAnAssignedObjectPartitionFollowsItsListAndIsServedWithoutIt(t *testing.T) {
	machines, _ := startOnOneStore(t, 3)
	u := newTopicUser(t, machines[0].Addr())
	_, err := u.admin.CreateTopic(u.ctx, 1, 2, map[string]*string{"tidemark.storage": new("object")}, "t")
	require.NoError(t, err)
	expect := func(leader int32, replicas []int32, inSync ...int32) {
		t.Helper()
		u.awaitFirstPartition("t", func(p kmsg.MetadataResponseTopicPartition) bool {
			return p.Leader == leader && slices.Equal(p.Replicas, replicas) && slices.Equal(p.ISR, inSync)
		})
		u.produce("t", 0, "x")
	}
	results, err := u.admin.AlterPartitionAssignments(u.ctx, kadm.AlterPartitionAssignmentsReq{"t": {0: {3, 2}}})
	require.NoError(t, cmp.Or(err, results.Error()))
	require.NoError(t, u.alter("t", "retention.ms=-1"))
	expect(3, []int32{3, 2}, 3, 2)
	machines[2].Stop()
	expect(2, []int32{3, 2}, 2)
	elected, err := (&kmsg.ElectLeadersRequest{Topics: []kmsg.ElectLeadersRequestTopic{{Topic: "t", Partitions: []int32{0}}}}).
		RequestWith(u.ctx, u.client.SeedBrokers()[0])
	require.NoError(t, err)
	require.Equal(t, kerr.PreferredLeaderNotAvailable.Code, elected.Topics[0].Partitions[0].ErrorCode)
	machines[1].Stop()
	expect(1, []int32{3, 2, 1}, 1)
	machines[2].Start()
	expect(3, []int32{3, 2}, 3)

	partition := kmsg.AlterPartitionAssignmentsRequestTopicPartition{}
	partition.UnknownTags.Set(kafkaext.ReleaseTag, nil)
	release := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	release.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{Topic: "t", Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{partition}}}
	released, err := release.RequestWith(u.ctx, u.client.SeedBrokers()[0])
	require.NoError(t, err)
	require.Zero(t, released.Topics[0].Partitions[0].ErrorCode)
	expect(3, []int32{3, 1}, 3, 1)
	require.Len(t, u.consumer("t").poll(5), 5)
}

func TestOneDisklessNodeKeepsEveryTopicOfItsClusterOffTheDisks(t *testing.T) {
	machines, _ := startOnOneStore(t, 2)
	u := newTopicUser(t, machines[0].Addr())
	_, err := u.admin.CreateTopic(u.ctx, 1, 2, map[string]*string{"retention.ms": new("-1")}, "old")
	require.NoError(t, err)
	diskless := machines[1]
	diskless.Stop()
	diskless.Config.Diskless = true
	_, err = diskless.TryStart(u.ctx)
	require.ErrorContains(t, err, "topics on disk: old")

	diskless.Config.Diskless = false
	diskless.Start()
	require.Eventually(t, func() bool {
		status, err := moveapi.Call(u.ctx, u.client.SeedBrokers()[0], moveapi.Request{Action: moveapi.Start, Topic: "old"})
		return err == nil && status.State == moveapi.Moved
	}, time.Minute, 20*time.Millisecond)
	diskless.Stop()
	diskless.Config.Diskless = true
	diskless.Start()
	u.awaitFirstPartition("old", func(p kmsg.MetadataResponseTopicPartition) bool { return len(p.ISR) == 2 })
	own, _ := u.configsOf("old")
	require.Equal(t, map[string]string{"retention.ms": "-1"}, own)

	create := func(on *nodetest.Machine, topic string, validateOnly bool, settings ...string) error {
		asked := kmsg.CreateTopicsRequestTopic{Topic: topic, NumPartitions: 1, ReplicationFactor: -1}
		for pair := range slices.Chunk(settings, 2) {
			asked.Configs = append(asked.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: pair[0], Value: &pair[1]})
		}
		req := &kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{asked}, ValidateOnly: validateOnly, TimeoutMillis: 60_000}
		resp, err := req.RequestWith(u.ctx, newTopicUser(t, on.Addr()).client.SeedBrokers()[0])
		require.NoError(t, err)
		return kerr.ErrorForCode(resp.Topics[0].ErrorCode)
	}
	for _, validateOnly := range []bool{true, false} {
		require.ErrorIs(t, create(machines[0], "t", validateOnly), kerr.InvalidConfig, "on the node without the setting")
		require.ErrorIs(t, create(diskless, "t", validateOnly, "tidemark.storage", " disk"), kerr.InvalidConfig)
		require.ErrorIs(t, create(diskless, "t", validateOnly, "remote.storage.enable", "true"), kerr.InvalidConfig)
		require.NoError(t, create(diskless, "t", validateOnly, "cleanup.policy", "compact"))
	}
	require.ErrorIs(t, u.alter("old", "remote.storage.enable=true"), kerr.InvalidConfig)
	require.ErrorIs(t, u.alter("old", "tidemark.storage=disk"), kerr.InvalidConfig)
	other := newTopicUser(t, diskless.Addr())
	for _, req := range []kmsg.Request{
		&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("automatic")}}, AllowAutoTopicCreation: true},
		&kmsg.FindCoordinatorRequest{CoordinatorKeys: []string{"g"}},
	} {
		_, err := other.client.SeedBrokers()[0].Request(u.ctx, req)
		require.NoError(t, err)
	}
	for _, topic := range []string{"t", "automatic", "__consumer_offsets"} {
		u.awaitFirstPartition(topic, func(p kmsg.MetadataResponseTopicPartition) bool { return p.Leader >= 0 })
		_, all := u.configsOf(topic)
		require.Equal(t, "object", all["tidemark.storage"], topic)
	}

	diskless.Stop()
	diskless.Config.Diskless = false
	diskless.Start()
	require.NoError(t, create(diskless, "on-disk", false))
}

func TestDisklessIsRefusedWithSettingsThatKeepAnythingOnTheNode(t *testing.T) {
	for wanted, change := range map[string]func(*node.Config){
		"":                   func(*node.Config) {},
		"meta-url":           func(c *node.Config) { c.MetaStore.URL = "" },
		"needs a store":      func(c *node.Config) { c.Store = "" },
		"with store.shared":  func(c *node.Config) { c.Cluster.SharedStore = false },
		"outside data-dir":   func(c *node.Config) { c.Store = "file:///data/objects" },
		"in topic-default":   func(c *node.Config) { c.TopicDefaults = map[string]string{"remote.storage.enable": "true"} },
		`topic pattern "a*"`: func(c *node.Config) { c.TopicPatterns[0].Settings["tidemark.storage"] = "disk" },
	} {
		c := node.Config{
			Diskless: true, DataDir: "/data", Store: "file:///data-shared", MetaStore: metastore.MetaStore{URL: "etcd://127.0.0.1:1"},
			Cluster:       cluster.Config{SharedStore: true},
			TopicPatterns: []topicview.TopicPattern{{Pattern: "a*", Settings: map[string]string{"retention.ms": "1"}}},
		}
		change(&c)
		if wanted == "" {
			require.NoError(t, node.CheckDiskless(c))
		} else {
			require.ErrorContains(t, node.CheckDiskless(c), wanted)
		}
	}
}
