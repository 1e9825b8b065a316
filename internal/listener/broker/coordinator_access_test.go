package broker

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/group/consumergroup"
	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
	"github.com/tidemark-io/tidemark/internal/engine/group/txn"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/authtest"
)

// oneTransaction is a coordinator that knows the id "secret", with a partition of the topic "secret".
type oneTransaction struct{ backend.Transactions }

func (oneTransaction) List(context.Context) ([]txn.Record, error) {
	return []txn.Record{{ID: "secret", State: &txn.State{Partitions: []txn.Partition{{Topic: "secret"}}}}}, nil
}

func (o oneTransaction) Submit(txn.Request) backend.GroupCall {
	states, _ := o.List(context.Background())
	return refusedCall{&txn.Answer{States: states}}
}

// oneConsumer is a coordinator whose groups have one member, which is assigned a topic if it may describe it.
type oneConsumer struct {
	noGroups
	topic *backend.Topic
}

func (o oneConsumer) Submit(req coordinator.Request) backend.GroupCall {
	if h, ok := req.(*coordinator.ConsumerHeartbeat); ok {
		return refusedCall{&coordinator.ConsumerHeartbeatAnswer{HasAssignment: h.MayDescribe(o.topic.Name)}}
	}
	members := []consumergroup.Member{{Target: consumergroup.Target{{Topic: o.topic.ID}}}}
	return refusedCall{&coordinator.ConsumerDescription{Members: members}}
}

func TestRightsToAGroupOrTransactionalIDGiveNoneToTopics(t *testing.T) {
	r := newSecuredRig(t)
	topic := r.topic("secret", 1, nil)
	r.server.options.Transactions, r.server.groups = oneTransaction{}, oneConsumer{topic: topic}
	alice := r.as("alice")
	list := kmsg.NewPtrListTransactionsRequest()
	require.Empty(t, do[*kmsg.ListTransactionsResponse](alice, list).TransactionStates)
	r.Allow(auth.Write, auth.TransactionalID("secret"))
	r.Allow(auth.Read, auth.Group("secret"))
	require.Len(t, do[*kmsg.ListTransactionsResponse](alice, list).TransactionStates, 1)

	for key, version := range map[int16]int16{24: 3, 28: 6, 68: 1, 69: 1, 76: 1} {
		resp := do[kmsg.Response](alice, authtest.Request(key, version, topic.Name, topic.ID))
		require.Equal(t, []int16{codeTopicAuthorizationFailed}, authtest.Denials(resp), kmsg.NameForKey(key))
	}
	for _, visible := range []bool{false, true} {
		described := do[*kmsg.DescribeTransactionsResponse](alice, &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{"secret"}})
		require.Equal(t, visible, len(described.TransactionStates[0].Topics) > 0)
		joined := do[*kmsg.ConsumerGroupHeartbeatResponse](alice, &kmsg.ConsumerGroupHeartbeatRequest{
			Version: 1, Group: "secret", MemberID: "m", SubscribedTopicRegex: new(".*"),
		})
		require.Equal(t, visible, joined.Assignment != nil)
		r.Allow(auth.Describe, auth.Topic("secret"))
	}
}
