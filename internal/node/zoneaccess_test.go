package node_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
	"github.com/tidemark-io/tidemark/internal/node"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/vfs"
)

const zonePassword = "a long password for tests"

// securedZones has ACLs, the users alice and bob, and one partition of the topic t with writes in the zone. Both users may describe it.
type securedZones struct {
	*zones
	topic         kadm.TopicDetail
	leader, local int32 // the users are in the zone of local
}

func loginAs(user string) kgo.Opt {
	return kgo.SASL(scram.Auth{User: user, Pass: zonePassword}.AsSha256Mechanism())
}

func startSecuredZones(t *testing.T) *securedZones {
	var c node.Config
	c.Security.BootstrapUser = "admin:" + zonePassword
	z := &securedZones{zones: startZones(t, c, loginAs("admin"))}
	z.topic, z.leader, z.local = z.createOne("t")
	require.NoError(t, z.u.setForCluster(backend.ZoneWrites, "t"))
	for _, user := range []string{"alice", "bob"} {
		created, err := z.u.admin.AlterUserSCRAMs(z.u.ctx, nil, []kadm.UpsertSCRAM{
			{User: user, Mechanism: kadm.ScramSha256, Iterations: 4096, Password: zonePassword},
		})
		require.NoError(t, err)
		require.NoError(t, created.Error())
		z.grant(user, kadm.OpDescribe)
	}
	<-time.After(time.Second)
	return z
}

func rightOnTopic(user string, op kadm.ACLOperation) *kadm.ACLBuilder {
	return kadm.NewACLs().Allow("User:" + user).AllowHosts("*").Topics("t").ResourcePatternType(kadm.ACLPatternLiteral).Operations(op)
}

func (z *securedZones) grant(user string, op kadm.ACLOperation) {
	results, err := z.u.admin.CreateACLs(z.u.ctx, rightOnTopic(user, op))
	require.NoError(z.t, err)
	require.NoError(z.t, results[0].Err)
}

func (z *securedZones) revoke(user string, op kadm.ACLOperation) {
	results, err := z.u.admin.DeleteACLs(z.u.ctx, rightOnTopic(user, op))
	require.NoError(z.t, err)
	require.Len(z.t, results[0].Deleted, 1)
}

// consumers returns a client for each way to a node of the zone: client.rack, and a zone in the client id.
func (z *securedZones) consumers(user string) []*topicUser {
	return []*topicUser{z.userIn(z.local, loginAs(user), kgo.ConsumeTopics("t")), z.proxied(z.local, loginAs(user), kgo.ConsumeTopics("t"))}
}

func (u *topicUser) expectDenied() {
	ctx, cancel := context.WithTimeout(u.ctx, time.Minute)
	defer cancel()
	fetches := u.client.PollFetches(ctx)
	require.Empty(u.t, fetches.Records())
	require.ErrorIs(u.t, fetches.Err(), kerr.TopicAuthorizationFailed)
}

func TestAConsumerWithoutReadGetsNothingFromANodeOfItsZone(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		z := startSecuredZones(t)
		expectNothing := func(user string) {
			for rack, u := range map[int32]*topicUser{z.local: z.userIn(z.local, loginAs(user)), 0: z.proxied(z.local, loginAs(user))} {
				got := u.fetchIn(z.local, rack, z.topic, 0, 0, 1<<20).Topics[0].Partitions[0]
				require.Equal(t, kerr.TopicAuthorizationFailed.Code, got.ErrorCode)
				require.Empty(t, got.RecordBatches)
			}
		}
		z.grant("alice", kadm.OpRead)
		z.u.produce("t", 0, "before")
		consumers := z.consumers("alice")
		for _, u := range consumers {
			require.Equal(t, []string{"before"}, u.poll(1))
		}
		require.Positive(t, z.disk.reads.Load(), "the local node has read the record, and keeps it")
		expectNothing("bob")

		<-time.After(time.Second) // the consumers' next fetches wait at the local node
		z.revoke("alice", kadm.OpRead)
		z.u.produce("t", 0, "after")
		for _, u := range consumers {
			u.expectDenied()
		}
		expectNothing("alice")
	})
}

