package mirrorhost

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/job/mirror/mirrorstate"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

func TestAMirrorChangesAndDeletesOnlyWhatItCreated(t *testing.T) {
	source := map[string]int{"new": 1, "same": 1, "changed": 2, "taken": 2}
	here := map[string]int{"same": 1, "changed": 1, "taken": 1, "deleted": 1, "local": 1}
	plan := planOwned(source, here, []string{"same", "changed", "deleted"}, func(a, b int) bool { return a == b })
	require.Equal(t, ownedPlan[string]{
		create: []string{"new"}, update: []string{"changed"}, remove: []string{"deleted"}, foreign: []string{"taken"},
	}, plan)
}

func TestUsersDifferIfAnyPartOfACredentialDoes(t *testing.T) {
	ann := func(c auth.Credential) user { return user{c.Mechanism: c} }
	require.True(t, sameUser(ann(auth.Credential{}), ann(auth.Credential{})))
	for _, other := range []auth.Credential{{Iterations: 1}, {Salt: []byte{1}}, {StoredKey: []byte{1}}, {ServerKey: []byte{1}}} {
		require.False(t, sameUser(ann(auth.Credential{}), ann(other)), other)
	}
}

// fixedACLs is a policy of which only the ACLs can be read.
type fixedACLs struct {
	backend.Policy
	acls []auth.ACL
}

func (p fixedACLs) ACLs() *auth.Index { return auth.NewIndex(p.acls) }

// passWithAdministrators has the super user "root", and "ops", who may alter the cluster.
func passWithAdministrators() *pass {
	alter := acl(auth.Allow, "ops", auth.ClusterResource, auth.ClusterName)
	alter.Operation = auth.Alter
	return &pass{host: &Host{options: Options{
		Policy: fixedACLs{acls: []auth.ACL{alter}}, IsSuperUser: func(principal string) bool { return principal == auth.User("root") },
	}}}
}

func TestNoUserIsCreatedWhoseNameAdministersThisCluster(t *testing.T) {
	plan := passWithAdministrators().restrictUsers(ownedPlan[string]{create: []string{"root", "ann", "ops"}})
	require.Equal(t, []string{"ann"}, plan.create)
}

func TestAfterAPromotionUsersAreStillCreatedButNotChangedOrDeleted(t *testing.T) {
	p := passWithAdministrators()
	plan := ownedPlan[string]{create: []string{"ann"}, update: []string{"bob"}, remove: []string{"cy"}}
	require.Equal(t, []string{"ann", "bob", "cy"}, p.restrictUsers(plan).changed())
	p.promoted = []*mirrorstate.Topic{{}}
	require.Equal(t, []string{"ann"}, p.restrictUsers(plan).changed())
}
