package tableservice

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// with returns the context of a user who has only some rights on the table "t".
func (r *rig) with(operations ...auth.Operation) context.Context {
	return r.withRights(map[string][]auth.Operation{"t": operations})
}

// withRights is with for several tables.
func (r *rig) withRights(rights map[string][]auth.Operation) context.Context {
	user := auth.User("u")
	var acls []auth.ACL
	for table, operations := range rights {
		for _, operation := range operations {
			acls = append(acls, auth.ACL{
				Type: auth.TopicResource, Name: protocol.FullName(table), Pattern: auth.Literal, Principal: user, Host: auth.Wildcard,
				Operation: operation, Permission: auth.Allow,
			})
		}
	}
	index := auth.NewIndex(acls)
	return auth.NewContext(r.ctx, &auth.Session{Principal: user, Authorizer: &auth.Authorizer{
		ACLs:    func() *auth.Index { return index },
		IsSuper: func(string) bool { return false },
		Denied:  func(*auth.Session, *auth.DeniedError) {},
	}})
}

func TestAWriterAddsColumnsOnlyAfterSomeoneWhoMayAlterAllowsIt(t *testing.T) {
	run(t, logByDay, func(t *testing.T, r *rig) {
		wider := arrowtest.Schema("day int64, n int64, more bool")
		add := func(ctx context.Context) error {
			_, err := r.DDL.AddColumns(ctx, flightrpc.AddColumns{Named: tableT, Schema: protocol.Schema{Schema: wider}})
			return err
		}
		allow := func(ctx context.Context) error {
			_, err := r.DDL.AlterTable(ctx, flightrpc.AlterTable{Named: tableT, AddColumns: new(true)})
			return err
		}
		require.Equal(t, Invalid, KindOf(add(r.with(auth.Write))))
		for _, alone := range []auth.Operation{auth.Write, auth.Alter, auth.AlterConfigs} {
			require.Equal(t, Denied, KindOf(allow(r.with(alone))), alone)
		}
		require.NoError(t, allow(r.with(auth.Alter, auth.AlterConfigs)))

		reader := r.with(auth.Read)
		require.Equal(t, Denied, KindOf(add(reader)))
		_, err := r.Writes.OpenWriter(reader, flightrpc.Put{Op: flightrpc.OpAppendTable, Path: []string{"t"}}, wider, WriterOptions{})
		require.Equal(t, Denied, KindOf(err))
		table, err := r.Catalog.DescribeTable(reader, tableT)
		require.NoError(t, err)
		require.Len(t, table.Schemas, 1)

		require.NoError(t, add(r.with(auth.Write)))
		table, err = r.Catalog.DescribeTable(reader, tableT)
		require.NoError(t, err)
		require.True(t, table.Schema().HasField("more"))
		_, err = r.DDL.AlterTable(r.with(auth.Write), flightrpc.AlterTable{Named: tableT, Drop: []string{"more"}})
		require.Equal(t, Denied, KindOf(err))
	})
}

func TestATypedTopicHasTheRightsOfItsTopic(t *testing.T) {
	for table, resource := range map[string]string{"kafka.a.b@typed": "a.b", "kafka.a@1-2": "a", "kafka.a": "a", "t@typed": "default.t@typed"} {
		require.Equal(t, resource, resourceName(table))
	}
}

func TestTrimmingNeedsDeleteAndCountingNeedsRead(t *testing.T) {
	run(t, protocol.Options{}, func(t *testing.T, r *rig) {
		r.write(r.tableWriter(), "[1,1] [1,2]")
		trim := flightrpc.Trim{Bucket: r.firstBucket(), Offset: 1}
		_, err := r.Buckets.Trim(r.with(auth.Read, auth.Write, auth.Alter), trim)
		require.Equal(t, Denied, KindOf(err))
		_, err = r.Buckets.Trim(r.with(auth.Delete), trim)
		require.NoError(t, err)

		_, err = r.Plans.Count(r.with(auth.Describe, auth.Write), "t", flightrpc.Selection{})
		require.Equal(t, Denied, KindOf(err))
		counted, err := r.Plans.Count(r.with(auth.Read), "t", flightrpc.Selection{})
		require.NoError(t, err)
		require.EqualValues(t, 1, counted.Rows)
	})
}

func TestAListHasOnlyTheTablesThatTheCallerMayDescribe(t *testing.T) {
	run(t, protocol.Options{}, func(t *testing.T, r *rig) {
		_, err := r.node.Catalog.Create(r.ctx, "hr.salaries", dayAndN, protocol.Options{})
		require.NoError(t, err)
		tables, err := r.Catalog.ListTables(r.with(auth.Describe), flightrpc.ListTables{})
		require.NoError(t, err)
		require.Equal(t, []string{"default.t"}, tables.Names)
		databases, err := r.Catalog.ListDatabases(r.with(auth.Describe))
		require.NoError(t, err)
		require.Equal(t, []string{"default"}, databases.Names)
	})
}

func TestARenameGivesNobodyRowsThatTheyCouldNotRead(t *testing.T) {
	run(t, protocol.Options{}, func(t *testing.T, r *rig) {
		rename := func(onOldName ...auth.Operation) error {
			ctx := r.withRights(map[string][]auth.Operation{"t": onOldName, "mine": {auth.All}})
			_, err := r.DDL.RenameTable(ctx, flightrpc.RenameTable{Named: tableT, To: "mine"})
			return err
		}
		require.Equal(t, Denied, KindOf(rename(auth.Delete)))
		require.Equal(t, Denied, KindOf(rename(auth.Read)))
		require.NoError(t, rename(auth.Read, auth.Delete))
	})
}

func TestAWriteCreatesItsTableOnlyWithTheRightToCreate(t *testing.T) {
	run(t, protocol.Options{}, func(t *testing.T, r *rig) {
		put := flightrpc.Put{Op: flightrpc.OpAppendTable, Path: []string{"new"}}
		_, err := r.Writes.OpenWriter(r.withRights(map[string][]auth.Operation{"new": {auth.Write}}), put, dayAndN, WriterOptions{})
		require.Equal(t, Denied, KindOf(err))
		w, err := r.Writes.OpenWriter(r.withRights(map[string][]auth.Operation{"new": {auth.Write, auth.Create}}), put, dayAndN, WriterOptions{})
		require.NoError(t, err)
		require.NoError(t, w.Close())
	})
}
