package sqlwrite

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost/hosttest"
)

// withTemporary returns a rig whose session has a temporary table t with three rows.
func (r *rig) withTemporary(user *auth.Session) (*rig, *TemporaryTables) {
	tables, err := r.service.OpenTemporary(user)
	require.NoError(r.t, err)
	owner := *r
	owner.ctx = auth.NewContext(r.ctx, tables.Owner)
	owner.session.SearchPath = []string{tables.Database}
	owner.expect("create table "+tables.Database+".t (id int8 primary key, n int8)", ok, threeRows, ok)
	return &owner, tables
}

func TestATemporaryTableHidesAnotherOnlyFromItsSession(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		nobody := auth.Nobody().Authorizer
		open := auth.Authorizer{ACLs: nobody.ACLs, IsSuper: nobody.IsSuper, Denied: nobody.Denied, AllowUnprotected: true}
		owner, tables := r.withTemporary(&auth.Session{Principal: auth.User("ana"), Authorizer: &open})
		owner.expect("create table t (id int8, n int8)", ok, "update t set n = 9 where id = 1", ok, "alter table t replace with u", "0A000")
		require.Empty(t, r.rows("t"))
		require.Equal(t, []string{"[1,9]", "[2,2]", "[3,3]"}, owner.rows(tables.Database+".t"))
		require.Equal(t, []string{"default.t"}, r.service.o.Tables.Catalog.Namesakes(r.ctx, "t"))
		require.Empty(t, r.service.o.Tables.Catalog.VisibleDatabases(r.ctx, []string{tables.Database}))

		tables.Close(r.ctx)
		require.Equal(t, []string{"default.t"}, r.node.Catalog.Names(""))
		require.Error(t, r.node.Catalog.CheckDatabase(tables.Database))
	})
}

func TestATemporaryTableStillHidesAnotherOnceItsRightIsRevoked(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		r.expect("create table t (id int8 primary key, n int8)", ok, threeRows, ok)
		nobody := auth.Nobody().Authorizer
		rights := auth.Authorizer{ACLs: nobody.ACLs, IsSuper: nobody.IsSuper, Denied: nobody.Denied, AllowUnprotected: true}
		owner, _ := r.withTemporary(&auth.Session{Principal: auth.User("ana"), Authorizer: &rights})
		denial := auth.ACL{
			Type: auth.TopicResource, Name: auth.TemporaryTables, Pattern: auth.Literal,
			Principal: auth.Everyone, Host: auth.Wildcard, Operation: auth.Create, Permission: auth.Deny,
		}
		onCluster := denial
		onCluster.Type = auth.Cluster().Type
		onCluster.Name = auth.Cluster().Name
		rights.ACLs = func() *auth.Index { return auth.NewIndex([]auth.ACL{denial, onCluster}) }
		for _, statement := range []string{"delete from t where id = 1", "drop table t"} {
			_, err := r.service.Run(owner.ctx, Parse(statement, true), owner.session)
			require.Equal(t, tableservice.Denied, tableservice.KindOf(err), statement)
		}
		require.Equal(t, allThree, r.rows("t"))
	})
}

func TestOnlyTheTemporaryTablesOfEndedSessionsAreDropped(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		left := func(s *Service) []string {
			require.NoError(t, s.DropAbandoned(r.ctx, r.node.Meta.View()))
			return r.node.Catalog.DatabasesWithPrefix(r.node.Meta.View(), auth.TemporaryPrefix)
		}
		_, open := r.withTemporary(nil)
		_, closed := r.withTemporary(nil)
		canceled, cancel := context.WithCancel(r.ctx)
		cancel()
		closed.Close(canceled)
		require.NoError(t, r.node.Catalog.CreateDatabase(r.ctx, auth.NewTemporaryDatabase(hosttest.NodeID+1, 1)), "of a removed node")
		require.NoError(t, r.node.Catalog.CreateDatabase(r.ctx, "pg_temp_user"))
		require.Equal(t, []string{open.Database, "pg_temp_user"}, left(r.service))

		next := newRig(t, r.node, r.node.Meta, r.node.Catalog)
		_, later := next.withTemporary(nil)
		require.Equal(t, []string{later.Database, "pg_temp_user"}, left(next.service))
		require.Equal(t, []string{later.Database, "pg_temp_user"}, left(r.service), "a replaced process wakes up")

		slept := newRig(t, r.node, r.node.Meta, r.node.Catalog).service
		slept.o.NodeEpoch = func() int64 { return r.node.Epoch() - 1 }
		require.Equal(t, []string{later.Database, "pg_temp_user"}, left(slept), "it was replaced during its start")
	})
}

func TestTemporaryTablesNeedARight(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		_, err := r.service.OpenTemporary(auth.Nobody())
		require.ErrorContains(t, err, "pg_temp.")
	})
}
