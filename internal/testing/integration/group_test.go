package integration

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/node/nodetest"
)

const groupPartitions = 6

// groupRig is nodes with the topic "t", and the members of the group "g".
type groupRig struct {
	*testing.T
	machines []*nodetest.Machine
	admin    *kadm.Client

	mu     sync.Mutex
	owners map[int32]*kgo.Client
}

func newGroupRig(t *testing.T, machines ...*nodetest.Machine) *groupRig {
	t.Parallel()
	r := &groupRig{T: t, machines: machines, owners: map[int32]*kgo.Client{}}
	for _, m := range machines {
		g := &m.Config.Groups
		g.OffsetsPartitions, g.InitialRebalanceDelay, g.ConsumerHeartbeatInterval = 1, -1, 20*time.Millisecond
		m.Config.Transactions.Partitions = 1
		m.Start()
	}
	r.admin = kadm.NewClient(r.client())
	_, err := r.admin.CreateTopic(t.Context(), groupPartitions, int16(len(machines)), nil, "t")
	require.NoError(t, err)
	return r
}

func (r *groupRig) client(opts ...kgo.Opt) *kgo.Client {
	var addrs []string
	for _, m := range r.machines {
		addrs = append(addrs, m.Addr())
	}
	c, err := kgo.NewClient(append(opts, kgo.SeedBrokers(addrs...), kgo.MetadataMinAge(10*time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond }))...)
	require.NoError(r, err)
	r.Cleanup(c.Close)
	return c
}

func (r *groupRig) member(opts ...kgo.Opt) *kgo.Client {
	track := func(owns bool) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(_ context.Context, c *kgo.Client, topics map[string][]int32) {
			r.mu.Lock()
			defer r.mu.Unlock()
			for _, p := range topics["t"] {
				if owns {
					assert.True(r, r.owners[p] == nil || r.owners[p] == c, "partition %d has two owners", p)
					r.owners[p] = c
				} else if r.owners[p] == c {
					delete(r.owners, p)
				}
			}
		}
	}
	return r.client(append(opts, kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"), kgo.HeartbeatInterval(20*time.Millisecond),
		kgo.FetchMaxWait(100*time.Millisecond),
		kgo.OnPartitionsAssigned(track(true)), kgo.OnPartitionsRevoked(track(false)), kgo.OnPartitionsLost(track(false)))...)
}

// settled waits until the group is of a type, and its members share all partitions.
func (r *groupRig) settled(groupType string, members int) {
	require.EventuallyWithT(r, func(t *assert.CollectT) {
		listed, _ := r.admin.ListGroups(r.Context())
		require.Equal(t, groupType+" Stable", listed["g"].GroupType+" "+listed["g"].State)
		r.mu.Lock()
		defer r.mu.Unlock()
		owning := map[*kgo.Client]bool{}
		for _, c := range r.owners {
			owning[c] = true
		}
		require.Equal(t, []int{groupPartitions, members}, []int{len(r.owners), len(owning)})
	}, time.Minute, 10*time.Millisecond)
}

func (r *groupRig) coordinator() *nodetest.Machine {
	found := r.admin.FindGroupCoordinators(r.Context(), "g")["g"]
	require.NoError(r, found.Err)
	return r.machines[found.NodeID-1]
}

func TestGroup_ALiveGroupMigratesToTheConsumerProtocolAndBack(t *testing.T) {
	for _, balancer := range []kgo.GroupBalancer{kgo.RangeBalancer(), kgo.CooperativeStickyBalancer()} {
		t.Run(balancer.ProtocolName(), func(t *testing.T) {
			r := newGroupRig(t, nodetest.New(t))
			r.member(kgo.Balancers(balancer))
			r.settled("classic", 1)
			modern := r.member(kgo.ServerSideBalancer())
			r.settled("consumer", 2)
			r.member(kgo.Balancers(balancer))
			r.settled("consumer", 3)
			modern.Close()
			r.settled("classic", 2)
		})
	}
}

