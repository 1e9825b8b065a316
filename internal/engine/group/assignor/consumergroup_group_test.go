package assignor_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/base/fullmatch"
	cg "github.com/tidemark-io/tidemark/internal/engine/group/consumergroup"
	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
)

func TestAPartitionMovesOnlyAfterItsOwnerRevokedIt(t *testing.T) {
	r := newRig(t)
	a, b := r.heartbeat(joining("A", "")), r.heartbeat(joining("B", ""))
	kept := r.beat("A", a.Epoch, a.Assignment).Assignment
	require.Equal(t, partitions("a", 0, 1), kept)
	require.Equal(t, a.Epoch, r.beat("A", a.Epoch, nil).Epoch)
	require.Empty(t, r.beat("B", b.Epoch, nil).Assignment)
	require.NoError(t, r.commit("A", a.Epoch, 3), "while it revokes")

	require.Equal(t, b.Epoch, r.beat("A", a.Epoch, kept).Epoch)
	require.Equal(t, partitions("a", 2, 3), r.beat("B", b.Epoch, nil).Assignment)
	require.NoError(t, r.beat("A", a.Epoch, kept).Err, "the response was lost")
	require.ErrorIs(t, r.beat("A", a.Epoch, a.Assignment).Err, cg.ErrFencedEpoch)
	require.ErrorIs(t, r.beat("A", b.Epoch+1, kept).Err, cg.ErrFencedEpoch)
	require.NoError(t, r.commit("A", a.Epoch, 0), "it has owned it since")
	require.ErrorIs(t, r.commit("A", a.Epoch, 3), cg.ErrStaleEpoch)
	require.ErrorIs(t, r.commit("B", a.Epoch, 3), cg.ErrStaleEpoch)
	require.ErrorIs(t, r.commit("", -1, 0), cg.ErrUnknownMember)
	require.ErrorIs(t, r.do(&coordinator.Fetch{Group: "g", MemberID: "A", MemberEpoch: a.Epoch}).Error(), cg.ErrStaleEpoch)
}

func TestAMemberThatDoesNotRevokeIsRemovedAfterItsRebalanceTimeout(t *testing.T) {
	r := newRig(t)
	a, b := r.heartbeat(joining("A", "")), r.heartbeat(joining("B", ""))
	r.beat("A", a.Epoch, nil)
	r.restart(0)
	r.pass(rebalanceMs - 1)
	require.NoError(t, r.beat("A", a.Epoch, a.Assignment).Err)
	require.Empty(t, r.beat("B", b.Epoch, nil).Assignment)
	r.pass(1)
	require.Equal(t, a.Assignment, r.beat("B", b.Epoch, nil).Assignment)
	require.ErrorIs(t, r.beat("A", a.Epoch, nil).Err, cg.ErrUnknownMember)
}

func TestAStaticMemberIsReplacedWithoutARebalance(t *testing.T) {
	r := newRig(t)
	r.maxSize = 1
	first := r.heartbeat(joining("A", "i"))
	require.ErrorIs(t, r.heartbeat(joining("B", "i")).Err, cg.ErrUnreleasedInstance)
	require.ErrorIs(t, r.heartbeat(joining("B", "")).Err, cg.ErrGroupFull)
	require.NoError(t, r.heartbeat(cg.Heartbeat{MemberID: "A", InstanceID: "i", Epoch: cg.StaticLeaveEpoch}).Err)
	r.restart(len(r.log))
	first.MemberID = "B"
	require.Equal(t, first, r.heartbeat(joining("B", "i")))
	require.ErrorIs(t, r.heartbeat(cg.Heartbeat{MemberID: "A", InstanceID: "i", Epoch: first.Epoch}).Err, cg.ErrFencedInstance)
}

func TestARegexFollowsTheTopicsThatItsMemberMayDescribe(t *testing.T) {
	r := newRig(t)
	h := joining("A", "")
	h.Topics, h.Regex, h.MayDescribe = nil, new("[b-d]"), func(topic string) bool { return topic != "d" }
	h.Epoch = r.heartbeat(h).Epoch
	r.topics["b"], r.topics["d"] = 1, 1
	r.pass(1000)
	require.Equal(t, partitions("b", 0), r.heartbeat(h).Assignment)
	require.Equal(t, partitions("b", 0), r.heartbeat(h).Assignment, "the response was lost")
	deleted := r.do(&coordinator.DeleteOffsets{Group: "g", Offsets: []coordinator.TopicPartition{{Topic: "a"}, {Topic: "b"}}})
	require.Equal(t, []error{nil, coordinator.ErrSubscribed}, deleted.(*coordinator.DeleteAnswer).Offsets)
}