func TestAProducerWithoutWriteStagesNothing(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		z := startSecuredZones(t)
		u := z.proxied(z.local, loginAs("alice"))
		require.ErrorIs(t, u.produceAt(z.local, produceRequest(t, z.topic, 1, 0, stagedValue)), kerr.TopicAuthorizationFailed)
		<-time.After(time.Second)
		require.Zero(t, z.disk.staged.Load())
		require.Empty(t, z.staged())

		z.grant("alice", kadm.OpWrite)
		require.NoError(t, u.produceAt(z.local, produceRequest(t, z.topic, 1, 0, stagedValue)))
		require.Positive(t, z.disk.staged.Swap(0))

		z.revoke("alice", kadm.OpWrite)
		require.ErrorIs(t, u.produceAt(z.local, produceRequest(t, z.topic, 1, 1, stagedValue)), kerr.TopicAuthorizationFailed)
		<-time.After(time.Second)
		require.Zero(t, z.disk.staged.Load())
	})
}

func TestAClientCannotUseTheRequestsBetweenNodes(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		z := startSecuredZones(t)
		z.grant("alice", kadm.OpAll)
		alice := z.userIn(z.leader, loginAs("alice"), kgo.ClientID("tidemark-node-9"))
		staged := produceRequest(t, z.topic, 1, 0, "staged").Topics[0].Partitions[0].Records
		require.NoError(t, z.disk.MkdirAll(z.stagedDir()))
		require.NoError(t, vfs.WriteFileAtomic(z.disk, z.stagedDir()+"/0000000000000001-1", staged))
		place := []byte{1, 1, byte(len(staged)), 0, byte(len(staged))}
		z.disk.staged.Store(0)
		// The super user stands for a node, and shows that each request has an effect.
		for _, u := range []*topicUser{alice, z.u} {
			isAllowed := u == z.u

			req := kmsg.NewPtrDescribeClusterRequest()
			req.UnknownTags.Set(kafkaext.RelayTag, []byte{0})
			for id := 1; id <= 3; id++ {
				resp, err := req.RequestWith(u.ctx, u.client.Broker(id))
				require.NoError(t, err)
				require.Equal(t, isAllowed, resp.UnknownTags.Len() > 0, "the relay answers")
			}

			forwarded := produceRequest(t, z.topic, 1, 0, "")
			forwarded.UnknownTags.Set(kafkaext.ForwardedTag, []byte{0})
			forwarded.Topics[0].Partitions[0].UnknownTags.Set(kafkaext.StagedTag, place)
			err := u.produceAt(z.leader, forwarded)
			require.Equal(t, isAllowed, err == nil, "%v", err)
			require.Equal(t, isAllowed, z.disk.staged.Load() > 0, "the leader reads the staged object")
		}
	})
}