func TestGroup_GroupsOfBothProtocolsSurviveTheLossOfTheirCoordinator(t *testing.T) {
	for groupType, opts := range map[string][]kgo.Opt{"classic": nil, "consumer": {kgo.ServerSideBalancer()}} {
		t.Run(groupType, func(t *testing.T) {
			r := newGroupRig(t, nodetest.NewCluster(t, 3)...)
			// With the consumer protocol, franz-go keeps dialling a coordinator that died while it was fetching its offsets.
			var fetched atomic.Bool
			first := r.member(append(opts, kgo.OnOffsetsFetched(func(context.Context, *kgo.Client, *kmsg.OffsetFetchResponse) error {
				fetched.Store(true)
				return nil
			}))...)
			r.settled(groupType, 1)
			require.Eventually(t, fetched.Load, time.Minute, 10*time.Millisecond)
			require.NoError(t, first.CommitRecords(t.Context(), &kgo.Record{Topic: "t", Offset: 41}))
			r.coordinator().CutPower(nodetest.Cut{})
			r.member(opts...)
			r.settled(groupType, 2)
			offsets, err := r.admin.FetchOffsets(t.Context(), "g")
			require.NoError(t, err)
			require.EqualValues(t, 42, offsets["t"][0].At)
		})
	}
}

func TestGroup_LagCoversPartitionsThatOtherNodesLead(t *testing.T) {
	r := newGroupRig(t, nodetest.NewCluster(t, 3)...)
	producer := r.client(kgo.TransactionalID("x"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	require.NoError(t, producer.BeginTransaction())
	for p := range int32(groupPartitions) {
		require.NoError(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Partition: p}).FirstErr())
	}
	require.NoError(t, producer.EndTransaction(t.Context(), kgo.TryCommit))
	for at, want := range []int{2 * groupPartitions, 0} { // from offset 1 only the marker follows
		var offsets kadm.Offsets
		for p := range int32(groupPartitions) {
			offsets.AddOffset("t", p, int64(at), -1)
		}
		require.NoError(t, r.admin.CommitAllOffsets(t.Context(), "g", offsets))
		url := "http://" + r.coordinator().HTTPAddr() + "/metrics"
		require.EventuallyWithT(t, func(t *assert.CollectT) {
			resp, err := http.Get(url)
			require.NoError(t, err)
			defer func() { _ = resp.Body.Close() }()
			body, _ := io.ReadAll(resp.Body)
			require.True(t, strings.Contains(string(body), fmt.Sprintf("tidemark_group_lag_records{group=\"g\"} %d\n", want)))
		}, time.Minute, 10*time.Millisecond)
	}
}

func TestGroup_GroupSettingsAreCheckedStoredAndApplied(t *testing.T) {
	const name = "consumer.heartbeat.interval.ms"
	r := newGroupRig(t, nodetest.New(t))
	alter := func(op kmsg.IncrementalAlterConfigOp, name, value string) error {
		resp, err := (&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "g",
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Op: op, Value: &value}},
		}}}).RequestWith(t.Context(), r.client())
		require.NoError(t, err)
		return kerr.ErrorForCode(resp.Resources[0].ErrorCode)
	}
	inForce := func(want int32, source kmsg.ConfigSource) {
		joined, err := (&kmsg.ConsumerGroupHeartbeatRequest{
			Group: "g", MemberID: "m", SubscribedTopicNames: []string{"t"}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
		}).RequestWith(t.Context(), r.client())
		require.NoError(t, err)
		require.Equal(t, want, joined.HeartbeatIntervalMillis)
		described, err := (&kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "g", ConfigNames: []string{name},
		}}}).RequestWith(t.Context(), r.client())
		require.NoError(t, err)
		got := described.Resources[0].Configs[0]
		require.Equal(t, []any{fmt.Sprint(want), source}, []any{*got.Value, got.Source})
	}
	for _, bad := range [][2]string{{name, "soon"}, {name, "45000"}, {"consumer.session.timeout.ms", "100"}, {"consumer.unknown", "1"}} {
		require.Equal(t, kerr.InvalidConfig, alter(kmsg.IncrementalAlterConfigOpSet, bad[0], bad[1]), bad)
	}
	require.NoError(t, alter(kmsg.IncrementalAlterConfigOpSet, name, "700"))
	r.machines[0].CutPower(nodetest.Cut{})
	r.machines[0].Start()
	inForce(700, kmsg.ConfigSourceGroupConfig)
	require.NoError(t, alter(kmsg.IncrementalAlterConfigOpDelete, name, ""))
	inForce(20, kmsg.ConfigSourceDefaultConfig)
}
