package mirrorhost

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

func acl(permission auth.Permission, user string, kind auth.ResourceType, name string) auth.ACL {
	return auth.ACL{
		Type: kind, Name: name, Pattern: auth.Literal, Principal: auth.User(user), Host: auth.Wildcard, Operation: auth.Write, Permission: permission,
	}
}

func TestOnlyACLsThatTheMirrorCreatedFollowARevocation(t *testing.T) {
	copied := acl(auth.Allow, "shop", auth.TopicResource, "orders")
	own := acl(auth.Allow, "audit", auth.TopicResource, "orders")
	added := acl(auth.Deny, "guest", auth.TopicResource, "orders")
	plan := planACLs([]auth.ACL{added}, []auth.ACL{copied}, []auth.ACL{copied, own}, nil)
	require.Equal(t, aclPlan{change: auth.Change{CreateACLs: []auth.ACL{added}, DeleteACLs: []auth.ACL{copied}}}, plan)
}

func TestRevocationsInTheSourceDoNotReachTheClientsOfAPromotedTopic(t *testing.T) {
	byPrefix := acl(auth.Allow, "shop", auth.TopicResource, "ord")
	byPrefix.Pattern = auth.Prefixed
	later := acl(auth.Allow, "shop", auth.TopicResource, "later")
	created := []auth.ACL{byPrefix, acl(auth.Allow, "shop", auth.TransactionalIDResource, "shop-1"), later}
	newGroup := acl(auth.Allow, "billing", auth.GroupResource, "billing")
	source := []auth.ACL{acl(auth.Deny, "shop", auth.TopicResource, "*"), acl(auth.Deny, "shop", auth.GroupResource, "shop"), newGroup}

	plan := planACLs(source, created, created, []string{"orders"})
	require.Equal(t, auth.Change{CreateACLs: []auth.ACL{newGroup}, DeleteACLs: []auth.ACL{later}}, plan.change)
	require.Len(t, plan.frozen, 4)
}

func TestAnACLWithAHostNameHoldsUpOnlyTheRightsThatItLimits(t *testing.T) {
	denial := acl(auth.Deny, "shop", auth.TopicResource, "orders")
	denial.Host = "laptop.example"
	unrelated := []auth.ACL{acl(auth.Allow, "audit", auth.TopicResource, "orders"), acl(auth.Allow, "shop", auth.TopicResource, "stock")}
	plan := planACLs(append([]auth.ACL{denial, acl(auth.Allow, "shop", auth.TopicResource, "*")}, unrelated...), nil, nil, nil)
	require.Equal(t, unrelated, plan.change.CreateACLs)
	require.Len(t, plan.refused, 2)
	require.Contains(t, plan.refused[0].text, "laptop.example")
	require.Len(t, plan.refused.concerning([]string{"stock"}), 1)
}

func TestARightOfEveryoneIsNotCopiedWithoutTheDenialThatLimitsIt(t *testing.T) {
	for _, users := range [][2]string{{"shop", "*"}, {"*", "shop"}} {
		denial := acl(auth.Deny, users[0], auth.TopicResource, "orders")
		denial.Host = "laptop.example"
		plan := planACLs([]auth.ACL{denial, acl(auth.Allow, users[1], auth.TopicResource, "orders")}, nil, nil, nil)
		require.Empty(t, plan.change.CreateACLs, users)
	}
}

func TestRightsOnTheClusterAreNotCopied(t *testing.T) {
	require.False(t, copiesACL(acl(auth.Allow, "admin", auth.ClusterResource, auth.ClusterName)))
	require.True(t, copiesACL(acl(auth.Allow, "shop", auth.TransactionalIDResource, "shop-1")))
}