func TestAProxyForwardsOnlyWhatItsClientMayDo(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		z := startSecuredZones(t)
		bob := z.proxied(z.local, loginAs("bob"))
		proxy := bob.client.Broker(int(z.local))
		group := kadm.NewACLs().Allow("User:bob").AllowHosts("*").Groups("g").ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpRead)
		_, err := z.u.admin.CreateACLs(z.u.ctx, group)
		require.NoError(t, err)
		z.u.produce("t", 0, "a", "b")
		codes := func(offset int64) []error {
			deleted, err := (&kmsg.DeleteRecordsRequest{Topics: []kmsg.DeleteRecordsRequestTopic{
				{Topic: "t", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: offset}}},
			}}).RequestWith(bob.ctx, proxy)
			require.NoError(t, err)
			described, err := (&kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{
				{Topic: "t", Partitions: []int32{0}},
			}}).RequestWith(bob.ctx, proxy)
			require.NoError(t, err)
			shared, err := (&kmsg.ShareFetchRequest{
				GroupID: new("g"), MemberID: new("m"), MaxBytes: 1 << 20, MaxRecords: 1,
				Topics: []kmsg.ShareFetchRequestTopic{{TopicID: z.topic.ID, Partitions: []kmsg.ShareFetchRequestTopicPartition{{}}}},
			}).RequestWith(bob.ctx, proxy)
			require.NoError(t, err)
			require.Zero(t, shared.ErrorCode)
			marked, err := (&kmsg.WriteTxnMarkersRequest{Markers: []kmsg.WriteTxnMarkersRequestMarker{
				{ProducerID: 7, Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: "t", Partitions: []int32{0}}}},
			}}).RequestWith(bob.ctx, proxy)
			require.NoError(t, err)
			return []error{
				kerr.ErrorForCode(deleted.Topics[0].Partitions[0].ErrorCode), kerr.ErrorForCode(described.Topics[0].Partitions[0].ErrorCode),
				kerr.ErrorForCode(shared.Topics[0].Partitions[0].ErrorCode), kerr.ErrorForCode(marked.Markers[0].Topics[0].Partitions[0].ErrorCode),
			}
		}
		denied := kerr.TopicAuthorizationFailed
		require.Equal(t, []error{denied, denied, denied, kerr.ClusterAuthorizationFailed}, codes(2))
		z.grant("bob", kadm.OpAll)
		require.Equal(t, []error{nil, nil, nil, kerr.ClusterAuthorizationFailed}, codes(1))
		require.Equal(t, []string{"b"}, z.userIn(z.leader, loginAs("admin"), kgo.ConsumeTopics("t")).poll(1))
		z.revoke("bob", kadm.OpAll)
		require.Equal(t, []error{denied, denied, denied, kerr.ClusterAuthorizationFailed}, codes(2), "also in a share session that is open")

		ofProxy := &kmsg.ShareFetchRequest{GroupID: new("g"), MemberID: new(fmt.Sprint("m\x00", z.local))}
		shared, err := ofProxy.RequestWith(bob.ctx, bob.client.Broker(int(z.leader)))
		require.NoError(t, err)
		require.Equal(t, kerr.InvalidRequest.Code, shared.ErrorCode, "the proxy's session at the leader is not the client's to change")
	})
}

func TestQuotasApplyOnANodeOfTheZone(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		z := startSecuredZones(t)
		z.grant("alice", kadm.OpAll)
		altered, err := z.u.admin.AlterClientQuotas(z.u.ctx, []kadm.AlterClientQuotaEntry{{
			Entity: kadm.ClientQuotaEntity{{Type: "user", Name: new("alice")}},
			Ops:    []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 10_000}, {Key: "consumer_byte_rate", Value: 10_000}},
		}})
		require.NoError(t, err)
		require.NoError(t, altered[0].Err)

		producer := z.proxied(z.local, loginAs("alice"))
		produced, err := produceRequest(t, z.topic, 1, 0, stagedValue).RequestWith(producer.ctx, producer.client.Broker(int(z.local)))
		require.NoError(t, err)
		require.Zero(t, produced.Topics[0].Partitions[0].ErrorCode)
		require.Greater(t, produced.ThrottleMillis, int32(10_000))

		fetch := func() *kmsg.FetchResponse { // on a new connection, which has no pause to wait for
			return z.userIn(z.local, loginAs("alice")).fetchIn(z.local, z.local, z.topic, 0, 0, 1<<20)
		}
		fetched := fetch()
		require.NotEmpty(t, fetched.Topics[0].Partitions[0].RecordBatches)
		require.Greater(t, fetched.ThrottleMillis, int32(10_000))
		require.Empty(t, fetch().Topics[0].Partitions[0].RecordBatches)
	})
}
