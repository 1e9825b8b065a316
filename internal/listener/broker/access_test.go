package broker

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/authtest"
)

// Kafka's bit fields for a client that may do everything.
const (
	allTopicOperations   int32 = 1<<3 | 1<<4 | 1<<5 | 1<<6 | 1<<7 | 1<<8 | 1<<10 | 1<<11
	allClusterOperations int32 = 1<<5 | 1<<7 | 1<<8 | 1<<9 | 1<<10 | 1<<11 | 1<<12
)

func TestEveryAPIDeclaresItsAuthorization(t *testing.T) {
	for _, a := range apiTable() {
		require.NotZero(t, a.access, a.name)
	}
}

func TestEveryAPIRefusesAnonymousAndRightlessClients(t *testing.T) {
	beforeLogin := []string{"SaslHandshake", "ApiVersions", "SaslAuthenticate"}
	// These answer everyone and leave out what the client may not see. DescribeLogDirs has no error code before v3.
	filtered := []string{"ListGroups", "DescribeCluster", "ListTransactions", "DescribeLogDirs v1", "DescribeLogDirs v2"}
	r := newSecuredRig(t)
	topic, alice := r.topic("secret", 1, nil), r.as("alice")
	for _, a := range apiTable() {
		if slices.Contains(beforeLogin, a.name) {
			continue
		}
		anonymous := r.anonymous()
		anonymous.send(authtest.Request(a.key, a.max, topic.Name, topic.ID))
		anonymous.requireClosed()
		for version := a.served; version <= a.max; version++ {
			name := fmt.Sprintf("%s v%d", a.name, version)
			resp := do[kmsg.Response](alice, authtest.Request(a.key, version, topic.Name, topic.ID))
			if !slices.Contains(filtered, a.name) && !slices.Contains(filtered, name) {
				require.NotEmpty(t, authtest.Denials(resp), "%s: %+v", name, resp)
			}
		}
	}
	require.Equal(t, 1, r.backend.Topics().Len())
}

func TestTopicsWithoutDescribeStayInvisible(t *testing.T) {
	r := newSecuredRig(t)
	topic, alice := r.topic("secret", 1, nil), r.as("alice")
	for _, req := range []kmsg.Request{
		&kmsg.MetadataRequest{Version: 12},
		&kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{TopicID: topic.ID}}},
		&kmsg.DeleteTopicsRequest{Version: 6, Topics: []kmsg.DeleteTopicsRequestTopic{{TopicID: topic.ID}}},
		&kmsg.DescribeLogDirsRequest{Version: 1},
		kmsg.NewPtrDescribeTopicPartitionsRequest(),
		produceTo(13, topic, 0, -1, records("x")),
	} {
		require.NotContains(t, string(do[kmsg.Response](alice, req).AppendTo(nil)), topic.Name, kmsg.NameForKey(req.Key()))
	}
	r.Allow(auth.Write, auth.Topic("new"))
	for _, got := range do[*kmsg.MetadataResponse](alice, metadataOf(12, true, "secret", "missing", "new")).Topics {
		require.Equal(t, codeTopicAuthorizationFailed, got.ErrorCode)
		require.Zero(t, got.TopicID)
	}
	require.Equal(t, 1, r.backend.Topics().Len())
}

func TestARevokedRightReachesAWaitingFetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newSecuredRig(t)
		topic, alice := r.topic("t", 1, nil), r.as("alice")
		revoke := r.Allow(auth.Read, auth.Topic("t"))
		req := fetchFrom(13, topic, 0, 0)
		require.Zero(t, alice.fetchOne(req).ErrorCode)
		req.ReplicaID = 2
		require.Equal(t, codeTopicAuthorizationFailed, alice.fetchOne(req).ErrorCode, "Read does not make a follower")
		req.ReplicaID, req.MinBytes, req.MaxWaitMillis = -1, 1, 60_000
		waiting := alice.send(req)
		synctest.Wait()
		revoke()
		r.as("admin").mustProduce(topic, 0, records("x"))
		got := alice.receive(req, waiting).(*kmsg.FetchResponse).Topics[0].Partitions[0]
		require.Equal(t, codeTopicAuthorizationFailed, got.ErrorCode)
		require.Empty(t, got.RecordBatches)
	})
}

func TestWithoutEnforcementACLRequestsAnswerSecurityDisabled(t *testing.T) {
	c := newRig(t).dial()
	require.Equal(t, codeSecurityDisabled, do[*kmsg.DescribeACLsResponse](c, authtest.Request(29, 3, "t", backend.TopicID{})).ErrorCode)
	require.Equal(t, codeSecurityDisabled, do[*kmsg.CreateACLsResponse](c, authtest.Request(30, 3, "t", backend.TopicID{})).Results[0].ErrorCode)
	require.Equal(t, codeSecurityDisabled, do[*kmsg.DeleteACLsResponse](c, authtest.Request(31, 3, "t", backend.TopicID{})).Results[0].ErrorCode)
}