func TestInvalidHeartbeatsCreateNothing(t *testing.T) {
	r := newRig(t)
	for want, changes := range map[error][]func(*cg.Heartbeat){
		cg.ErrInvalidRequest: {
			func(h *cg.Heartbeat) { h.Epoch = -3 }, func(h *cg.Heartbeat) { h.Epoch = -2 },
			func(h *cg.Heartbeat) { h.RebalanceMs = -1 }, func(h *cg.Heartbeat) { h.Owned = nil },
			func(h *cg.Heartbeat) { h.Topics = nil }, func(h *cg.Heartbeat) { h.MemberID = strings.Repeat("x", 40_000) },
		},
		cg.ErrUnsupportedAssignor:    {func(h *cg.Heartbeat) { h.Assignor = "sticky" }},
		fullmatch.ErrInvalid:         {func(h *cg.Heartbeat) { h.Regex = new("[") }},
		coordinator.ErrGroupNotFound: {func(h *cg.Heartbeat) { h.Epoch = 3 }},
	} {
		for _, change := range changes {
			h := joining("A", "")
			change(&h)
			require.ErrorIs(t, r.heartbeat(h).Err, want)
		}
	}
	require.Zero(t, r.shard.Len())
	require.Empty(t, r.log)
}

func TestAClassicGroupThatCannotBeConvertedIsLeftAlone(t *testing.T) {
	for _, protocolType := range []string{"connect", "consumer"} {
		r := newRig(t)
		joined := r.do(&coordinator.Join{
			Group: "g", SessionMs: sessionMs, RebalanceMs: rebalanceMs, ProtocolType: protocolType,
			Protocols: []coordinator.Protocol{{Name: "own", Metadata: []byte("no subscription")}},
		}).(*coordinator.JoinAnswer)
		require.ErrorIs(t, r.heartbeat(joining("A", "")).Err, coordinator.ErrGroupNotFound)
		require.Empty(t, r.log)
		require.NoError(t, r.do(&coordinator.Sync{Group: "g", MemberID: joined.MemberID, Generation: joined.Generation}).Error())
	}
}

func TestUserDataInAssignmentsPreventsAConversionUnlessTheAssignorIgnoresIt(t *testing.T) {
	subscription := kmsg.ConsumerMemberMetadata{Topics: []string{"a"}}
	assignment := kmsg.ConsumerMemberAssignment{
		Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: "a", Partitions: []int32{0, 1, 2, 3}}}, UserData: []byte("x"),
	}
	for protocol, want := range map[string]error{"cooperative-sticky": nil, "stream": coordinator.ErrGroupNotFound} {
		r := newRig(t)
		joined := r.do(&coordinator.Join{
			Group: "g", SessionMs: sessionMs, RebalanceMs: rebalanceMs, ProtocolType: "consumer",
			Protocols: []coordinator.Protocol{{Name: protocol, Metadata: subscription.AppendTo(nil)}},
		}).(*coordinator.JoinAnswer)
		require.NoError(t, r.do(&coordinator.Sync{
			Group: "g", MemberID: joined.MemberID, Generation: joined.Generation, Assignments: map[string][]byte{joined.MemberID: assignment.AppendTo(nil)},
		}).Error())
		newcomer := r.heartbeat(joining("A", ""))
		require.ErrorIs(t, newcomer.Err, want)
		require.Empty(t, newcomer.Assignment, "the classic member still owns all")
	}
}

func TestOffsetsExpireARetentionAfterTheLastMemberAndLeaveNoRecord(t *testing.T) {
	const day = 24 * 3600 * 1000
	r := newRig(t)
	a := r.heartbeat(joining("A", ""))
	require.NoError(t, r.commit("A", a.Epoch, 0))
	require.ErrorIs(t, r.do(&coordinator.DeleteGroup{Group: "g"}).Error(), coordinator.ErrNonEmptyGroup)
	r.now += 30 * day
	r.restart(0)
	r.beat("A", cg.LeaveEpoch, nil)
	r.restart(len(r.log))
	r.pass(6 * day)
	require.Equal(t, 1, r.shard.Len())
	r.pass(day)
	r.restart(len(r.log))
	require.Zero(t, r.shard.Len())
}

func TestMembersGetThePartitionsOfTheirRacksAndFollowThem(t *testing.T) {
	r := newRig(t)
	epochs := map[string]int32{}
	owned := map[string][]cg.Partition{}
	note := func(id string, a *coordinator.ConsumerHeartbeatAnswer) {
		require.NoError(t, a.Err)
		epochs[id] = a.Epoch
		if a.HasAssignment {
			owned[id] = append([]cg.Partition{}, a.Assignment...)
		}
	}
	settle := func() {
		for range 4 {
			for _, id := range []string{"x", "y"} {
				note(id, r.beat(id, epochs[id], owned[id]))
			}
		}
	}
	for _, id := range []string{"x", "y"} {
		h := joining(id, "")
		h.Rack = id
		note(id, r.heartbeat(h))
	}
	settle()
	require.Equal(t, map[string][]cg.Partition{"x": partitions("a", 0, 2), "y": partitions("a", 1, 3)}, owned)

	r.topics["shift"] = 1
	r.pass(1000)
	settle()
	require.Equal(t, map[string][]cg.Partition{"x": partitions("a", 1, 3), "y": partitions("a", 0, 2)}, owned)
}
